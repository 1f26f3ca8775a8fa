import {
  request as httpRequest,
  type Agent,
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
} from 'node:http';
import type { Readable } from 'node:stream';
import { chooseProxy } from '../connections/choose-proxy.ts';
import { addressHint, connectionHint, filteredHint, tokenHint } from '../text/hints.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { ClientFlags } from './client-flags.ts';
import { type Environment, readConsulEnvironment } from './consul-environment.ts';
import { allowSlowAddresses } from './slow-addresses.ts';
import { resolveConnection, type TlsSettings } from './connection-settings.ts';
import { noteHint, type Hint } from './hints.ts';
import { productName } from './program-name.ts';
import { Chunks } from '../../src/kernel/chunks.ts';

/** Where a client connects, and what it sends with every request. */
export interface Target {
  /** As in error messages: `http://127.0.0.1:8500`. */
  readonly shown: string;
  readonly secure: boolean;
  readonly socketPath: string | undefined;
  readonly host: string | undefined;
  readonly port: number | undefined;
  /** Before the path of every request, for a proxy that serves the API below a path. Empty, or with a slash in front. */
  readonly pathPrefix: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly tls: TlsSettings;
}

export interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** The transport of commands. They use it through `Api`. */
export interface HttpClient {
  readonly target: Target;
  /** Sends a request and reads the whole response. The error is one line, in the words of the consul command line. */
  request(
    method: string,
    path: string,
    body?: string | Buffer,
    signal?: AbortSignal,
  ): Promise<Result<Answer, string>>;
  /** Sends a request, which may be a stream, and hands over the response as a stream. */
  open(
    method: string,
    path: string,
    body?: Readable | Buffer,
    signal?: AbortSignal,
  ): Promise<Result<IncomingMessage, string>>;
}

/** A swap and `migrate init` ask agents as a migration does, without a proxy. */
export type ClientKind = 'command' | 'migration';

/** Reads flags and environment (flags win). The error says what of them cannot be used. */
export function openClient(
  flags: ClientFlags,
  env: Environment = process.env,
  kind: ClientKind = 'command',
): Result<HttpClient, string> {
  const target = findTarget(flags, env);
  if (!target.ok) return err(`Error connecting to ${productName()} agent: ${target.error}`);
  return ok(clientOf(target.value, kind));
}

/** Where flags and environment point; nothing is connected. */
export function findTarget(flags: ClientFlags, env: Environment): Result<Target, string> {
  const settings = resolveConnection(flags, readConsulEnvironment(env));
  if (!settings.ok) return settings;
  const { address, token, authorization, tls } = settings.value;
  const headers = {
    ...(token && { 'X-Consul-Token': token }),
    ...(authorization && { Authorization: authorization }),
  };
  const [, scheme, rest = ''] = /^(?:([A-Za-z][\w+.-]*):\/\/)?([\s\S]*)$/.exec(address) ?? [];
  if (scheme === 'unix') {
    const shown = `unix://${rest}`;
    return ok({
      shown,
      secure: false,
      socketPath: rest,
      host: undefined,
      port: undefined,
      pathPrefix: '',
      headers,
      tls,
    });
  }
  if (scheme !== undefined && scheme !== 'http' && scheme !== 'https') {
    return err(`Unknown protocol scheme: ${scheme} (use http, https or unix)`);
  }
  const secure = scheme === 'https';
  const url = URL.parse(`${secure ? 'https' : 'http'}://${rest}`);
  if (url === null || url.hostname === '')
    return err(`cannot understand the address ${JSON.stringify(address)}`);
  return ok({
    shown: `${secure ? 'https' : 'http'}://${url.host}`,
    secure,
    socketPath: undefined,
    host: url.hostname.replaceAll(/^\[|\]$/g, ''),
    port: url.port === '' ? (secure ? 443 : 80) : Number(url.port),
    pathPrefix: url.pathname.replace(/\/+$/, ''),
    headers,
    tls,
  });
}

interface Head {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

/** Begins the requests to one target. Node's TLS is loaded only on demand: it adds tens of milliseconds to the start of a command. */
function requestsTo(target: Target, kind: ClientKind): (head: Head) => Promise<ClientRequest> {
  const { secure, socketPath, host = '', port = 0, tls } = target;
  const proxy =
    socketPath === undefined ? chooseProxy(kind, secure ? 'https' : 'http', { host, port }) : undefined;
  let agent: Agent | undefined;
  return async (head) => {
    if (proxy !== undefined) {
      const { beginRequest } = await import('../connections/request.ts');
      const to = { host, port, proxy, tls: secure ? tls : undefined };
      return beginRequest(kind, to, { signal: new AbortController().signal, ...head });
    }
    if (!secure)
      return httpRequest({ ...head, ...(socketPath === undefined ? { host, port } : { socketPath }) });
    const [https, { clientTls }] = await Promise.all([
      import('node:https'),
      import('../connections/client-tls.ts'),
    ]);
    // It keeps connections as Node's global agent does.
    agent ??= new https.Agent({ keepAlive: true, timeout: 5000, ...clientTls(kind, tls) });
    return https.request({ ...head, host, port, agent });
  };
}

function clientOf(target: Target, kind: ClientKind): HttpClient {
  const begin = requestsTo(target, kind);
  const open: HttpClient['open'] = (method, path, body, signal) => {
    allowSlowAddresses();
    return new Promise((resolve) => {
      noteHint(undefined);
      const fail = (error: NodeJS.ErrnoException): void => {
        const failure = describeFailure(method, target, path, error);
        // Some failures have their hint in brackets.
        const text = failure.endsWith(')') ? undefined : connectionHint(error.code ?? '', target.shown);
        if (text !== undefined && target.socketPath === undefined) noteHint({ text, quotes: [failure] });
        resolve(err(failure));
      };
      const head = {
        method,
        path: target.pathPrefix + path,
        ...(signal === undefined ? {} : { signal }),
        // Node omits Content-Length for DELETE, so the body would be taken for another request.
        headers: {
          'User-Agent': productName(),
          ...target.headers,
          ...(Buffer.isBuffer(body) && { 'Content-Length': String(body.length) }),
        },
      };
      const send = (request: ClientRequest): void => {
        request.once('response', (response) => resolve(ok(response)));
        request.on('error', fail);
        if (body === undefined || Buffer.isBuffer(body)) request.end(body);
        else {
          body.on('error', (error) => request.destroy(error));
          body.pipe(request);
        }
      };
      begin(head).then(send).catch(fail);
    });
  };

  const request: HttpClient['request'] = async (method, path, body, signal) => {
    const opened = await open(method, path, typeof body === 'string' ? Buffer.from(body) : body, signal);
    if (!opened.ok) return opened;
    try {
      const chunks = new Chunks();
      for await (const chunk of opened.value) chunks.push(chunk as Buffer);
      const { statusCode: status = 0, headers } = opened.value;
      const answer = { status, headers, body: Buffer.concat(chunks.take()) };
      noteHint(hintOfAnswer(target, answer));
      return ok(answer);
    } catch (error) {
      return err(describeFailure(method, target, path, error));
    }
  };

  return { target, request, open };
}

/** What a response says about a wrong address or token. */
export function hintOfAnswer(
  { shown, headers: sent }: Target,
  { status, headers, body }: Answer,
): Hint | undefined {
  const said = body.toString('utf8', 0, 200).trim();
  const token = { isSent: 'X-Consul-Token' in sent, givenBy: '-token, -token-file or CONSUL_HTTP_TOKEN' };
  // Only Consul's API has an index, and a key's value may look like anything.
  const isOfApi = 'x-consul-index' in headers;
  const wrongAddress = isOfApi ? undefined : addressHint(status, said, shown);
  if (wrongAddress !== undefined) return { text: wrongAddress, quotes: [] };
  const refused = status >= 400 ? tokenHint(said, token) : undefined;
  if (refused !== undefined)
    return { text: refused, quotes: [said.split('\n')[0] ?? '', `response code: ${status}`] };
  // Lists are filtered, not refused. For a request without a token only the default policy shows that.
  const isEmpty = (status === 404 && said === '') || (status === 200 && /^(\[\s*\]|\{\s*\})$/.test(said));
  const isFiltered = token.isSent
    ? headers['x-consul-results-filtered-by-acls'] === 'true'
    : headers['x-consul-default-acl-policy'] === 'deny';
  return isEmpty && isFiltered ? { text: filteredHint(token), quotes: [] } : undefined;
}

/** Go's text of a failed request, and for the commonest failure what to do about it. */
function describeFailure(method: string, target: Target, path: string, error: unknown): string {
  const verb = `${method.slice(0, 1)}${method.slice(1).toLowerCase()}`;
  const code = (error as NodeJS.ErrnoException).code;
  const dialled = target.socketPath ?? `${target.host}:${target.port}`;
  const dial = `dial ${target.socketPath === undefined ? 'tcp' : 'unix'} ${dialled}`;
  const hint =
    ' (is a gateway running there? Start one, or name another with -http-addr or GRAPEVINE_HTTP_ADDR)';
  const what = `${verb} "${target.shown}${target.pathPrefix}${path}"`;
  switch (code) {
    case 'ECONNREFUSED':
      return `${what}: ${dial}: connect: connection refused${hint}`;
    case 'ENOENT':
      return `${what}: ${dial}: connect: no such file or directory${hint}`;
    case 'EACCES':
      return `${what}: ${dial}: connect: permission denied`;
    case 'ENOTFOUND':
      return `${what}: ${dial}: lookup ${target.host}: no such host`;
    case 'EPROTO':
      return `${what}: http: server gave HTTP response to HTTPS client`;
    case 'DEPTH_ZERO_SELF_SIGNED_CERT':
    case 'SELF_SIGNED_CERT_IN_CHAIN':
    case 'UNABLE_TO_GET_ISSUER_CERT_LOCALLY':
    case 'UNABLE_TO_VERIFY_LEAF_SIGNATURE':
      return `${what}: x509: certificate signed by unknown authority (name its CA with -ca-file or CONSUL_CACERT)`;
    default:
      // A failure to reach any of several addresses has no message of its own.
      return `${what}: ${(error instanceof Error && error.message) || code || String(error)}`;
  }
}
