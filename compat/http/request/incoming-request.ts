import type { Caller } from '../../acl/access-control.ts';
import type { ApiRequest, Method } from '../../wire/http.ts';
import type { Query } from '../../wire/query.ts';
import type { HttpRequest } from '../exchange.ts';

/** The token of a request, as Consul looks for it; '' when there is none. */
export function tokenOf({ headers }: HttpRequest, query: Query): string {
  if (query.get('token') !== '') return query.get('token');
  const header = headers['x-consul-token'];
  if (header !== undefined && header !== '') return String(header);
  if (headers.authorization === undefined) return '';
  return /^bearer\s+(.+)$/i.exec(headers.authorization)?.[1]?.trim() ?? '';
}

/**
 * A request as routes see it. This is a class because an object literal with accessors would get a hidden class of
 * its own for each request, which keeps the request in memory until the next major garbage collection.
 */
export class IncomingRequest implements ApiRequest {
  readonly #req: HttpRequest;
  readonly method: Method;
  readonly path: string;
  readonly rest: string;
  readonly query: Query;
  readonly body: Uint8Array;
  readonly stream: AsyncIterable<Uint8Array> | undefined;
  readonly token: string;
  readonly caller: Caller;
  readonly isAbandoned: (() => boolean) | undefined;
  readonly #identify: (token: string) => Caller | Promise<Caller>;

  constructor(
    req: HttpRequest,
    method: Method,
    path: string,
    rest: string,
    query: Query,
    body: Uint8Array,
    stream: AsyncIterable<Uint8Array> | undefined,
    token: string,
    caller: Caller,
    identify: (token: string) => Caller | Promise<Caller>,
    isAbandoned?: () => boolean,
  ) {
    this.#req = req;
    this.method = method;
    this.path = path;
    this.rest = rest;
    this.query = query;
    this.body = body;
    this.stream = stream;
    this.token = token;
    this.caller = caller;
    this.#identify = identify;
    this.isAbandoned = isAbandoned;
  }

  callerNow(): Caller | Promise<Caller> {
    return this.#identify(this.token);
  }

  get remoteAddress(): string {
    return this.#req.socket.remoteAddress ?? '';
  }

  get isInProcess(): boolean {
    return this.#req.socket.remotePort === 0;
  }

  header(name: string): string | undefined {
    const value = this.#req.headers[name];
    return Array.isArray(value) ? value.join(',') : value;
  }
}
