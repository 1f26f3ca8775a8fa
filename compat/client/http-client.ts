import { readFileSync, readdirSync } from 'node:fs';
import {
  request as httpRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type RequestOptions,
} from 'node:http';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { addressHint, connectionHint, filteredHint, tokenHint } from '../text/hints.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { ClientFlags } from './client-flags.ts';
import {
  type ConsulEnvironment,
  defaultAddress,
  type Environment,
  readConsulEnvironment,
} from './consul-environment.ts';
import { allowSlowAddresses } from './slow-addresses.ts';
import { fileProblem } from './file-problem.ts';
import { noteHint, type Hint } from './hints.ts';
import { productName } from './program-name.ts';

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
}

export interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export interface GatewayClient {
  readonly target: Target;
  /** Sends a request and reads the whole answer. The error is one line, in the words of the consul command line. */
  request(
    method: string,
    path: string,
    body?: string | Buffer,
    signal?: AbortSignal,
  ): Promise<Result<Answer, string>>;
  /** Sends a request, which may be a stream, and hands over the answer as a stream. */
  open(
    method: string,
    path: string,
    body?: Readable | Buffer,
    signal?: AbortSignal,
  ): Promise<Result<IncomingMessage, string>>;
}

/** Reads flags and environment (flags win). The error says what of them cannot be used. */
export function openClient(
  flags: ClientFlags,
  env: Environment = process.env,
): Result<GatewayClient, string> {
  const target = findTarget(flags, env);
  if (!target.ok) return err(`Error connecting to ${productName()} agent: ${target.error}`);
  const tls = target.value.secure ? readTls(flags, readConsulEnvironment(env)) : ok({});
  if (!tls.ok) return err(`Error connecting to ${productName()} agent: ${tls.error}`);
  return ok(clientOf(target.value, tls.value));
}

/** Where flags and environment point; nothing is connected. */
export function findTarget(flags: ClientFlags, env: Environment): Result<Target, string> {
  const set = readConsulEnvironment(env);
  const address = firstSet(flags.httpAddr, set.gatewayAddress) ?? defaultAddress;
  // The login belongs to CONSUL_HTTP_ADDR, or to the flag that stands in its place.
  const isOther = !flags.httpAddr && set.address !== undefined && set.address !== address;
  const headers = readHeaders(flags, isOther ? { ...set, authorization: undefined } : set);
  if (!headers.ok) return headers;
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
      headers: headers.value,
    });
  }
  if (scheme !== undefined && scheme !== 'http' && scheme !== 'https') {
    return err(`Unknown protocol scheme: ${scheme} (use http, https or unix)`);
  }
  // Who asks for TLS gets it, whatever the address says.
  const secure = scheme === 'https' || set.isSecure;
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
    headers: headers.value,
  });
}

function readHeaders(
  flags: ClientFlags,
  set: ConsulEnvironment,
): Result<Readonly<Record<string, string>>, string> {
  // Flags count more than the environment. Within each, a file counts more than a token.
  const tokenFile = firstSet(flags.tokenFile, flags.token ? undefined : set.tokenFile);
  let token = firstSet(flags.token, set.token);
  if (tokenFile !== undefined) {
    const read = readText(`token file ${tokenFile} `, tokenFile);
    if (!read.ok) return read;
    token = read.value.trim() === '' ? token : read.value.trim();
  }

  return ok({
    ...(token === undefined ? {} : { 'X-Consul-Token': token }),
    ...(set.authorization === undefined ? {} : { Authorization: set.authorization }),
  });
}

function readTls(flags: ClientFlags, set: ConsulEnvironment): Result<RequestOptions, string> {
  const files = {
    caFile: firstSet(flags.caFile, set.caFile),
    caPath: firstSet(flags.caPath, set.caPath),
    cert: firstSet(flags.clientCert, set.clientCert),
    key: firstSet(flags.clientKey, set.clientKey),
  };
  const servername = firstSet(flags.tlsServerName, set.serverName);
  const ca = readCas(files.caFile, files.caPath);
  const cert = readOptional('client certificate', files.cert);
  const key = readOptional('client key', files.key);
  if (!ca.ok) return ca;
  if (!cert.ok) return cert;
  if (!key.ok) return key;
  return ok({
    ...(ca.value.length === 0 ? {} : { ca: ca.value }),
    ...(cert.value === undefined ? {} : { cert: cert.value }),
    ...(key.value === undefined ? {} : { key: key.value }),
    ...(servername === undefined ? {} : { servername }),
    rejectUnauthorized: set.verifiesCertificate,
  } as RequestOptions);
}

function readCas(file: string | undefined, directory: string | undefined): Result<readonly string[], string> {
  let names: readonly string[] = [];
  try {
    names = directory === undefined ? [] : readdirSync(directory).map((name) => join(directory, name));
  } catch (error) {
    return err(`Error loading CA Path: ${fileProblem(error, directory ?? '')}`);
  }
  const texts: string[] = [];
  for (const path of [...(file === undefined ? [] : [file]), ...names]) {
    const text = readText('CA File', path);
    if (!text.ok) return text;
    texts.push(text.value);
  }
  return ok(texts);
}

function readOptional(what: string, path: string | undefined): Result<string | undefined, string> {
  return path === undefined ? ok(undefined) : readText(what, path);
}

function readText(what: string, path: string): Result<string, string> {
  try {
    return ok(readFileSync(path, 'utf8'));
  } catch (error) {
    return err(`Error loading ${what}: ${fileProblem(error, path)}`);
  }
}

function firstSet(...values: readonly (string | undefined)[]): string | undefined {
  return values.find((value) => value !== undefined && value !== '');
}

/** Loaded for HTTPS alone: Node's TLS adds tens of milliseconds to the start of a command. */
async function loadHttps(): Promise<typeof httpRequest> {
  const [{ request }, { trustMachineAuthorities }] = await Promise.all([
    import('node:https'),
    import('../../src/io/host/machine-authorities.ts'),
  ]);
  trustMachineAuthorities();
  return request;
}

function clientOf(target: Target, tls: RequestOptions): GatewayClient {
  const open: GatewayClient['open'] = async (method, path, body, signal) => {
    allowSlowAddresses();
    const send = target.secure ? await loadHttps() : httpRequest;
    return new Promise((resolve) => {
      noteHint(undefined);
      const fail = (error: NodeJS.ErrnoException): void => {
        const failure = describeFailure(method, target, path, error);
        // Some failures have their hint in brackets.
        const text = failure.endsWith(')') ? undefined : connectionHint(error.code ?? '', target.shown);
        if (text !== undefined && target.socketPath === undefined) noteHint({ text, quotes: [failure] });
        resolve(err(failure));
      };
      const request = send(
        {
          method,
          path: target.pathPrefix + path,
          ...(signal === undefined ? {} : { signal }),
          // Of a DELETE Node says no length by itself, and its body would be taken for another request.
          headers: Buffer.isBuffer(body)
            ? { ...target.headers, 'Content-Length': String(body.length) }
            : target.headers,
          ...(target.socketPath === undefined
            ? { host: target.host, port: target.port }
            : { socketPath: target.socketPath }),
          ...tls,
        },
        (response) => resolve(ok(response)),
      );
      request.on('error', fail);
      if (body === undefined || Buffer.isBuffer(body)) request.end(body);
      else {
        body.on('error', (error) => request.destroy(error));
        body.pipe(request);
      }
    });
  };

  const request: GatewayClient['request'] = async (method, path, body, signal) => {
    const opened = await open(method, path, typeof body === 'string' ? Buffer.from(body) : body, signal);
    if (!opened.ok) return opened;
    try {
      const chunks: Buffer[] = [];
      for await (const chunk of opened.value) chunks.push(chunk as Buffer);
      const { statusCode: status = 0, headers } = opened.value;
      const answer = { status, headers, body: Buffer.concat(chunks) };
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
