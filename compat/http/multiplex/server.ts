import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { PlainRequest } from '../plain/plain-request.ts';
import { pingsHeaderLine } from '../../../src/kernel/last-release.ts';
import { connectTarget, Frame, Frames, connectionKinds, parseHead, type RequestHead } from './frames.ts';
import { MultiplexedResponse, RequestSocket, type ResponseChannel } from './response.ts';
import { SentVersions } from './versions.ts';
import type { Serve } from '../exchange.ts';
import { priorityOf } from '../../wire/priority-requests.ts';

/** The open requests of one address may take this much memory for each kind of connection: about 15,000 blocking queries. */
const openBytesMax = 64 * 1024 * 1024;
/** Estimated memory for an open request besides its frame. */
const requestBytes = 4096;
const backlogBytesMax = 8 * 1024 * 1024;
const unaskedPongMs = 4000;

/** A gateway's side of multiplexed connections. Their requests get the same checks as those of any other connection. */
export class MultiplexServer {
  readonly #serve: Serve;
  readonly #versions = new SentVersions();
  readonly #connections = new Set<Frames>();
  /** By kind of connection and address. Priority requests count apart. */
  readonly #openBytes = new Map<string, number>();

  constructor(serve: Serve) {
    this.#serve = serve;
  }

  /** Takes a connection that has sent CONNECT. An agent sends nothing more before it has the response. */
  accept({ url }: IncomingMessage, socket: Socket): void {
    const connectionKind = connectionKinds.find((each) => connectTarget(each) === url);
    if (connectionKind === undefined) return void socket.destroy();
    const { remoteAddress } = socket;
    const open = new Map<number, MultiplexedResponse>();
    const begin = (id: number, head: string, body: Buffer): void => {
      const parsed = parseHead(head);
      if (!isRequestHead(parsed) || open.has(id)) return void socket.destroy();
      const [method, target, headers, base] = parsed;
      const response = new MultiplexedResponse(channel, id, method === 'GET' ? base : undefined);
      const hasPriority = priorityOf(method, target) !== undefined;
      const client = `${connectionKind} ${hasPriority} ${remoteAddress}`;
      const bytes = requestBytes + head.length + body.length;
      if (!this.#take(client, bytes)) return refuse(response);
      open.set(id, response);
      response.on('close', () => {
        open.delete(id);
        this.#take(client, -bytes);
      });
      // A body is copied, since it would keep all that was read with it in memory.
      const request = new PlainRequest(
        { method, url: target, headers },
        new RequestSocket(socket, response),
        Buffer.from(body),
      );
      this.#serve(request, response);
    };
    const frames = new Frames(socket, {
      later: queueMicrotask,
      backlogBytesMax,
      receive: (type, id, head, body) => {
        if (type === Frame.request) begin(id, head, body);
        else if (type === Frame.cancel) open.get(id)?.abandon();
        else if (type === Frame.more && /^[1-9]\d{0,8}$/.test(head)) open.get(id)?.widen(Number(head));
        else if (type === Frame.ping) pong();
        else socket.destroy();
      },
    });
    let pongMs = performance.now();
    const pong = (): void => {
      pongMs = performance.now();
      frames.send(Frame.pong, 0);
    };
    // On a slow link a ping waits behind uploads, so their bytes count as pings too.
    socket.on('data', () => performance.now() - pongMs > unaskedPongMs && pong());
    const channel: ResponseChannel = { frames, versions: this.#versions };
    this.#connections.add(frames);
    socket.on('close', () => {
      this.#connections.delete(frames);
      for (const response of open.values()) response.abandon();
    });
    socket.write(`HTTP/1.1 200 OK\r\n${pingsHeaderLine}\r\n`);
  }

  /** Asks the agents to close their connections as soon as their requests have ended. */
  close(): void {
    for (const frames of this.#connections) frames.send(Frame.closing, 0);
  }

  #take(client: string, bytes: number): boolean {
    const sum = (this.#openBytes.get(client) ?? 0) + bytes;
    if (sum > openBytesMax) return false;
    if (sum === 0) this.#openBytes.delete(client);
    else this.#openBytes.set(client, sum);
    return true;
  }
}

function refuse(response: MultiplexedResponse): void {
  const text =
    'This host has too many requests open at its gateway: the limit is about 15,000, or 64 MiB of bodies';
  response.writeHead(429, ['Content-Type', 'text/plain', 'Content-Length', String(text.length)]).end(text);
}

/** Accepts only what Node's HTTP parser could have delivered. */
function isRequestHead(head: unknown): head is RequestHead {
  if (!Array.isArray(head)) return false;
  const [method, url, headers, base] = head as unknown[];
  if (typeof method !== 'string' || !/^[A-Z-]{1,16}$/.test(method) || typeof base !== 'string') return false;
  if (typeof url !== 'string' || !/^\/[\x21-\xff]*$/.test(url)) return false;
  if (typeof headers !== 'object' || headers === null) return false;
  return Object.values(headers).every((value) => typeof value === 'string' && /^[\t\x20-\xff]*$/.test(value));
}
