import type { Socket } from 'node:net';
import { Readable } from 'node:stream';
import type { ProxiedReply } from '../interceptor.ts';
import { wholeBody } from '../../proxy/bodies.ts';
import { passedHeaders } from '../../proxy/replies.ts';
import type { UpstreamRequest } from '../../proxy/upstream-request.ts';
import { Frame, Frames, parseHead, windowBytes, type ResponseHead } from './frames.ts';
import { versionBytesMax, type ReceivedVersions, type Version } from './versions.ts';
import { Silence } from './silence.ts';

/** A response of a gateway. A body that is a stream must be read to its end, or destroyed. */
export interface GatewayReply extends ProxiedReply {
  readonly body: Buffer | Readable;
  /** Set if the body was made from a difference. It is then not compressed, whatever the client accepts. */
  readonly isRebuilt?: true;
}

/** Rejects if a stream breaks off, or is longer than `bytesMax`. */
export function bodyOf({ body }: GatewayReply, bytesMax: number): Promise<Buffer> {
  return body instanceof Readable ? wholeBody(body, bytesMax) : Promise.resolve(body);
}

/** `unsent`: the gateway cannot have seen the request. */
export type Sent =
  | { readonly kind: 'response'; readonly reply: GatewayReply }
  | { readonly kind: 'failed'; readonly unsent: boolean; readonly why: string };

/** A request under way. `cancel` ends it, also while its body is read, and makes `sent` resolve if it has not. */
export interface Call {
  readonly sent: Promise<Sent>;
  readonly cancel: () => void;
}

export type WholeRequest = UpstreamRequest & { readonly body: Uint8Array | undefined };

interface Open {
  readonly request: WholeRequest;
  /** Names the query, whatever its `index` and `wait`; '' for a request that is no GET. */
  readonly query: string;
  readonly resolve: (sent: Sent) => void;
  base: Version | undefined;
  stream: Readable | undefined;
  /** Bytes of the body that have arrived since the window was last widened. */
  received: number;
}

/** An agent's side of one multiplexed connection. Requests wait until `connected` or `failed` is called. */
export class MultiplexClient {
  readonly #versions: ReceivedVersions;
  readonly #open = new Map<number, Open>();
  #socket: Socket | undefined;
  #frames: Frames | undefined;
  #silence: Silence | undefined;
  #lastId = 0;
  #isRetired = false;
  #settle = (): void => undefined;
  /** Resolves when `connected` or `failed` is called. */
  readonly settled = new Promise<void>((resolve) => (this.#settle = resolve));

  constructor(versions: ReceivedVersions) {
    this.#versions = versions;
  }

  /** False once new requests need another connection. */
  get isUsable(): boolean {
    return !this.#isRetired && this.#socket?.destroyed !== true;
  }

  connected(socket: Socket): void {
    this.#settle();
    this.#socket = socket;
    this.#frames = new Frames(socket, {
      later: setImmediate,
      backlogBytesMax: Infinity,
      receive: this.#receive,
    });
    this.#silence = new Silence(socket, () => this.#frames?.send(Frame.ping, 0));
    socket.on('close', () => this.failed('the connection was closed'));
    for (const [id, open] of this.#open) this.#transmit(id, open);
    this.#closeIfDone();
  }

  /** To be called whenever the gateway responds on another connection. */
  heardElsewhere(): void {
    this.#silence?.heardElsewhere();
  }

  failed(why: string): void {
    this.#settle();
    this.#isRetired = true;
    for (const id of this.#open.keys()) this.#fail(id, why);
  }

  /** The connection is closed when its last request has ended. */
  retire(): void {
    this.#isRetired = true;
    this.#closeIfDone();
  }

  send(request: WholeRequest): Call {
    do this.#lastId = (this.#lastId + 1) >>> 0;
    while (this.#open.has(this.#lastId));
    const id = this.#lastId;
    const sent = new Promise<Sent>((resolve) => {
      const open = {
        request,
        query: queryOf(request),
        resolve,
        base: undefined,
        stream: undefined,
        received: 0,
      };
      this.#open.set(id, open);
      this.#transmit(id, open);
    });
    return { sent, cancel: () => this.#cancel(id) };
  }

  #transmit(id: number, open: Open): void {
    const { method, path, headers, body } = open.request;
    open.base = this.#versions.baseOf(open.query);
    this.#frames?.send(Frame.request, id, [method, path, headers, open.base?.tag ?? ''], body);
  }

  #cancel(id: number): void {
    if (!this.#open.has(id)) return;
    this.#frames?.send(Frame.cancel, id);
    this.#fail(id, 'no response in time');
  }

  #fail(id: number, why: string): void {
    const open = this.#end(id);
    open?.stream?.destroy(new Error(why));
    if (open?.stream === undefined)
      open?.resolve({ kind: 'failed', unsent: this.#frames === undefined, why });
  }

  #end(id: number): Open | undefined {
    const open = this.#open.get(id);
    this.#open.delete(id);
    this.#closeIfDone();
    return open;
  }

  #closeIfDone(): void {
    if (this.#isRetired && this.#open.size === 0) this.#socket?.destroy();
  }

  readonly #receive = (type: number, id: number, head: string, body: Buffer): void => {
    if (type === Frame.closing) return this.retire();
    const open = this.#open.get(id);
    if (open === undefined || type === Frame.pong) return;
    if (type === Frame.cancel) return this.#fail(id, 'the response broke off');
    if (type === Frame.end) return void this.#end(id)?.stream?.push(null);
    if (type === Frame.data) {
      open.received += body.length;
      return void open.stream?.push(body);
    }
    const parsed = parseHead(head);
    if (!isResponseHead(parsed)) return void this.#socket?.destroy();
    if (type === Frame.response) this.#end(id);
    else open.stream = this.#streamOf(id, open);
    const [status, all, tag] = parsed;
    const headers = passedHeaders(all);
    if (tag === undefined)
      open.resolve({ kind: 'response', reply: { status, headers, body: open.stream ?? body } });
    else void this.#rebuild(open, { status, headers, body: open.stream ?? body }, tag).then(open.resolve);
  };

  #streamOf(id: number, open: Open): Readable {
    const stream = new Readable({
      highWaterMark: windowBytes / 2,
      read: () => {
        if (open.received > 0 && this.#open.has(id)) this.#frames?.send(Frame.more, id, open.received);
        open.received = 0;
      },
      destroy: (error, done) => {
        this.#cancel(id);
        done(error);
      },
    });
    // It may break off before anybody reads it. The reader then finds it destroyed.
    return stream.on('error', () => undefined);
  }

  async #rebuild({ query, base }: Open, reply: GatewayReply, tag: string): Promise<Sent> {
    try {
      const bytes = await bodyOf(reply, 2 * versionBytesMax);
      const whole = await this.#versions.decode(query, base, { tag, bytes });
      const headers = [...reply.headers, 'Content-Length', String(whole.length)];
      return { kind: 'response', reply: { status: reply.status, headers, body: whole, isRebuilt: true } };
    } catch (error) {
      return { kind: 'failed', unsent: false, why: (error as Error).message };
    }
  }
}

function queryOf({ method, path, headers }: WholeRequest): string {
  if (method !== 'GET') return '';
  const parts = path.split(/[?&]/).filter((part) => !part.startsWith('index=') && !part.startsWith('wait='));
  return `${headers['x-consul-token']} ${parts.join('&')}`;
}

function isResponseHead(head: unknown): head is ResponseHead {
  return Array.isArray(head) && typeof head[0] === 'number' && Array.isArray(head[1]);
}
