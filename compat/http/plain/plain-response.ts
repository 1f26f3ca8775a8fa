import { EventEmitter } from 'node:events';
import { STATUS_CODES } from 'node:http';
import type { HttpResponse } from '../exchange.ts';

/** Names and values, alternating. */
type FlatHeaders = readonly string[];

/** A response as it is sent. */
export interface AnswerBytes {
  readonly chunks: readonly Uint8Array[];
  /** Whether the connection ends with it. */
  readonly isLast: boolean;
}

/** The connection, as a response sees it. */
export interface AnswerSink {
  /** Returns false if the client is gone. */
  send(answer: AnswerBytes): boolean;
  destroy(): void;
}

/** The response to a `PlainRequest`, which is sent in one piece. */
export class PlainResponse extends EventEmitter implements HttpResponse {
  readonly #sink: AnswerSink;
  #headers = none;
  #parts: Buffer[] | undefined;
  statusCode = 200;
  isForwarded = false;
  asked: HttpResponse['asked'];
  counted: HttpResponse['counted'];
  onReply: HttpResponse['onReply'];
  headersSent = false;
  writableFinished = false;
  destroyed = false;

  constructor(sink: AnswerSink) {
    super();
    this.#sink = sink;
  }

  writeHead(status: number, headers: FlatHeaders): this {
    this.statusCode = status;
    this.#headers = headers;
    this.headersSent = true;
    return this;
  }

  /** Collects the parts of a body. A route that is short as a rule may have a long response, such as a huge service. */
  write(part: string | Uint8Array): boolean {
    (this.#parts ??= []).push(Buffer.from(part));
    return true;
  }

  end(body: string | Uint8Array = Buffer.concat(this.#parts ?? [])): void {
    const headers = this.#headers;
    this.#headers = none;
    if (this.writableFinished || !this.#sink.send(bytesOf(this.statusCode, headers, body))) return;
    this.writableFinished = true;
    this.emit('finish');
    this.emit('close');
  }

  destroy(): void {
    this.#sink.destroy();
  }

  /** The client has disconnected before it was answered. */
  abandon(): void {
    if (this.writableFinished || this.destroyed) return;
    this.destroyed = true;
    this.emit('close');
  }
}

const none: FlatHeaders = [];

interface Rendered extends AnswerBytes {
  readonly status: number;
  readonly headers: FlatHeaders;
  readonly body: string | Uint8Array;
}

/** The writers of one commit get the same response, and so do the clients that one change wakes. */
let latest: Rendered | undefined;

function bytesOf(status: number, headers: FlatHeaders, body: string | Uint8Array): Rendered {
  if (latest?.status === status && latest.body === body && areEqual(latest.headers, headers)) return latest;
  let head = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? 'unknown'}\r\n`;
  let isLast = false;
  for (let at = 0; at + 1 < headers.length; at += 2) {
    const name = headers[at] as string;
    if (name === 'Connection') isLast = headers[at + 1] === 'close';
    head += `${name}: ${headers[at + 1]}\r\n`;
  }
  head += `Date: ${dateNow()}\r\n${isLast ? '' : 'Connection: keep-alive\r\n'}\r\n`;
  return (latest = { status, headers, body, isLast, chunks: chunksOf(head, body) });
}

function chunksOf(head: string, body: string | Uint8Array): readonly Uint8Array[] {
  if (typeof body !== 'string') return [Buffer.from(head, 'latin1'), body];
  const bytes = Buffer.allocUnsafe(head.length + Buffer.byteLength(body));
  bytes.write(body, bytes.write(head, 'latin1'));
  return [bytes];
}

function areEqual(a: FlatHeaders, b: FlatHeaders): boolean {
  return a.length === b.length && a.every((text, at) => text === b[at]);
}

let date: string | undefined;

/** The date is kept for the rest of its second, and the latest response with it. */
function dateNow(): string {
  if (date !== undefined) return date;
  const now = new Date();
  setTimeout(() => (date = latest = undefined), 1000 - now.getMilliseconds()).unref();
  return (date = now.toUTCString());
}
