import { createServer, type Server, type Socket } from 'node:net';
import { must } from '../../src/kernel/assert.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { QueryHandler } from './query-handler.ts';
import type { DnsCounters } from './counters.ts';
import { MessageReader, withLength } from './tcp-framing.ts';

/** Longest accepted message. Questions are far shorter. */
const questionBytesMax = 16 * 1024;
/** With this many unsent bytes, no more is read from the client. The value is an estimate. */
const unsentBytesMax = 256 * 1024;

export interface TcpLimits {
  /** Highest number of connections. */
  readonly connectionsMax: number;
  /** Longest time for sending a question, and for reading the answers. */
  readonly idleMsMax: number;
}

/** Receives questions over TCP. Those of one connection are answered one after another. */
export class TcpListener {
  readonly #answerer: QueryHandler;
  readonly #limits: TcpLimits;
  readonly #counters: DnsCounters;
  readonly #servers = new Set<Server>();
  readonly #sockets = new Set<Socket>();

  constructor(answerer: QueryHandler, limits: TcpLimits, counters: DnsCounters) {
    this.#answerer = answerer;
    this.#limits = limits;
    this.#counters = counters;
  }

  get connections(): number {
    return this.#sockets.size;
  }

  async listen(
    host: string,
    port: number,
    ipv6Only = false,
  ): Promise<{ readonly port: number; close(): Promise<void> }> {
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) => this.#accept(socket));
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject);
      server.listen({ host, port, exclusive: true, ipv6Only }, () => {
        server.off('error', reject);
        resolve();
      });
    });
    this.#servers.add(server);
    server.on('error', () => (this.#counters.socketErrors += 1));
    const address = must(server.address());
    return {
      port: typeof address === 'object' ? address.port : port,
      close: async () => {
        this.#servers.delete(server);
        await new Promise<void>((resolve) => server.close(() => resolve()));
      },
    };
  }

  async close(): Promise<void> {
    const servers = [...this.#servers];
    this.#servers.clear();
    const closed = servers.map((server) => new Promise<void>((resolve) => server.close(() => resolve())));
    for (const socket of this.#sockets) socket.destroy();
    await Promise.all(closed);
  }

  #accept(socket: Socket): void {
    // A disconnected client is no error.
    socket.on('error', () => {});
    if (this.#sockets.size >= this.#limits.connectionsMax) {
      this.#counters.connectionsRefused += 1;
      socket.destroy();
      return;
    }
    this.#sockets.add(socket);
    socket.on('close', () => this.#sockets.delete(socket));
    this.#serve(socket);
  }

  #serve(socket: Socket): void {
    const reader = new MessageReader(questionBytesMax);
    let working = false;
    let hasEnded = false;
    let waitingForUs = false;
    // Only complete questions restart the timer, not single bytes.
    const idle = setTimeout(() => {
      if (waitingForUs) {
        idle.refresh();
        return;
      }
      this.#counters.connectionsIdled += 1;
      socket.destroy();
    }, this.#limits.idleMsMax);
    socket.on('close', () => clearTimeout(idle));

    const { remoteAddress = '' } = socket;
    const work = async (): Promise<void> => {
      for (let packet = reader.next(); packet !== undefined; packet = reader.next()) {
        waitingForUs = true;
        const answer = await this.#answerer.answer(packet, 'tcp', remoteAddress);
        waitingForUs = false;
        if (socket.destroyed) return;
        if (answer !== undefined) {
          idle.refresh();
          socket.write(withLength(answer));
        }
        // Many questions in one chunk must not delay other clients, nor fill the memory with answers.
        if (socket.writableLength > unsentBytesMax) await drained(socket);
        else await scheduler.pause();
        if (socket.destroyed) return;
      }
      if (reader.tooLong) {
        this.#counters.malformed += 1;
        socket.destroy();
        return;
      }
      working = false;
      if (hasEnded) socket.end();
      else socket.resume();
    };

    // The client has sent all its questions, and still reads.
    socket.on('end', () => {
      hasEnded = true;
      if (!working) socket.end();
    });
    socket.on('data', (chunk: Buffer) => {
      reader.push(chunk);
      if (working) return;
      working = true;
      socket.pause();
      work().catch(() => {
        this.#counters.defects += 1;
        socket.destroy();
      });
    });
  }
}

function drained(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      socket.off('drain', done);
      socket.off('close', done);
      resolve();
    };
    socket.on('drain', done);
    socket.on('close', done);
  });
}
