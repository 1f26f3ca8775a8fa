import { bulkBytesMin } from '../../wire/channel.ts';
import { createServer, isIPv4, type Server } from 'node:net';
import { StartupError } from '../../kernel/startup-error.ts';
import { endpointText, type Endpoint } from '../../wire/endpoint.ts';
import type { CloseReason } from './connection.ts';
import { GossipCounters, type GossipStats, type LossReason } from './counters.ts';
import { Packets } from './packets.ts';
import { Streams } from './streams.ts';
import type { Keyring } from './keyring.ts';
import type { Log } from '../host/logging.ts';

/**
 * - `packet`: messages may be lost, duplicated and reordered. Messages that do not fit into a packet go over the stream.
 * - `stream`: messages arrive in order while a connection lasts. Messages under way when it ends are lost.
 */
export type Channel = 'packet' | 'stream';

export interface Received {
  /**
   * Where to answer. For a packet it is the address that it came from, for a stream the other side's own endpoint. An
   * answer uses the stream of the request while that is open.
   */
  readonly from: Endpoint;
  /** The sender's cluster, '' when it belongs to none yet. */
  readonly cluster: string;
  readonly channel: Channel;
  /** Views of one buffer: copy what is to be kept. */
  readonly messages: readonly Uint8Array[];
}

export interface TransportOptions {
  /** Port 0 means any port that is free for both UDP and TCP. */
  readonly bind: Endpoint;
  /** Where others reach this gateway. Port 0 means the port that was bound. */
  readonly advertise: Endpoint;
  readonly keyring: Keyring | undefined;
  /** Name of the pool, 'gossip' by default. Pools that share a keyring cannot read each other's messages. */
  readonly pool?: string | undefined;
  /** 16 hex digits, or '' while this gateway belongs to no cluster. */
  readonly cluster: () => string;
  readonly onReceived: (received: Received) => void;
  /** Called for messages that certainly do not arrive. Others may be lost without a call. */
  readonly onLost?: ((to: Endpoint, messages: number, reason: LossReason) => void) | undefined;
  readonly log: Log;
  /** The operator allows unencrypted gossip beyond this machine. */
  readonly allowPlaintext?: boolean | undefined;
  /** Whether packets and connections are accepted from an address (`serf_lan_allowed_cidrs`). */
  readonly allowed?: ((address: string) => boolean) | undefined;
  /** Largest datagram that is sent: 1200 by default, which any path on the Internet carries (RFC 9000, 14). */
  readonly packetBytesMax?: number | undefined;
  /** Largest message: 72 MiB by default, enough for 128 registers with the largest values that Consul allows. */
  readonly frameBytesMax?: number | undefined;
  /** Time to connect, handshake included: 3 s by default. */
  readonly connectMsMax?: number | undefined;
  /** Time that an accepted connection has for its hello: 5 s by default. */
  readonly greetingMsMax?: number | undefined;
  /**
   * After this time, 5 s by default, a silent stream is pinged; it is closed after three times as
   * long.
   */
  readonly silenceMsMax?: number | undefined;
  /** Streams without messages for this long are closed: a minute by default. */
  readonly idleMs?: number | undefined;
  /**
   * Queue of one stream of one peer: 16 MiB by default, or a single larger message. When it is full, new ones are
   * dropped.
   */
  readonly queueBytesMax?: number | undefined;
  /** Queues of all streams together: 256 MiB by default. */
  readonly queueBytesTotalMax?: number | undefined;
  /** Open connections at most: 4096 by default. */
  readonly streamsMax?: number | undefined;
}

export interface GossipTransport {
  /** What was bound. */
  readonly local: Endpoint;
  readonly advertise: Endpoint;
  /** Room for messages in one packet; each takes `bytesInBody`. */
  readonly packetBodyBytesMax: number;
  /**
   * Never throws or waits. Messages that are sent to one endpoint in one turn of the event loop share packets.
   * @param bulk the message is large, and nobody waits for it: it uses a separate stream
   */
  send(to: Endpoint, channel: Channel, message: Uint8Array, bulk?: boolean): void;
  /** Sends queued packets now instead of at the end of this turn of the event loop. */
  flush(): void;
  stats(): GossipStats;
  /** Sends queued messages for half a second at most, then closes everything. */
  close(): Promise<void>;
}

const flushMsMax = 500;
/** The same problem is logged once a minute. */
const logAgainMs = 60_000;

function isWildcard(address: string): boolean {
  return address === '0.0.0.0' || address === '::';
}

/** @throws StartupError when the port cannot be bound, or gossip would be unencrypted without the operator's consent */
export async function openTransport(options: TransportOptions): Promise<GossipTransport> {
  refuseOpenPlaintext(options);
  const { keyring, cluster, log, onReceived, bind, packetBytesMax = 1200 } = options;
  const counters = new GossipCounters();
  const shared = {
    keyring,
    pool: options.pool ?? 'gossip',
    cluster,
    counters,
    allowed: options.allowed ?? ((): boolean => true),
    onLost: options.onLost ?? ((): void => undefined),
    onTrouble: dropLogger(log),
  };
  const { server, packets, port } = await listen(bind, (at) =>
    Packets.open(at, {
      ...shared,
      packetBytesMax,
      onReceived: (from, of, messages) => onReceived({ from, cluster: of, channel: 'packet', messages }),
    }),
  );
  const local = { address: bind.address, port };
  const advertise = { address: options.advertise.address, port: options.advertise.port || port };
  const streams = new Streams({
    ...shared,
    advertise: () => advertise,
    localAddress: isWildcard(bind.address) ? undefined : bind.address,
    frameBytesMax: options.frameBytesMax ?? 72 * 1024 * 1024,
    connectMsMax: options.connectMsMax ?? 3000,
    greetingMsMax: options.greetingMsMax ?? 5000,
    silenceMsMax: options.silenceMsMax ?? 5000,
    idleMs: options.idleMs ?? 60_000,
    queueBytesMax: options.queueBytesMax ?? 16 * 1024 * 1024,
    queueBytesTotalMax: options.queueBytesTotalMax ?? 256 * 1024 * 1024,
    streamsMax: options.streamsMax ?? 4096,
    onReceived: (from, of, messages) => onReceived({ from, cluster: of, channel: 'stream', messages }),
  });
  streams.accept(server);
  server.on('error', (error) => counters.socketError(error));
  let closing: Promise<void> | undefined;
  return {
    local,
    advertise,
    packetBodyBytesMax: packets.bodyBytesMax,
    send: (to, channel, message, bulk = false) => {
      if (channel === 'packet' && packets.fits(message.length)) packets.send(to, message);
      else streams.send(to, message, bulk || message.length >= bulkBytesMin);
    },
    flush: () => {
      streams.flush();
      packets.flush();
    },
    stats: () => ({
      ...counters.read(),
      streamsOpen: streams.open,
      queueBytes: streams.queueBytes,
      queueMessages: streams.queueMessages,
    }),
    close: () => {
      closing ??= (async (): Promise<void> => {
        const ended = new Promise<void>((resolve) => {
          server.close(() => resolve());
        });
        await Promise.all([packets.close(), streams.close(flushMsMax)]);
        await ended;
      })();
      return closing;
    },
  };
}

/** UDP and TCP on the same port. */
async function listen(
  { address, port }: Endpoint,
  openPackets: (at: Endpoint) => Promise<Packets>,
): Promise<{ server: Server; packets: Packets; port: number }> {
  // With port 0, the port that TCP got may be in use for UDP: then another one is tried.
  for (let attempt = 1; ; attempt++) {
    const server = createServer({ allowHalfOpen: false });
    try {
      const bound = await listenTcp(server, address, port);
      return { server, packets: await openPackets({ address, port: bound }), port: bound };
    } catch (error) {
      server.close();
      const { code, message } = error as NodeJS.ErrnoException;
      if (port === 0 && code === 'EADDRINUSE' && attempt < 10) continue;
      throw new StartupError(
        `cannot listen for gossip on ${endpointText({ address, port })}: ${
          code === 'EADDRINUSE'
            ? 'the address is already in use: stop what listens there, or choose another port or address'
            : `${message}: choose another address or port`
        }`,
      );
    }
  }
}

function listenTcp(server: Server, host: string, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ host, port }, () => {
      server.off('error', reject);
      const address = server.address();
      resolve(typeof address === 'object' && address !== null ? address.port : port);
    });
  });
}

export function isLoopback(address: string): boolean {
  return address === '::1' || (isIPv4(address) && address.startsWith('127.'));
}

/** Gossip bound to a loopback address does not leave the machine, and may be plain. */
function refuseOpenPlaintext({ keyring, allowPlaintext, bind }: TransportOptions): void {
  if (keyring !== undefined || allowPlaintext === true || isLoopback(bind.address)) return;
  throw new StartupError(
    `gossip on ${endpointText(bind)} would go unencrypted over the network: set encrypt to a key that all ` +
      'gateways share (`grapevine keygen` makes one), bind to a loopback address, or, if the network is to be ' +
      "trusted with all of the gateway's data, set grapevine.allow_plaintext_gossip = true",
  );
}

const advice: Partial<Record<CloseReason, string>> = {
  'wrong-key': 'it uses a key that is not in this keyring: compare `grapevine keyring list` on both',
  plaintext: 'it does not encrypt its gossip: give it the key of the others (encrypt)',
  unauthentic: 'it was altered on its way, or sealed without the key',
  'unknown-version': 'it speaks another version of gossip: run versions of grapevine that know each other',
};

/** Logs why gossip was dropped, with advice, and how often it happened since the last line. */
function dropLogger(log: Log): (address: string, reason: CloseReason) => void {
  const logged = new Map<CloseReason, { atMs: number; since: number }>();
  return (address, reason) => {
    const nowMs = performance.now();
    const before = logged.get(reason);
    if (before !== undefined && nowMs - before.atMs < logAgainMs) {
      before.since++;
      return;
    }
    logged.set(reason, { atMs: nowMs, since: 0 });
    const what = { address, reason, since: before?.since ?? 0 };
    const why = advice[reason];
    if (why === undefined) log.debug(what, 'gossip dropped');
    else log.warn(what, `gossip dropped: ${why}`);
  };
}
