import http from 'node:http';
import https from 'node:https';
import { isIP, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { createSecureContext } from 'node:tls';
import { Readable } from 'node:stream';
import type { AgentConfig } from '../config/agent-config.ts';
import { anyServerName } from '../config/resolve-light.ts';
import { proofHeader, proofText, type HostProof } from '../light/host-proof.ts';
import { clientTls } from '../connections/client-tls.ts';
import { readTlsFiles } from '../connections/tls-files.ts';
import type { Ready, Trouble } from '../light/gateway-choice.ts';
import type { GatewayCalls } from '../light/gateway-link.ts';
import {
  agentsPath,
  answerMsMax,
  type Answer,
  type LeaveRequest,
  type Readiness,
} from '../light/protocol.ts';
import {
  bodyOf,
  MultiplexClient,
  type Call,
  type Sent,
  type WholeRequest,
} from '../http/multiplex/client.ts';
import { connectTarget, requestBytesMax, type ConnectionKind } from '../http/multiplex/frames.ts';
import { ReceivedVersions } from '../http/multiplex/versions.ts';
import { passedHeaders } from '../proxy/replies.ts';
import { framedHeaders, type UpstreamRequest } from '../proxy/upstream-request.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { addressesOf, lookup } from '../../src/io/host/lookup.ts';
import { upgradeAdvice } from '../../src/swim/member.ts';
import { priorityOf } from '../wire/priority-requests.ts';

/** 256 events and the blocked entries of a host are far less. */
const answerBytesMax = 4 * 1024 * 1024;

const patienceTicks = 10;

/** A connection that is silent for this long is probed by TCP. */
const keepAliveMs = 15_000;

/**
 * Connections to gateways. The protocol has one of its own, so that clients' requests never delay a heartbeat. Those requests
 * share three multiplexed connections: for blocking queries, for priority requests, and for the rest. Long uploads, and all requests
 * through a proxy, take ordinary connections.
 */
export class GatewayClient implements GatewayCalls {
  #pools = newPools({});
  readonly #versions = new ReceivedVersions();
  /** The gateways that have responded, with the connections to them. */
  readonly #multiplexed = new Map<string, Partial<Record<ConnectionKind | 'priority', MultiplexClient>>>();
  /** What carries clients' requests now, with the gateway at its other end. */
  readonly #carriers = new Map<Socket | http.ClientRequest, string>();

  readonly #proof: (() => HostProof) | undefined;
  #lacksCertificate = false;

  /** `proof`: what a host without a certificate sends instead. @throws StartupError if the certificates cannot be read */
  constructor(tls: AgentConfig['gatewayTls'], names: readonly string[] = [], proof?: () => HostProof) {
    this.#proof = proof;
    this.renewTls(tls, names);
  }

  /**
   * Reads the certificates again, for new connections. Learned gateways have only an IP address, so without a configured server
   * name their certificate may have one of `names` instead. @throws StartupError
   */
  renewTls(tls: AgentConfig['gatewayTls'], names: readonly string[]): void {
    if (tls === undefined) return;
    const files = readTlsFiles(tls, 'grapevine.gateways');
    const options =
      tls.serverName === anyServerName
        ? { ...clientTls('gateway', files), checkServerIdentity: () => undefined }
        : clientTls('gateway', { ...files, servername: tls.serverName, otherNames: names });
    this.#lacksCertificate = files.cert === undefined;
    const outdated = this.#agents;
    // The machine's authorities may change at any time, so a context with them is not kept.
    this.#pools = newPools({ ...options, ...(files.ca && { secureContext: createSecureContext(options) }) });
    for (const agent of outdated) {
      agent.maxFreeSockets = 0;
      for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
    }
  }

  get #agents(): readonly http.Agent[] {
    return Object.values(this.#pools).flatMap((pool) => Object.values(pool));
  }

  close(): void {
    for (const carrier of this.#carriers.keys()) carrier.destroy();
    for (const agent of this.#agents) agent.destroy();
  }

  /** Sends a request for a client. */
  forward(gateway: string, request: UpstreamRequest): Call {
    const connections = this.#multiplexed.get(gateway);
    if (connections === undefined || !fitsFrame(request)) return this.#send(gateway, request, 'clients');
    const connectionKind = request.blocksMs === undefined ? 'short' : 'blocking';
    // On a slow link, a renewal would wait behind the megabytes of other responses.
    const use =
      connectionKind === 'short' && priorityOf(request.method, request.path) !== undefined
        ? 'priority'
        : connectionKind;
    const existing = connections[use];
    return (
      existing?.isUsable === true ? existing : (connections[use] = this.#connect(gateway, connectionKind))
    ).send(request);
  }

  /** Blocking queries can wait for their connection. */
  async prepare(gateway: string, present: string, msMax: number): Promise<void> {
    const [connections, used] = [this.#multiplexed.get(gateway), this.#multiplexed.get(present)];
    const opening = (['short', 'priority'] as const).flatMap((use) => {
      if (connections === undefined || used?.[use] === undefined || connections[use]?.isUsable === true)
        return [];
      return (connections[use] = this.#connect(gateway, 'short')).settled;
    });
    const path = `${agentsPath}ready`;
    const ready = { method: 'GET', path, headers: {}, body: undefined, blocksMs: undefined } as const;
    await Promise.all([...opening, this.ask(gateway, ready, msMax, 'protocol')]);
  }

  /** Closes the connections to a gateway when their requests have ended, or when it stays silent for `silentMs`. */
  leaveConnections(gateway: string, silentMs: number): void {
    for (const connection of Object.values(this.#multiplexed.get(gateway) ?? {})) connection.retire();
    for (const [carrier, to] of this.#carriers)
      if (to === gateway) carrier.setTimeout(silentMs, () => carrier.destroy());
  }

  #connect(gateway: string, connectionKind: ConnectionKind): MultiplexClient {
    const connection = new MultiplexClient(this.#versions);
    const request = this.#request(gateway, 'once', {
      method: 'CONNECT',
      path: connectTarget(connectionKind),
      // Node would take the target for the host, and look for that name in the gateway's certificate.
      headers: { host: new URL(gateway).host },
    });
    const late = setTimeout(() => request.destroy(new Error('no response in time')), answerMsMax).unref();
    request.on('error', (error: NodeJS.ErrnoException) =>
      connection.failed(error.message || String(error.code)),
    );
    request.on('connect', ({ statusCode }, socket, early) => {
      clearTimeout(late);
      if (statusCode === 200) {
        this.#carry(socket.setNoDelay(true).setKeepAlive(true, keepAliveMs), gateway);
        socket.unshift(early);
        return connection.connected(socket);
      }
      // A proxy stands before the gateway. The requests are repeated on ordinary connections.
      if (statusCode !== 429) this.#multiplexed.delete(gateway);
      socket.destroy();
      return connection.failed(`the connection was refused with status ${statusCode}`);
    });
    request.end();
    return connection;
  }

  #carry(carrier: Socket | http.ClientRequest, gateway: string): void {
    this.#carriers.set(carrier, gateway);
    carrier.once('close', () => this.#carriers.delete(carrier));
  }

  #request(gateway: string, use: Use, options: http.RequestOptions): http.ClientRequest {
    if (!isTls(gateway)) return http.request(gateway, { ...options, agent: this.#pools[use].http });
    const request = https.request(gateway, { ...options, agent: this.#pools[use].https });
    if (this.#lacksCertificate && this.#proof) request.setHeader(proofHeader, proofText(this.#proof()));
    return request;
  }

  /** Sends a request on an ordinary connection. */
  #send(gateway: string, request: UpstreamRequest, use: Use): Call {
    const { method, path, body } = request;
    const outgoing = this.#request(gateway, use, { method, path, headers: framedHeaders(request) });
    if (use === 'clients') this.#carry(outgoing, gateway);
    let [isConnected, isCancelled] = [false, false];
    // No error is given: Node throws one that reaches a connection which is back in its pool.
    const cancel = (): void => {
      isCancelled = true;
      outgoing.destroy();
    };
    const isWhole = body === undefined || body instanceof Uint8Array;
    // A stream is read only now, so that an unsent request can go to another gateway.
    const connected = (): void => {
      isConnected = true;
      if (!isWhole) Readable.from(body).on('error', cancel).pipe(outgoing);
    };
    const sent = new Promise<Sent>((resolve) => {
      outgoing.once('socket', (socket) => {
        // Node does not call a connection reused if the request has waited for it in the pool.
        if (outgoing.reusedSocket || socket.bytesRead > 0) connected();
        else socket.once(isTls(gateway) ? 'secureConnect' : 'connect', connected);
      });
      outgoing.once('response', (stream) => {
        const reply = { status: stream.statusCode ?? 500, headers: passedHeaders(stream.rawHeaders) };
        resolve({ kind: 'response', reply: { ...reply, body: stream } });
      });
      outgoing.on('error', ({ code, message }: NodeJS.ErrnoException) => {
        const why = isCancelled ? 'no response in time' : message || String(code);
        resolve({ kind: 'failed', unsent: !isConnected, why });
      });
    });
    if (isWhole) outgoing.end(body);
    return { sent, cancel };
  }

  /** On a new connection: a gateway then keeps none for the hosts of other gateways. */
  async readiness(gateway: string, msMax = answerMsMax): Promise<Ready | Trouble> {
    const answer = await this.#call(gateway, 'ready', undefined, msMax);
    if (answer.kind === 'trouble') return answer;
    const readiness = answer.value as Readiness | null;
    // Every gateway from release 0.9 on sends this field.
    if (readiness?.commits === undefined) return { kind: 'trouble', problem: tooOld, responds: true };
    if (!this.#multiplexed.has(gateway)) this.#multiplexed.set(gateway, {});
    return { ...readiness, kind: 'ready' };
  }

  readonly attach: GatewayCalls['attach'] = (gateway, request, msMax) =>
    this.#ask(gateway, 'attach', request, msMax);

  readonly heartbeat: GatewayCalls['heartbeat'] = (gateway, request, msMax) =>
    this.#ask(gateway, 'heartbeat', request, msMax);

  async leave(gateway: string, request: LeaveRequest): Promise<boolean> {
    const answer = await this.#call(gateway, 'leave', request, answerMsMax);
    return answer.kind === 'json' && answer.value === true;
  }

  async #ask(gateway: string, name: string, request: object, msMax: number): Promise<Answer | Trouble> {
    const answer = await this.#call(gateway, name, request, msMax);
    if (answer.kind === 'trouble') return answer;
    return typeof (answer.value as Answer | null)?.kind === 'string' ? (answer.value as Answer) : notAGateway;
  }

  async #call(
    gateway: string,
    name: string,
    request: object | undefined,
    msMax: number,
  ): Promise<{ readonly kind: 'json'; readonly value: unknown } | Trouble> {
    const body = request && Buffer.from(JSON.stringify(request));
    const upstream = {
      method: body ? 'PUT' : 'GET',
      path: agentsPath + name,
      headers: {},
      body,
      blocksMs: undefined,
    } as const;
    const answer = await this.ask(gateway, upstream, msMax, body ? 'protocol' : 'once');
    if (!answer.ok) return { kind: 'trouble', problem: answer.error, responds: false };
    for (const connection of Object.values(this.#multiplexed.get(gateway) ?? {})) connection.heardElsewhere();
    const { status, text } = answer.value;
    if (status !== 200) {
      const problem = status === 404 ? tooOld : `${text.slice(0, 300)} (${status})`;
      return { kind: 'trouble', problem, responds: true };
    }
    try {
      return { kind: 'json', value: JSON.parse(text) };
    } catch {
      return notAGateway;
    }
  }

  /** A request of the agent itself, with a short response. */
  async ask(
    gateway: string,
    request: UpstreamRequest,
    msMax: number,
    use: 'protocol' | 'once',
  ): Promise<Result<{ readonly status: number; readonly text: string }, string>> {
    const call = this.#send(gateway, request, use);
    // The time is counted in ticks, so that a stall of this process is no silence of the gateway: a TLS handshake needs several
    // rounds of the event loop. Timers also run before a response that has arrived is read.
    let last: NodeJS.Immediate | undefined;
    let ticksLeft = patienceTicks;
    const timer = setInterval(() => {
      if (--ticksLeft === 0) last = setImmediate(call.cancel);
    }, msMax / patienceTicks);
    try {
      const sent = await call.sent;
      if (sent.kind === 'failed') return err(sent.why);
      return ok({ status: sent.reply.status, text: (await bodyOf(sent.reply, answerBytesMax)).toString() });
    } catch {
      return err('the response broke off');
    } finally {
      clearInterval(timer);
      clearImmediate(last);
    }
  }
}

/** The DNS names among the seeds. */
export function seedNames(seeds: readonly string[]): readonly string[] {
  return seeds
    .map((seed) => new URL(seed).hostname)
    .filter((name) => isIP(name) === 0 && !name.startsWith('['));
}

/** The resolver may be this agent itself, which may have no gateway yet. */
const lookupMsMax = 1000;

/** See `GatewayListOptions.resolve`. */
export async function resolveSeed(seed: string): Promise<readonly string[]> {
  const [name] = seedNames([seed]);
  if (name === undefined) return [];
  const found = addressesOf(name).catch(() => []);
  const addresses = await Promise.race([found, delay(lookupMsMax, [], { ref: false })]);
  return addresses.map((address) =>
    seed.replace(`//${name}`, `//${isIP(address) === 6 ? `[${address}]` : address}`),
  );
}

const isTls = (gateway: string): boolean => gateway.startsWith('https:');

function fitsFrame(request: UpstreamRequest): request is WholeRequest {
  const { path, headers, body } = request;
  if (body !== undefined && !(body instanceof Uint8Array)) return false;
  let bytes = path.length + (body?.length ?? 0);
  for (const name in headers) bytes += (headers[name] as string).length;
  return bytes <= requestBytesMax;
}

const tooOld = `it is no gateway, or one that is too old: ${upgradeAdvice}`;

const notAGateway: Trouble = {
  kind: 'trouble',
  problem: 'the response is not that of a gateway',
  responds: false,
};

type Use = 'clients' | 'protocol' | 'once';

/** The settings of TLS belong to the pools, because Node reuses no connection of a request that has its own `checkServerIdentity`. */
function newPools(tls: https.AgentOptions): Readonly<Record<Use, Record<'http' | 'https', http.Agent>>> {
  const pool = (options: http.AgentOptions) => ({
    http: new http.Agent({ ...options, lookup }),
    // A resumed session would skip the check of the certificate.
    https: new https.Agent({ ...options, ...tls, lookup, maxCachedSessions: 0 }),
  });
  // `keepAlive` also turns on TCP's probes. `timeout` closes free connections only: a blocking query may be silent for longer.
  const kept = { keepAlive: true, timeout: 30_000 };
  return {
    clients: pool({ ...kept, maxFreeSockets: 128 }),
    protocol: pool({ ...kept, maxSockets: 1, keepAliveMsecs: keepAliveMs }),
    once: pool({}),
  };
}
