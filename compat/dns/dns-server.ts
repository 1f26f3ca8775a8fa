import { listenOnIpv6Too } from '../connections/ipv6-too.ts';
import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { DnsConfig, Listener } from '../config/agent-config.ts';
import { QueryHandler, type QueryHandlerOptions } from './query-handler.ts';
import { newCounters, type DnsCounters } from './counters.ts';
import { TcpListener, type TcpLimits } from './tcp-listener.ts';
import { UdpListener } from './udp-listener.ts';

export interface DnsServerOptions {
  /** Addresses, each served over UDP and TCP. Port 0: any port that is free for both. */
  readonly listeners: readonly Listener[];
  readonly config: DnsConfig;
  readonly datacenter: string;
  readonly translateWanAddrs: boolean;
  readonly view: ReadView;
  readonly scheduler: Scheduler;
  /** As DriveLoop.onCommit. Cached values are dropped when a commit touches their topics. */
  readonly onCommit: (listener: (touched: ReadonlySet<string>) => void) => () => void;
  readonly distanceOf?: NonNullable<QueryHandlerOptions['distanceOf']>;
  readonly freshness: () => { readonly knownLeader: boolean; readonly lastContactMs: number };
  readonly random: () => number;
  readonly wallMs: () => number;
  readonly monoMs: () => number;
  /** See `QueryHandlerOptions`. */
  readonly caller: QueryHandlerOptions['caller'];
  readonly execute: QueryHandlerOptions['execute'];
  readonly untilWhole?: NonNullable<QueryHandlerOptions['untilWhole']>;
  readonly remote?: NonNullable<QueryHandlerOptions['remote']>;
  readonly copyOf?: NonNullable<QueryHandlerOptions['copyOf']>;
  readonly gatewayKnows?: NonNullable<QueryHandlerOptions['gatewayKnows']>;
  readonly isListed?: NonNullable<QueryHandlerOptions['isListed']>;
  readonly responses?: NonNullable<QueryHandlerOptions['responses']>;
  readonly counts?: NonNullable<QueryHandlerOptions['counts']>;
  readonly onAnswered?: NonNullable<QueryHandlerOptions['onAnswered']>;
  /** Called when a question caused a defect. It was answered with SERVFAIL. */
  readonly onDefect: (error: unknown) => void;
  readonly limits?: Partial<TcpLimits>;
}

export interface DnsServer {
  /** The ports, in the order of the listeners. */
  readonly ports: readonly number[];
  counters(): Readonly<DnsCounters>;
  /** Numbers of open TCP connections and forwarded questions. */
  open(): { readonly connections: number; readonly forwarded: number };
  /** Applies a reloaded configuration, including the recursors. */
  reconfigure(config: DnsConfig): void;
  close(): Promise<void>;
}

/** The idle time is that of Consul's DNS library; the number of connections is a guess. */
const defaultLimits: TcpLimits = { connectionsMax: 1000, idleMsMax: 8000 };

/** For port 0: highest number of attempts to find a port that is free for TCP and UDP. */
const portTriesMax = 20;

/** Starts DNS on all listeners. Rejects with the system's error if one cannot be opened. */
export async function startDnsServer(options: DnsServerOptions): Promise<DnsServer> {
  const counters = newCounters();
  const answerer = new QueryHandler({ ...options, counters });
  const limits = { ...defaultLimits, ...options.limits };
  const udp = new UdpListener(answerer, counters);
  const tcp = new TcpListener(answerer, limits, counters);
  const stopListening = options.onCommit((touched) => answerer.touch(touched));
  const close = async (): Promise<void> => {
    stopListening();
    answerer.close();
    await Promise.all([udp.close(), tcp.close()]);
  };
  const ports: number[] = [];
  try {
    for (const listener of options.listeners) {
      if (listener.kind === 'unix') throw new Error('DNS address cannot be a unix socket');
      ports.push(await listenBoth(tcp, udp, listener.host, listener.port));
    }
    for (const [at, listener] of options.listeners.entries())
      if (listener.kind === 'tcp')
        await listenOnIpv6Too(listener.host, () => listenBoth(tcp, udp, '::', ports[at] ?? 0, true));
  } catch (error) {
    await close();
    throw error;
  }
  return {
    ports,
    counters: () => counters,
    open: () => ({ connections: tcp.connections, forwarded: answerer.inFlight }),
    reconfigure: (config) => answerer.reconfigure(config),
    close,
  };
}

async function listenBoth(
  tcp: TcpListener,
  udp: UdpListener,
  host: string,
  port: number,
  ipv6Only = false,
): Promise<number> {
  for (let tries = 1; ; tries++) {
    const listening = await tcp.listen(host, port, ipv6Only);
    try {
      await udp.listen(host, listening.port, ipv6Only);
      return listening.port;
    } catch (error) {
      await listening.close();
      const taken = (error as NodeJS.ErrnoException).code === 'EADDRINUSE';
      if (port !== 0 || !taken || tries === portTriesMax) throw error;
    }
  }
}
