import type { IncomingHttpHeaders } from 'node:http';
import type { ClientRow } from '../incident/clients/client-counts.ts';
import type { ApiRequest } from '../wire/http.ts';

// What the dispatcher uses of a request and its response. Node's classes have it, and so have those of plain connections,
// multiplexed connections and requests inside the process.

export interface ClientSocket {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  readonly destroyed: boolean;
  readonly readableEnded: boolean;
  once(event: 'end', listener: () => void): unknown;
  off(event: 'end', listener: () => void): unknown;
}

/** It iterates over its body. */
export interface HttpRequest extends AsyncIterable<Uint8Array> {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly socket: ClientSocket;
}

type ResponseEvent = 'close' | 'finish' | 'drain';

export interface HttpResponse {
  readonly destroyed: boolean;
  readonly statusCode: number;
  /** Set while the response is that of another server: of Consul or, at a light agent, of a gateway. */
  isForwarded?: boolean;
  /** The request that this responds to, once its token is resolved. */
  asked?: Pick<ApiRequest, 'token' | 'caller' | 'body'> | undefined;
  /** See `Route.statusShowsHealth`. It is set once the request has passed all limits. */
  statusShowsHealth?: true;
  /** Where a refusal is counted. */
  counted?: ClientRow | undefined;
  /** Is shown the headers, and a body that is sent in one piece, which may be compressed. */
  onReply?: ((headers: readonly string[], body: string | Uint8Array | undefined) => void) | undefined;
  readonly headersSent: boolean;
  readonly writableFinished: boolean;
  /** This and `flushHeaders` are left out where the response is sent in one piece. */
  readonly writableLength?: number;
  flushHeaders?(): void;
  writeHead(status: number, headers: string[]): this;
  /** Returns false if the caller has to wait for 'drain'. */
  write(part: string | Uint8Array): boolean;
  end(body?: string | Uint8Array): unknown;
  destroy(): unknown;
  on(event: ResponseEvent, listener: () => void): this;
  once(event: ResponseEvent, listener: () => void): this;
  off(event: ResponseEvent, listener: () => void): this;
}

export interface Exchange {
  readonly req: HttpRequest;
  readonly res: HttpResponse;
}

export type Serve = (req: HttpRequest, res: HttpResponse) => void;
