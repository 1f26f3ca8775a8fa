import { createSocket, type Socket } from 'node:dgram';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import type { QueryHandler } from './query-handler.ts';
import type { DnsCounters } from './counters.ts';

/** Size of the receive buffer, in which questions wait during a commit. The value is an estimate. */
const receiveBytes = 1024 * 1024;

/** The addresses of the machine are read again this often. A resolver repeats its question after a second or more. */
const followMs = 1000;

/** Receives questions over UDP. */
export class UdpListener {
  readonly #answerer: QueryHandler;
  readonly #counters: DnsCounters;
  readonly #sockets = new Set<Socket>();
  readonly #timers = new Set<NodeJS.Timeout>();
  #isClosed = false;

  constructor(answerer: QueryHandler, counters: DnsCounters) {
    this.#answerer = answerer;
    this.#counters = counters;
  }

  /**
   * Listens on an address. For all addresses of the machine (`0.0.0.0`, `::`) it keeps a socket for each of them, beside the
   * one for all: from that one the system answers with an address of its own choice, and clients drop an answer that is not
   * from the address they asked.
   */
  async listen(host: string, port: number, ipv6Only = false): Promise<void> {
    const isForAll = host === '0.0.0.0' || host === '::';
    await this.#bind(host, port, isForAll, ipv6Only);
    if (!isForAll) return;
    const families = host === '0.0.0.0' ? ['IPv4'] : ipv6Only ? ['IPv6'] : ['IPv4', 'IPv6'];
    const bound = new Map<string, Socket>();
    const follow = async (): Promise<void> => {
      await this.#follow(families, port, bound).catch(() => (this.#counters.socketErrors += 1));
      if (this.#isClosed) return;
      const timer = setTimeout(() => {
        this.#timers.delete(timer);
        void follow();
      }, followMs);
      this.#timers.add(timer.unref());
    };
    await follow();
  }

  /** Makes `bound` the sockets of the addresses that the machine has now. */
  async #follow(families: readonly string[], port: number, bound: Map<string, Socket>): Promise<void> {
    const own = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
    const asked = own.filter(({ family, scopeid }) => !scopeid && families.includes(family));
    const addresses = new Set(asked.map(({ address }) => address));
    for (const [address, socket] of bound) {
      if (addresses.has(address)) continue;
      bound.delete(address);
      if (this.#sockets.delete(socket)) socket.close();
    }
    const added = [...addresses].filter((address) => !bound.has(address));
    // An address that is going away, or not ready yet, is left to the socket for all until the next time.
    await Promise.allSettled(
      added.map(async (address) => bound.set(address, await this.#bind(address, port, true))),
    );
  }

  async #bind(host: string, port: number, isShared: boolean, ipv6Only = false): Promise<Socket> {
    const socket = createSocket({ type: isIP(host) === 6 ? 'udp6' : 'udp4', reuseAddr: isShared, ipv6Only });
    await new Promise<void>((resolve, reject) => {
      const failed = (error: Error): void => {
        socket.close();
        reject(error);
      };
      socket.once('error', failed);
      socket.bind({ address: host, port, exclusive: true }, () => {
        socket.off('error', failed);
        resolve();
      });
    });
    if (this.#isClosed) return socket.close();
    this.#sockets.add(socket);
    socket.on('error', () => (this.#counters.socketErrors += 1));
    socket.on('message', (packet, from) => this.#receive(socket, packet, from.port, from.address));
    try {
      socket.setRecvBufferSize(receiveBytes);
    } catch {
      // The system's default stays, with which bursts are lost sooner.
    }
    return socket;
  }

  #receive(socket: Socket, packet: Buffer, port: number, address: string): void {
    const answered = this.#answerer.answer(packet, 'udp', address);
    if (answered instanceof Promise) {
      void answered.then((answer) => this.#send(socket, answer, port, address));
    } else {
      this.#send(socket, answered, port, address);
    }
  }

  #send(socket: Socket, answer: Buffer | undefined, port: number, address: string): void {
    // A packet may have source port 0, to which nothing can be sent.
    if (answer === undefined || port === 0 || !this.#sockets.has(socket)) return;
    socket.send(answer, port, address, (error) => {
      if (error) this.#counters.sendErrors += 1;
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const timer of this.#timers) clearTimeout(timer);
    const sockets = [...this.#sockets];
    this.#sockets.clear();
    await Promise.all(sockets.map((socket) => new Promise<void>((resolve) => socket.close(() => resolve()))));
  }
}
