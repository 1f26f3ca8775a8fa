import { createSocket, type RemoteInfo, type Socket } from 'node:dgram';
import { isIP, isIPv4 } from 'node:net';
import { endpointText, type Endpoint } from '../../wire/endpoint.ts';
import { bytesInBody, envelopeOverheadBytes, messagesPerEnvelopeMax } from '../../wire/envelope.ts';
import type { DropReason, GossipCounters, LossReason } from './counters.ts';
import { Opener, Sealer, type SealContext } from './seal.ts';
import { plainAddress } from './streams.ts';

export interface PacketsOptions extends SealContext {
  readonly cluster: () => string;
  readonly counters: GossipCounters;
  readonly packetBytesMax: number;
  readonly allowed: (address: string) => boolean;
  readonly onReceived: (from: Endpoint, cluster: string, messages: readonly Uint8Array[]) => void;
  readonly onLost: (to: Endpoint, messages: number, reason: LossReason) => void;
  readonly onTrouble: (address: string, reason: DropReason) => void;
}

/** Larger datagrams are dropped unread: no gateway sends them. */
const datagramBytesMax = 9216;
/** Senders whose counters are remembered, against replays: more than a pool usually has members. */
const sessionsMax = 8192;
/** With more than this in the socket's queue, packets are dropped, as a full network would do. */
const sendQueueBytesMax = 4 * 1024 * 1024;
/** Requested from the system, for bursts that arrive while this process commits. It may grant less. */
const socketBufferBytes = 4 * 1024 * 1024;

interface Pending {
  readonly to: Endpoint;
  messages: Uint8Array[];
  bytes: number;
}

/** Gossip over UDP. Messages that are sent to one endpoint in one turn of the event loop share packets. */
export class Packets {
  readonly #options: PacketsOptions;
  readonly #socket: Socket;
  readonly #sealer: Sealer;
  readonly #opener: Opener;
  readonly #isIPv6: boolean;
  readonly #pending = new Map<string, Pending>();
  readonly bodyBytesMax: number;
  #flushing = false;
  #closed = false;

  private constructor(socket: Socket, isIPv6: boolean, options: PacketsOptions) {
    this.#options = options;
    this.#socket = socket;
    this.#isIPv6 = isIPv6;
    this.bodyBytesMax = options.packetBytesMax - envelopeOverheadBytes;
    this.#sealer = new Sealer(options, options.cluster);
    this.#opener = new Opener(options, { sessionsMax });
    socket.on('message', (raw, from) => this.#take(raw, from));
    socket.on('error', (error) => options.counters.socketError(error));
  }

  /** Rejects with the system's error when the port cannot be bound. */
  static async open({ address, port }: Endpoint, options: PacketsOptions): Promise<Packets> {
    const isIPv6 = !isIPv4(address);
    const socket = createSocket({
      type: isIPv6 ? 'udp6' : 'udp4',
      // All addresses are literal: nothing has to be looked up.
      lookup: (host, _, done) => done(null, host, isIPv6 ? 6 : 4),
    });
    await new Promise<void>((resolve, reject) => {
      socket.once('error', reject);
      socket.bind(port, address, () => {
        socket.off('error', reject);
        resolve();
      });
    });
    for (const raise of [socket.setRecvBufferSize.bind(socket), socket.setSendBufferSize.bind(socket)]) {
      try {
        raise(socketBufferBytes);
      } catch (error) {
        options.counters.socketError(error as Error);
      }
    }
    return new Packets(socket, isIPv6, options);
  }

  get port(): number {
    return this.#socket.address().port;
  }

  /** Whether a message of this size fits into a packet. */
  fits(messageBytes: number): boolean {
    return bytesInBody(messageBytes) <= this.bodyBytesMax;
  }

  send(to: Endpoint, message: Uint8Array): void {
    const key = endpointText(to);
    let pending = this.#pending.get(key);
    if (pending === undefined) {
      pending = { to, messages: [], bytes: 0 };
      this.#pending.set(key, pending);
    }
    const bytes = bytesInBody(message.length);
    if (pending.bytes + bytes > this.bodyBytesMax || pending.messages.length === messagesPerEnvelopeMax) {
      this.#sendNow(pending);
    }
    pending.messages.push(message);
    pending.bytes += bytes;
    if (this.#flushing) return;
    this.#flushing = true;
    queueMicrotask(() => this.flush());
  }

  flush(): void {
    this.#flushing = false;
    if (this.#pending.size === 0) return;
    const all = [...this.#pending.values()];
    this.#pending.clear();
    for (const pending of all) this.#sendNow(pending);
  }

  close(): Promise<void> {
    this.flush();
    this.#closed = true;
    return new Promise((resolve) => this.#socket.close(() => resolve()));
  }

  #sendNow(pending: Pending): void {
    const { to, messages } = pending;
    pending.messages = [];
    pending.bytes = 0;
    const address = this.#reachable(to.address);
    if (this.#closed) return this.#lose(to, messages.length, 'closed');
    if (address === undefined || to.port === 0) return this.#lose(to, messages.length, 'bad-endpoint');
    if (this.#socket.getSendQueueSize() > sendQueueBytesMax)
      return this.#lose(to, messages.length, 'queue-full');
    const { counters } = this.#options;
    this.#socket.send(this.#sealer.seal(messages), to.port, address, (error, bytes) => {
      if (error === null) {
        counters.counts.packetsOut++;
        counters.counts.packetBytesOut += bytes;
        counters.counts.messagesOut += messages.length;
        return;
      }
      counters.socketError(error);
      this.#lose(to, messages.length, 'send-failed');
    });
  }

  /** The address in the form of this socket's family; undefined when it cannot reach it. */
  #reachable(address: string): string | undefined {
    const family = isIP(address);
    if (family === 0 || (family === 6 && !this.#isIPv6)) return undefined;
    return family === 4 && this.#isIPv6 ? `::ffff:${address}` : address;
  }

  #take(raw: Buffer, { address: seen, port }: RemoteInfo): void {
    const { counters, allowed, onReceived } = this.#options;
    counters.counts.packetsIn++;
    counters.counts.packetBytesIn += raw.length;
    const address = plainAddress(seen);
    if (!allowed(address)) return counters.dropped('not-allowed');
    if (raw.length > datagramBytesMax) return counters.dropped('oversized');
    const opened = this.#opener.open(raw);
    if (opened.kind === 'dropped') {
      counters.dropped(opened.reason);
      this.#options.onTrouble(address, opened.reason);
      return;
    }
    if (opened.messages.length === 0) return;
    counters.counts.messagesIn += opened.messages.length;
    onReceived({ address, port }, opened.header.cluster, opened.messages);
  }

  #lose(to: Endpoint, messages: number, reason: LossReason): void {
    this.#options.counters.lost(reason, messages);
    this.#options.onLost(to, messages, reason);
  }
}
