import type { TLSSocket } from 'node:tls';
import { createGunzip } from 'node:zlib';
import { authorityOf } from '../connections/choose-proxy.ts';
import { dial } from '../connections/dial.ts';
import { beginRequest, requestOn } from '../connections/request.ts';
import type { TlsFiles } from '../connections/tls-files.ts';
import { checkTls } from './check-tls.ts';
import { startDeadline, type Deadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import { goNetworkError } from './go-errors.ts';
import { basicAuthorization, hostHeader, hostPortOf, requestTarget } from './go-url.ts';
import {
  checkTarget,
  type Hop,
  operation,
  redirectHop,
  sendsEmptyLength,
  shownUrl,
} from './http-redirect.ts';
import { requestByHttp2, type CheckResponse } from './http2-request.ts';
import { TailBuffer } from './bounded-output.ts';
import type { Probe, ProbeResult } from './probe.ts';
import { withLenientAnswers } from './lenient-answer.ts';
import { networkTimeoutMs } from './probe-tcp.ts';

const redirectsMax = 10;
const headerBytesMax = 10 * 1024 * 1024;

/**
 * Sends one HTTP request per run, on a new connection, by HTTP/2 if a server with TLS offers that. 2xx is passing, 429 warning, everything else critical. The
 * output has the status and the end of the body. Redirects are followed as by Go's client. The timeout (default 10
 * s) covers the whole run; if it passes while the body is read, the response still counts.
 */
export function httpProbe(definition: CheckDefinition, outputBytesMax: number): Probe {
  const method = definition.method === '' ? 'GET' : definition.method;
  const target = checkTarget(method, definition.http, definition.header);
  if ('problem' in target) {
    const output = target.problem;
    return () => Promise.resolve({ status: 'critical', output });
  }
  return async (outer, agentTls) => {
    const deadline = startDeadline(outer, networkTimeoutMs(definition));
    try {
      return await follow(
        definition,
        { method, url: target.url, header: target.header, body: definition.body },
        {
          outputBytesMax,
          deadline,
          agentTls,
        },
      );
    } finally {
      deadline.dispose();
    }
  };
}

type Run = {
  readonly outputBytesMax: number;
  readonly deadline: Deadline;
  readonly agentTls: TlsFiles | undefined;
};

async function follow(definition: CheckDefinition, first: Hop, run: Run): Promise<ProbeResult> {
  let hop = first;
  for (let redirects = 0; ; redirects += 1) {
    let response: CheckResponse;
    try {
      response = await send(definition, hop, run);
    } catch (error) {
      return critical(first.method, shownHref(hop, first, definition), errorText(error, hop, run));
    }
    const next = definition.disableRedirects ? undefined : redirectHop(hop, response);
    if (next === undefined) return conclude(definition, first.method, response, run);
    response.destroy();
    if ('problem' in next) return critical(first.method, shownHref(hop, first, definition), next.problem);
    if (redirects + 1 >= redirectsMax) {
      return critical(first.method, next.location, `stopped after ${redirectsMax} redirects`);
    }
    hop = next.hop;
  }
}

async function send(
  definition: CheckDefinition,
  hop: Hop,
  { deadline: { signal }, agentTls }: Run,
): Promise<CheckResponse> {
  const tls = hop.url.scheme === 'https' ? checkTls(definition, agentTls) : undefined;
  const head = {
    method: hop.method,
    path: requestTarget(hop.url),
    headers: headersOf(hop),
    signal,
    // Go's client takes lines that end in LF alone, folded headers and 10 MB of them.
    insecureHTTPParser: true,
    maxHeaderSize: headerBytesMax,
  };
  // No connection is kept between runs, because it would hide that the server no longer accepts new ones.
  const to = { ...hostPortOf(hop.url), tls, protocols: ['h2', 'http/1.1'] };
  const socket = tls && ((await dial('httpCheck', to, signal)) as TLSSocket);
  // With a body that is a string, Node would encode the head as UTF-8 once more.
  const body = hop.body === '' ? undefined : Buffer.from(hop.body);
  if (socket?.alpnProtocol === 'h2') return requestByHttp2(socket, head, body);
  const request = socket
    ? requestOn(socket, to, head, withLenientAnswers)
    : await beginRequest('httpCheck', to, head, withLenientAnswers);
  return new Promise((resolve, reject) => {
    request.once('response', resolve);
    // Not `once`: the socket may fail after the response, which the reader of the body handles.
    request.on('error', reject);
    request.end(body);
  });
}

/** Headers of a definition that are ignored, because the client sets them itself, as Go's does. */
const framingNames = new Set(['connection', 'content-length', 'trailer', 'transfer-encoding']);

/** Names and values, alternating. In this form Node adds no header, and keeps names that differ only in case. */
function headersOf(hop: Hop): string[] {
  const pairs = Object.entries(hop.header)
    .filter(([name]) => !framingNames.has(name.toLowerCase()))
    .flatMap(([name, values]) =>
      values.map((value) => [name, value.replaceAll(/^[ \t]+|[ \t]+$/g, '')] as const),
    );
  const given = (wanted: string): string | undefined =>
    pairs.find(([name]) => name.toLowerCase() === wanted.toLowerCase())?.[1];
  const defaults = Object.entries({
    'User-Agent': 'Consul Health Check',
    Accept: 'text/plain, text/*, */*',
    'Accept-Encoding': 'gzip',
    ...(hop.url.user !== undefined && { Authorization: basicAuthorization(hop.url.user) }),
  }).filter(([name]) => !given(name));
  const replaced = new Set(['host', ...defaults.map(([name]) => name.toLowerCase())]);
  const headers = [
    ['Host', given('Host') || hostHeader(hop.url)],
    ...pairs.filter(([name]) => !replaced.has(name.toLowerCase())),
    ...defaults,
  ].flat();
  if (hop.body !== '' || sendsEmptyLength(hop.method)) {
    headers.push('Content-Length', String(Buffer.byteLength(hop.body)));
  }
  return [...headers, 'Connection', 'close'];
}

async function conclude(
  definition: CheckDefinition,
  method: string,
  response: CheckResponse,
  run: Run,
): Promise<ProbeResult> {
  const body = await readTail(response, definition, run);
  const code = response.statusCode ?? 0;
  const shown = `${code} ${response.statusMessage ?? ''}`;
  return {
    status: code >= 200 && code <= 299 ? 'passing' : code === 429 ? 'warning' : 'critical',
    output: `HTTP ${method} ${definition.http}: ${shown} Output: ${body}`,
  };
}

/** Reads the body to its end. An error or the timeout ends it early but does not change the status. */
function readTail(response: CheckResponse, definition: CheckDefinition, run: Run): Promise<string> {
  const tail = new TailBuffer(run.outputBytesMax);
  const asked = Object.keys(definition.header).every((name) => name.toLowerCase() !== 'accept-encoding');
  const zipped = asked && response.headers['content-encoding'] === 'gzip';
  const source = zipped ? response.pipe(createGunzip()) : response;
  return new Promise((resolve) => {
    const done = (): void => {
      run.deadline.signal.removeEventListener('abort', done);
      response.destroy();
      source.destroy();
      resolve(tail.text());
    };
    source.on('data', (chunk: Buffer) => tail.push(chunk));
    source.on('error', done);
    response.on('error', done);
    // If the connection breaks off, a piped stream gets neither an error nor an end.
    response.once('close', () => {
      if (!response.complete || !zipped) done();
    });
    source.once('end', done);
    if (run.deadline.signal.aborted) done();
    else run.deadline.signal.addEventListener('abort', done, { once: true });
  });
}

function critical(method: string, url: string, reason: string): ProbeResult {
  return { status: 'critical', output: `${operation(method)} "${url}": ${reason}` };
}

/**
 * The URL for the output: of the first request as registered, of later ones as sent, and always without a password.
 */
function shownHref(hop: Hop, first: Hop, definition: CheckDefinition): string {
  return hop === first && first.url.user?.includes(':') !== true ? definition.http : shownUrl(hop.url);
}

function errorText(error: unknown, hop: Hop, run: Run): string {
  if (run.deadline.timedOut()) {
    return 'context deadline exceeded (Client.Timeout exceeded while awaiting headers)';
  }
  const text = goNetworkError(error, 'tcp', authorityOf(hostPortOf(hop.url)));
  return text.startsWith('tls: first record') ? 'http: server gave HTTP response to HTTPS client' : text;
}
