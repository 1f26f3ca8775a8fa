import http from 'node:http';
import https from 'node:https';
import { Readable } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { parseAddress } from '../http/address.ts';
import { ConnectionError } from '../http/connection.ts';
import { isServing, AddressHealth, probePath } from '../http/address-health.ts';
import type { GatewayPort, SourceSettings } from '../../ports/gateway-port.ts';
import { clientTls } from '../../../compat/connections/client-tls.ts';
import { wholeBody } from '../../../compat/proxy/bodies.ts';
import { isUnreachable } from '../http/retry-policy.ts';
import { framedHeaders, isIdempotent, type UpstreamRequest } from '../../../compat/proxy/upstream-request.ts';
import { SentReads } from './sent-reads.ts';
import { WatchStreams, type WatchResponse } from './watch-streams.ts';
import { lookup } from '../../../src/io/host/lookup.ts';
import { RestartWait } from './restart-wait.ts';
import { requestsMax } from './connection-shares.ts';

/** How long after the end of its wait a blocking query may still be answered. The value is an estimate. */
const blockSlackMs = 15_000;

/** The most that a response to a probe may have. */
const probeBytesMax = 4096;

const aborted = 'ABORT_ERR';
const tooLate = 'no answer in time';
const movedOn = 'trying another address';

/** `unsent`: Consul cannot have seen the request. `code`: the code of Node's error, or a few words. */
export type Sent =
  | { readonly kind: 'response'; readonly response: Response }
  | { readonly kind: 'failed'; readonly unsent: boolean; readonly code: string };

interface Target {
  readonly address: string;
  /** Options of every request to it. */
  readonly options: http.RequestOptions;
  readonly request: (options: http.RequestOptions) => http.ClientRequest;
  /** Stands before the path of every request. */
  readonly basePath: string;
  /** For messages. */
  readonly shown: string;
  readonly agent: http.Agent;
  readonly tls: SourceSettings['tls'];
}

/** Whose blocking queries share connections. */
export type Watcher = 'gateway' | 'clients';

export interface Response {
  readonly status: number;
  readonly stream: http.IncomingMessage;
}

/** Sends requests to the address of Consul that responds, over kept connections. Callers bound how many. */
export class Transport {
  /** Which addresses respond. */
  readonly health: AddressHealth;
  readonly sent: SentReads;
  readonly #gateway: GatewayPort;
  readonly #settings: SourceSettings;
  readonly #targets: Target[];
  /** By address. Undefined: it is not HTTPS. */
  readonly #streams: Readonly<Record<Watcher, (WatchStreams | undefined)[]>>;
  readonly #openStreams: (watcher: Watcher, target: Target) => WatchStreams | undefined;
  readonly #restartWait: RestartWait | undefined;
  readonly #stopping: AbortSignal;
  /** To be called with the path and query of each request, and the X-Consul-Index of its response. */
  readonly sawIndex: (path: string, header: unknown) => void;
  readonly #countUnreachable: (by?: number) => void;
  readonly #tookMs: (value: number) => void;
  readonly #countMoved: (by?: number) => void;
  /** Each aborts one request. As listeners of one signal, thousands of them would make every further request slow. */
  readonly #underWay = new Set<() => void>();
  #trouble: string | undefined;
  #answeredMs = -Infinity;

  constructor(
    gateway: GatewayPort,
    settings: SourceSettings,
    stopping: AbortSignal,
    /** Called with the path and query of each request, and the X-Consul-Index of its response. */
    onIndex: (path: string, header: unknown) => void,
    watchConnectionsMax: Readonly<Record<Watcher, number>>,
    mayBeConsul: () => Promise<boolean>,
  ) {
    this.#gateway = gateway;
    this.#settings = settings;
    this.#stopping = stopping;
    stopping.addEventListener('abort', () => this.#underWay.forEach((abort) => abort()));
    this.sawIndex = onIndex;
    this.#countUnreachable = gateway.metrics.counter('proxy.unreachable');
    this.#tookMs = gateway.metrics.histogram('proxy.time');
    this.#countMoved = gateway.metrics.counter('proxy.moved_on');
    this.#targets = settings.addresses.map((address) => targetOf(address, settings));
    this.sent = new SentReads(gateway.clock.monoMs);
    this.#openStreams = (watcher, { agent, options: { host, port } }) =>
      agent instanceof https.Agent
        ? new WatchStreams({
            clock: gateway.clock,
            host: host ?? '',
            port: Number(port ?? 443),
            tls: () => clientTls('migration', settings.tls),
            connectionsMax: watchConnectionsMax[watcher],
            waitsForCrowd: watcher === 'clients',
            mayBeConsul,
          })
        : undefined;
    this.#streams = {
      gateway: this.#targets.map((target) => this.#openStreams('gateway', target)),
      clients: this.#targets.map((target) => this.#openStreams('clients', target)),
    };
    this.#restartWait =
      settings.awaitsRestart &&
      new RestartWait(gateway.clock, () => this.#readSelf(), settings.awaitsRestart, stopping);
    this.health = new AddressHealth({
      count: this.#targets.length,
      monoMs: gateway.clock.monoMs,
      noticeMs: settings.noticeMs,
      probe: (at, signal) => this.#probe(at, signal),
      onChange: (at, isInTrouble) => this.#changed(at, isInTrouble),
    });
  }

  get address(): string | undefined {
    return this.#targets[this.health.current]?.shown;
  }

  /** Addresses that do not respond, while others do. */
  get inTrouble(): readonly string[] {
    return this.#targets.flatMap(({ shown }, at) => (this.health.isInTrouble(at) ? [shown] : []));
  }

  /** Why the last request had no response. Undefined: it had one. */
  get trouble(): string | undefined {
    return this.#trouble;
  }

  close(): void {
    this.health.close();
    for (const streams of Object.values(this.#streams).flat()) streams?.reset();
    for (const { agent } of this.#targets) agent.destroy();
  }

  /** The HTTP/2 connections to the address in use. */
  streams(watcher: Watcher): WatchStreams | undefined {
    this.#target(this.health.current);
    return this.#streams[watcher][this.health.current];
  }

  /** Sends a blocking query over HTTP/2. Undefined: that is not possible, and `send` must be used. */
  watch(
    watcher: Watcher,
    path: string,
    headers: Readonly<Record<string, string>>,
    blocksMs: number,
    signal: AbortSignal,
  ): Promise<WatchResponse> | undefined {
    if (this.#restartWait?.over !== undefined) return undefined;
    const { basePath } = this.#target(this.health.current);
    const limitMs = blocksMs + blockSlackMs;
    const response = this.streams(watcher)?.send({ path: `${basePath}${path}`, headers, limitMs }, signal);
    response?.then(this.sent.begin('GET', path, limitMs), () => undefined);
    return response;
  }

  /** The addresses in their order, for messages. */
  get addresses(): readonly string[] {
    return this.#targets.map(({ shown }) => shown);
  }

  /** Sends a request to one address, which need not be the one in use. A failure there is no trouble of other requests. */
  sendTo(at: number, request: UpstreamRequest, signal: AbortSignal): Promise<Sent> {
    return this.#once(at, request, signal);
  }

  send(request: UpstreamRequest, signal: AbortSignal, staysAtAddress = false): Promise<Sent> {
    return this.#restartWait === undefined
      ? this.#tryAddresses(request, signal, staysAtAddress)
      : this.#overRestart(this.#restartWait, request, signal);
  }

  async #overRestart(restartWait: RestartWait, request: UpstreamRequest, signal: AbortSignal): Promise<Sent> {
    await restartWait.over;
    const first = await this.#tryAddresses(request, signal, false);
    if (first.kind === 'response' || !/^ECONN(REFUSED|RESET)$/.test(first.code)) return first;
    if (!restartWait.begin() || !(first.unsent || isIdempotent(request))) return first;
    await restartWait.over;
    const second = await this.#tryAddresses(request, signal, false);
    return second.kind === 'response' ? second : { ...second, unsent: first.unsent && second.unsent };
  }

  async #readSelf(): Promise<string> {
    const headers = { 'X-Consul-Token': this.#settings.token };
    const request = {
      method: 'GET',
      path: '/v1/agent/self',
      headers,
      body: undefined,
      blocksMs: undefined,
    } as const;
    const sent = await this.#once(0, request, AbortSignal.timeout(2000));
    return sent.kind === 'response' ? wholeBody(sent.response.stream, 2 ** 24).then(String, () => '') : '';
  }

  /**
   * Tries the addresses in turn. A request that Consul may have seen is sent again only if it is a read or a renewal.
   */
  async #tryAddresses(request: UpstreamRequest, signal: AbortSignal, staysAtAddress: boolean): Promise<Sent> {
    let last: Extract<Sent, { kind: 'failed' }> = { kind: 'failed', unsent: true, code: 'no address' };
    const order = staysAtAddress ? [this.health.current] : this.health.order;
    // Consul may have closed a connection just now. So the first address is tried twice.
    let open = [...order.slice(0, 1), ...order];
    const untilMs = this.#gateway.clock.monoMs() + this.#settings.timeoutMs + (request.blocksMs ?? 0);
    while (open.length > 0) {
      const at = open.find((each) => !this.health.isInTrouble(each)) ?? open[0] ?? 0;
      const position = open.indexOf(at);
      open = open.filter((_, i) => i !== position);
      const startedMs = this.#gateway.clock.monoMs();
      const outcome = await this.#once(at, request, signal);
      if (outcome.kind === 'response') {
        if (request.blocksMs === undefined) this.#tookMs(this.#gateway.clock.monoMs() - startedMs);
        this.#answered(at);
        return outcome;
      }
      last = { ...outcome, unsent: last.unsent && outcome.unsent };
      if (signal.aborted || this.#stopping.aborted) return last;
      if (outcome.code === tooLate || !(outcome.unsent || isIdempotent(request))) break;
      if (isUnreachable(outcome.code)) this.health.failed(at);
      if (this.health.isInTrouble(at)) open = open.filter((each) => each !== at);
      // The request was given up for an address that responds. That may be one that it has tried before.
      const isMoved = outcome.code === movedOn && !staysAtAddress && this.#gateway.clock.monoMs() < untilMs;
      if (isMoved && !open.includes(this.health.current)) open.push(this.health.current);
      if (open.length > 0) this.#countMoved();
    }
    // If Consul has responded to others meanwhile, only this request was stuck, as one for a silent datacenter is.
    const isStuck =
      last.code === tooLate && this.#gateway.clock.monoMs() - this.#answeredMs < this.#settings.timeoutMs / 2;
    if (last.code !== movedOn && !isStuck) this.#failed(last.code);
    return last;
  }

  async #once(at: number, request: UpstreamRequest, signal: AbortSignal): Promise<Sent> {
    const target = this.#target(at);
    // An AbortSignal for each request would be slow. `destroy` is called without an error, because Node throws an error that
    // reaches a freed connection.
    let underWay: { destroy(): void } | undefined;
    const abort = (): void => endWith(aborted);
    let why: string | undefined;
    let isSent = false;
    const { blocksMs } = request;
    const limitMs = blocksMs === undefined ? this.#settings.timeoutMs : blocksMs + blockSlackMs;
    const endWith = (code: string): void => {
      why ??= code;
      underWay?.destroy();
    };
    const timer = setTimeout(() => endWith(tooLate), limitMs);
    const watched = this.health.watch(at, blocksMs !== undefined);
    // A write is given up only while Consul cannot have seen it.
    const giveUp = (): void => {
      if (isIdempotent(request) || !isSent) endWith(movedOn);
    };
    watched.signal?.addEventListener('abort', giveUp, { once: true });
    signal.addEventListener('abort', abort, { once: true });
    this.#underWay.add(abort);
    const done = (): void => {
      signal.removeEventListener('abort', abort);
      this.#underWay.delete(abort);
    };
    try {
      if (signal.aborted || this.#stopping.aborted) throw new Error(aborted);
      const count = this.sent.begin(request.method, request.path, limitMs);
      const sent = (underWay = begin(target, request));
      const stream = await answered(sent, request.body, () => (isSent = true));
      underWay = stream.once('close', done);
      count?.();
      this.health.heard(at);
      this.sawIndex(request.path, stream.headers['x-consul-index']);
      return { kind: 'response', response: { status: stream.statusCode ?? 0, stream } };
    } catch (error) {
      done();
      const code = why ?? codeOf(error);
      return { kind: 'failed', unsent: !isSent, code };
    } finally {
      clearTimeout(timer);
      watched.end();
      watched.signal?.removeEventListener('abort', giveUp);
    }
  }

  async #probe(at: number, signal: AbortSignal): Promise<boolean> {
    const headers = { Accept: 'application/json', 'User-Agent': 'grapevine' };
    const request = {
      method: 'GET',
      path: probePath,
      headers,
      body: undefined,
      blocksMs: undefined,
    } as const;
    // The probe uses a new connection, since the kept connections may be the cause of the silence.
    const target = { ...this.#target(at) };
    const tls = target.agent instanceof https.Agent && clientTls('migration', target.tls);
    const options = { ...target.options, ...tls, agent: false, signal };
    const stream = await answered(begin({ ...target, options }, request), undefined);
    return isServing(stream.statusCode ?? 0, (await wholeBody(stream, probeBytesMax)).toString());
  }

  #changed(at: number, isInTrouble: boolean): void {
    const { shown, agent } = this.#targets[at] as Target;
    const fields = { address: shown };
    if (!isInTrouble) {
      this.#gateway.log.info(fields, 'an address of Consul responds again');
      return;
    }
    this.#gateway.log.warn(fields, 'an address of Consul does not respond: trying the others');
    for (const streams of Object.values(this.#streams)) streams[at]?.reset();
    // The address is silent, so its kept connections are closed. A request over them would get no response.
    closeIdle(agent);
  }

  /** After a reload or a move of Consul, new requests get new connections, and the old ones close as their requests end. */
  #target(at: number): Target {
    const target = this.#targets[at] as Target;
    const address = this.#settings.addresses[at] as string;
    if (target.tls === this.#settings.tls && target.address === address) return target;
    target.agent.maxFreeSockets = 0;
    closeIdle(target.agent);
    const next = (this.#targets[at] = targetOf(address, this.#settings));
    for (const watcher of address === target.address ? [] : (['gateway', 'clients'] as const)) {
      this.#streams[watcher][at]?.reset();
      this.#streams[watcher][at] = this.#openStreams(watcher, next);
    }
    return next;
  }

  #answered(at: number): void {
    this.#restartWait?.responded();
    this.#answeredMs = this.#gateway.clock.monoMs();
    if (this.#trouble === undefined) return;
    this.#gateway.log.info({ address: this.#targets[at]?.shown }, 'Consul responds again');
    this.#trouble = undefined;
  }

  #failed(code: string): void {
    this.#countUnreachable();
    if (this.#trouble === undefined) {
      const addresses = this.#targets.map(({ shown }) => shown).join(', ');
      this.#gateway.log.warn({ addresses, why: code }, 'Consul does not respond');
    }
    this.#trouble = code;
  }
}

/**
 * Starts one request. It uses plain `node:http`, because a library would add a third to the time of forwarding, and headers that
 * the client did not send.
 */
function begin({ options, request, basePath }: Target, upstream: UpstreamRequest): http.ClientRequest {
  const { method, path } = upstream;
  return request({ ...options, method, path: `${basePath}${path}`, headers: framedHeaders(upstream) });
}

/** Sends the request once it has a connection, and resolves with the beginning of the response. */
function answered(
  sent: http.ClientRequest,
  body: UpstreamRequest['body'],
  /** Until it is called, Consul cannot see the request, and nothing of a streamed body has been read. */
  onSending: () => void = () => {},
): Promise<http.IncomingMessage> {
  return new Promise((resolve, reject) => {
    sent.once('response', resolve);
    // The listener stays after the response, because a later error would otherwise end the process.
    sent.on('error', reject);
    whenConnected(sent, () => {
      onSending();
      if (body === undefined || body instanceof Uint8Array) sent.end(body);
      else
        Readable.from(body)
          .on('error', (error) => sent.destroy(error))
          .pipe(sent);
    });
  });
}

/**
 * Consul closes a TLS connection that brings no request within 5 s. After a stall, the handshake can still succeed on this side,
 * with the end of the connection unread behind it. So the event loop first reads once more, which it does between two immediates.
 */
function whenConnected(request: http.ClientRequest, send: () => void): void {
  if (request.reusedSocket) return send();
  request.once('socket', (socket) => {
    if (socket instanceof TLSSocket)
      socket.once('secureConnect', () => setImmediate(() => setImmediate(() => socket.writable && send())));
    else socket.once('connect', send);
  });
}

function closeIdle(agent: http.Agent): void {
  for (const sockets of Object.values(agent.freeSockets))
    for (const socket of sockets ?? []) socket.destroy();
}

function targetOf(address: string, settings: SourceSettings): Target {
  const target = parseAddress(address);
  if (!target.ok) throw new ConnectionError('bad-address', target.error);
  const { baseUrl, socketPath, shown } = target.value;
  const { protocol, hostname, port, pathname } = new URL(baseUrl);
  const isTls = protocol === 'https:';
  const maxFreeSockets = settings.connectionsMax + (settings.awaitsRestart ? requestsMax : 0);
  const kept = { lookup, keepAlive: true, maxSockets: Infinity, maxFreeSockets };
  const agent = isTls
    ? new https.Agent({ ...kept, ...clientTls('migration', settings.tls) })
    : new http.Agent(kept);
  const options: http.RequestOptions = {
    host: hostname.replace(/^\[(.*)\]$/, '$1'),
    ...(port === '' ? {} : { port }),
    ...(socketPath === undefined ? {} : { socketPath }),
    agent,
  };
  const basePath = pathname.replace(/\/$/, '');
  return {
    address,
    options,
    request: isTls ? https.request : http.request,
    basePath,
    shown,
    agent,
    tls: settings.tls,
  };
}

export function codeOf(error: unknown): string {
  const { code, message } = error as { code?: unknown; message?: unknown };
  return typeof code === 'string' ? code : String(message);
}
