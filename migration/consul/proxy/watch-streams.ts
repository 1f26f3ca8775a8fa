import http2 from 'node:http2';
import { isIP } from 'node:net';
import tls from 'node:tls';
import type { Clock } from '../../../src/kernel/clock.ts';
import { lookup } from '../../../src/io/host/lookup.ts';

export interface WatchStreamsOptions {
  readonly clock: Clock;
  readonly host: string;
  readonly port: number;
  /** It is asked for each new connection, since a reload changes the certificates. */
  readonly tls: () => tls.ConnectionOptions;
  readonly connectionsMax: number;
  /**
   * Whether each further connection allows a ping one interval more. Thousands of new watches keep Consul busy for long, and closing
   * their connections would send them all again. Replication cannot wait like that, because its lag relies on the pings.
   */
  readonly waitsForCrowd: boolean;
  /** Resolves to false if Consul says that it has no HTTPS port. Never rejects. */
  readonly mayBeConsul: () => Promise<boolean>;
}

export interface WatchRequest {
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  /** How long the response may take to begin. */
  readonly limitMs: number;
}

export interface WatchResponse {
  readonly headers: http2.IncomingHttpHeaders;
  readonly stream: http2.ClientHttp2Stream;
}

interface Connection {
  readonly session: http2.ClientHttp2Session;
  /** Streams that wait for their response. */
  open: number;
  /** Streams that were cancelled. Consul goes on counting each until its wait is over. */
  cancelled: number;
}

/** Consul allows 250 streams on a connection, and frees the slot of one a moment after its response. */
const [streamsMax, spareStreams] = [250, 4];
/** What Go's server, and so Consul, announces beside that number. HAProxy, nginx and Envoy announce other values. */
const goFrameBytes = 1 << 20;
export const watchesPerConnection = streamsMax - spareStreams;
/** A dead connection looks like a quiet Consul. So it is pinged, and closed after this many intervals without a reply. */
const [pingMs, silentPingsMax] = [1000, 5];
/** How soon an address is asked again whether it speaks HTTP/2, after it could not be reached. */
const retryMs = 5000;
const othersFailMs = 250;
/** A refusal while this many streams are open is blamed on their number. */
const crowdedStreams = 100;
/** HTTP/2 is then not used for this long. */
const crowdedMs = 3_600_000;

/**
 * Blocking queries to one HTTPS address of Consul, over HTTP/2. Ten thousand of them take about forty connections. A proxy gets no
 * streams, because it may open a connection to Consul for each.
 */
export class WatchStreams {
  readonly #options: WatchStreamsOptions;
  readonly #connections = new Set<Connection>();
  /** 0: the address is a proxy. Undefined: that is not known yet. */
  #perConnection: number | undefined;
  #askedMs = -Infinity;
  #failing: Promise<void> | undefined;

  constructor(options: WatchStreamsOptions) {
    this.#options = options;
  }

  /** How many watches the address can carry over HTTP/2. The first call begins to find that out, and returns 0. */
  capacity(): number {
    const { clock, connectionsMax } = this.#options;
    if (this.#perConnection === undefined && clock.monoMs() - this.#askedMs > retryMs) {
      this.#askedMs = clock.monoMs();
      this.#connect();
    }
    let cancelled = 0;
    for (const connection of this.#connections) cancelled += connection.cancelled;
    return Math.max(0, (this.#perConnection ?? 0) * connectionsMax - cancelled);
  }

  /** Whether Consul itself is known to be at the address. The first call begins to find that out. */
  isDirect(): boolean {
    this.capacity();
    return (this.#perConnection ?? 0) > 0;
  }

  /** Resolves when the response begins. Undefined: there is no stream for the request. */
  send({ path, headers, limitMs }: WatchRequest, signal: AbortSignal): Promise<WatchResponse> | undefined {
    const connection = this.#withRoom();
    if (connection === undefined) return undefined;
    return new Promise((resolve, reject) => {
      const stream = connection.session.request({ ...headers, ':path': path }, { signal });
      let isCancelled = false;
      connection.open += 1;
      const timer = setTimeout(() => {
        if (isCancelled) connection.cancelled -= 1;
        else stream.destroy(new Error('no answer in time'));
      }, limitMs).unref();
      let isAnswered = false;
      stream.once('response', (response) => {
        isAnswered = true;
        clearTimeout(timer);
        resolve({ headers: response, stream });
      });
      stream.on('error', reject).once('close', () => {
        connection.open -= 1;
        if (isAnswered) return;
        isCancelled = signal.aborted;
        if (isCancelled) connection.cancelled += 1;
        else clearTimeout(timer);
        reject(new Error('ECONNRESET'));
      });
    });
  }

  /**
   * To be called with an error response that may come from a proxy which opens a connection to Consul for each stream. Such a proxy
   * uses up the connections that Consul allows it. Returns whether watches now do without HTTP/2 for a while.
   */
  refused(): boolean {
    if ([...this.#connections].reduce((sum, { open }) => sum + open, 0) < crowdedStreams) return false;
    this.#rest(crowdedMs);
    return true;
  }

  /**
   * To be called when a watch has failed. If all others fail too, the address has no capacity for some seconds. Its watches then use
   * plain connections, which also try the other addresses.
   */
  failed(): Promise<void> {
    return (this.#failing ??= this.#options.clock.sleep(othersFailMs).then(() => {
      this.#failing = undefined;
      // Watches that were sent again, and wait for a new connection, say nothing of the address.
      const isAlive = [...this.#connections].some(({ open, session }) => open > 0 && !session.connecting);
      if (!isAlive) this.#rest(0);
    }));
  }

  #rest(forMs: number): void {
    this.reset();
    this.#perConnection = undefined;
    this.#askedMs = Math.max(this.#askedMs, this.#options.clock.monoMs() + forMs);
  }

  /** Fails all watches. Later ones make new connections. */
  reset(): void {
    for (const { session } of this.#connections) session.destroy();
    this.#connections.clear();
  }

  #withRoom(): Connection | undefined {
    const most = this.#perConnection ?? 0;
    for (const each of this.#connections)
      if (each.open + each.cancelled < most && !each.session.closed && !each.session.destroyed) return each;
    return most > 0 && this.#connections.size < this.#options.connectionsMax ? this.#connect() : undefined;
  }

  #connect(): Connection {
    const { host, port } = this.#options;
    const socket = tls.connect({
      host,
      port,
      lookup,
      ...(isIP(host) === 0 && { servername: host }),
      ...this.#options.tls(),
      ALPNProtocols: ['h2', 'http/1.1'],
    });
    socket.once('secureConnect', () => {
      if (socket.alpnProtocol === 'h2') return;
      this.#perConnection = 0;
      session.destroy();
    });
    const authority = `https://${isIP(host) === 6 ? `[${host}]` : host}:${port}`;
    const session = http2.connect(authority, {
      createConnection: () => socket,
      peerMaxConcurrentStreams: streamsMax,
      settings: { enablePush: false, initialWindowSize: 1 << 20 },
    });
    const connection = { session, open: 0, cancelled: 0 };
    let [silent, idle] = [0, 0];
    const pings = setInterval(() => {
      idle = connection.open === 0 ? idle + 1 : 0;
      // After a GOAWAY, Node sends no pings. The open watches end with their responses, or at their time limits.
      if (session.destroyed || (session.closed && connection.open > 0)) return;
      const grace = this.#options.waitsForCrowd ? this.#connections.size - 1 : 0;
      if (++silent > silentPingsMax + grace || idle > silentPingsMax)
        session.destroy(new Error('the connection is silent'));
      else if (!session.connecting) session.ping((error) => (silent = error === null ? 0 : silent));
    }, pingMs).unref();
    session.once('remoteSettings', ({ maxConcurrentStreams, maxFrameSize }) => {
      session.setLocalWindowSize(4 << 20);
      if (maxConcurrentStreams !== streamsMax || maxFrameSize !== goFrameBytes) this.#perConnection = 0;
      else if (this.#perConnection === undefined)
        void this.#options
          .mayBeConsul()
          .then((may) => (this.#perConnection = may ? watchesPerConnection : 0));
    });
    // Each stream gets the error too.
    session.on('error', () => undefined);
    session.once('close', () => {
      clearInterval(pings);
      this.#connections.delete(connection);
    });
    this.#connections.add(connection);
    return connection;
  }
}
