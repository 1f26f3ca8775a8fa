import type { IncomingHttpHeaders } from 'node:http';
import type { ClientSocket, HttpRequest } from '../exchange.ts';

// Reads the one form of request that nearly all clients send. Whatever is not surely of it, Node's own parser reads.

/** A request that came in one piece. */
export class PlainRequest implements HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly socket: ClientSocket;
  /** The whole body. */
  readonly body: Uint8Array;

  constructor(
    { method, url, headers }: Pick<PlainRequest, 'method' | 'url' | 'headers'>,
    socket: ClientSocket,
    body: Uint8Array,
  ) {
    this.method = method;
    this.url = url;
    this.headers = headers;
    this.socket = socket;
    this.body = body;
  }

  /** For routes that read their body as a stream. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    yield this.body;
  }
}

/** What is known of a request before its body is there. */
export interface PlainHead {
  readonly method: 'GET' | 'PUT';
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly bodyBytes: number;
}

const start = /^(GET|PUT) (\/[\w./~:@!$&'()*+,;=%?-]*) HTTP\/1\.1$/;
const line = /^([A-Za-z-]+): ?([\x21-\x7e](?:[\x20-\x7e]*[\x21-\x7e])?)$/;

/** Headers whose meaning this parser knows, each allowed once. */
const known: ReadonlySet<string> = new Set([
  'host',
  'user-agent',
  'accept',
  'accept-encoding',
  'content-type',
  'content-length',
  'connection',
  'x-consul-token',
  'authorization',
  'x-grapevine-node',
]);

const digits = /^\d{1,6}$/;

interface Headers {
  readonly fields: IncomingHttpHeaders;
  readonly bodyBytes: number | undefined;
}

/** Clients send the same headers again and again. */
const headersMax = 512;
const seen = new Map<string, Headers | undefined>();
let latest: { readonly text: string; readonly headers: Headers | undefined } | undefined;

/** Undefined: Node's parser has to read it. `text`: up to the empty line, without it. */
export function parsePlainHead(text: string): PlainHead | undefined {
  const end = text.indexOf('\r\n');
  const match = end < 0 ? null : start.exec(text.slice(0, end));
  if (match === null) return undefined;
  // A literal is found faster among a route's methods than a part of the text.
  const method = match[1] === 'GET' ? 'GET' : 'PUT';
  const url = match[2] as string;
  const headers = headersOf(text.slice(end + 2));
  if (headers === undefined || (method === 'PUT') !== (headers.bodyBytes !== undefined)) return undefined;
  return { method, url, headers: headers.fields, bodyBytes: headers.bodyBytes ?? 0 };
}

function headersOf(text: string): Headers | undefined {
  if (text === latest?.text) return latest.headers;
  let headers = seen.get(text);
  if (headers === undefined) {
    headers = parseHeaders(text);
    if (seen.size >= headersMax) seen.clear();
    seen.set(text, headers);
  }
  latest = { text, headers };
  return headers;
}

function parseHeaders(text: string): Headers | undefined {
  const fields: Record<string, string> = {};
  for (const each of text.split('\r\n')) {
    const [, given = '', value = ''] = line.exec(each) ?? [];
    const name = given.toLowerCase();
    if (!known.has(name) || name in fields) return undefined;
    fields[name] = value;
  }
  const { host, connection = 'keep-alive', 'content-length': length } = fields;
  if (host === undefined || connection.toLowerCase() !== 'keep-alive') return undefined;
  if (length !== undefined && !digits.test(length)) return undefined;
  return { fields, bodyBytes: length === undefined ? undefined : Number(length) };
}
