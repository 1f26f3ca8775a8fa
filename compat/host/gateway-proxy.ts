import { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import type { ProxiedReply, ProxiedRequest } from '../http/interceptor.ts';
import { acceptsGzip, gzipped } from '../http/response/reply-writer.ts';
import { bodyOf, type Call, type GatewayReply } from '../http/multiplex/client.ts';
import type { GatewayLink, Move } from '../light/gateway-link.ts';
import { agentsPath, gatewayWaitMs, ownReadHeader, type Readiness } from '../light/protocol.ts';
import {
  afterWriteHeader,
  failure,
  homeRegionHeader,
  nodeHeader,
  servedByHeader,
  type ApiRequest,
} from '../wire/http.ts';
import { headerOf, ownReply, withoutHeaders } from '../proxy/replies.ts';
import { isIdempotent, upstreamRequest, type UpstreamRequest } from '../proxy/upstream-request.ts';
import { anonymousSecret } from '../../src/state/acl/values.ts';
import { CachedAnswers, type CacheEntry } from './cached-answers.ts';
import type { GatewayClient } from './gateway-client.ts';
import { OwnWrites } from './own-writes.ts';
import { settingsHeader, settingsText, type HostSettings } from '../light/host-settings.ts';
import { connectionSilenceMsMax } from '../http/multiplex/silence.ts';
import { isRateRefusal } from '../http/request/request-limits.ts';
import { priorityOf } from '../wire/priority-requests.ts';
import { backoffMs } from '../../src/kernel/backoff.ts';
import { wholeBody } from '../proxy/bodies.ts';

export interface GatewayProxyOptions {
  readonly client: GatewayClient;
  readonly link: GatewayLink;
  readonly nodeName: string;
  readonly settings: HostSettings;
  /** `http_config.use_cache`. */
  readonly usesCache: boolean;
  /** `http_config.response_headers`, in place of the gateway's of the same names. */
  readonly responseHeaders: Readonly<Record<string, string>>;
}

/** The response to a request of the agent itself. */
export interface OwnAnswer {
  readonly status: number;
  readonly body: string;
  readonly header: (name: string) => string | undefined;
}

/** Consul's text, which clients look for. */
export const noServers = 'No known Consul servers';

/** For the agent's own requests, and for asking again after a rate limit: Consul's `rpc_hold_timeout`. */
const ownMsMax = 7000;
const rateLimitBackoff = { firstMs: 200, ceilingMs: 2000 };
const gatewayPollMs = 100;
/** After this time a `?cached` read gets the last response. */
const cachedMs = 1000;
/** A gateway that the agent has left gets this long to show that its responses are worth waiting for. */
const graceMs = 1000;
/** How long a write that is under way waits while no gateway responds. */
const outageMs = 30_000;
/** By these a gateway refuses commands that a foreign page sends to the agent. */
const ofBrowsers = ['origin', 'sec-fetch-site'];
const attemptsMax = 4;
/** A gateway that stops refuses new connections a moment before it refuses heartbeats. */
const refusedMsMax = 3000;
const ownBytesMax = 64 * 1024 * 1024;

/** A request that has no response after this time makes the agent send a heartbeat, so that it finds a sick gateway early. */
const slowMs = 400;

const lengthHeader: ReadonlySet<string> = new Set(['content-length']);

/** A request on its way, through all attempts to send it. */
class Journey {
  call: Call | undefined;
  isCancelled = false;
  gateway = '';
  /** A read or a renewal, which may be sent twice. */
  isIdempotent = false;
  /** `#lookForSlowRequests` has seen it before. */
  isOld = false;
  /** When it waits for a gateway: see `gatewayWaitMs`. */
  waits: 'never' | 'while-silent' | 'always' = 'never';
  /** Its client was served from the cache, which still needs the response. */
  isForCache = false;
  hasSucceeded = false;

  readonly cancel = (): void => {
    if (this.isForCache) return;
    this.isCancelled = true;
    this.call?.cancel();
  };
}

/** Forwards requests to the agent's gateway. Reads and renewals that are under way follow the agent when it moves. */
export class GatewayProxy {
  readonly #options: GatewayProxyOptions;
  readonly #cache = new CachedAnswers(() => performance.now());
  readonly #ownWrites = new OwnWrites();
  readonly #encodedNode: string;
  /** The requests that wait for the beginning of their response. */
  readonly #waiting = { short: new Set<Journey>(), blocking: new Set<Journey>() };
  #slowTimer: NodeJS.Timeout | undefined;

  constructor(options: GatewayProxyOptions) {
    this.#options = options;
    this.#encodedNode = encodeURIComponent(options.nodeName);
  }

  /** To be called when the link has changed its gateway. Reads and renewals start again. Writes end where they are, if they can. */
  moved({ from, to, fault }: Move): void {
    const left = [...this.#waiting.short, ...this.#waiting.blocking].filter(({ gateway }) => gateway !== to);
    const isSound = to !== undefined && fault === undefined;
    for (const journey of left.filter((each) => each.isIdempotent)) {
      const { call } = journey;
      const isShort = (): boolean => this.#waiting.short.has(journey);
      // A sound gateway responds sooner than the agent attaches to the next one.
      if (isSound && isShort()) setTimeout(() => isShort() && call?.cancel(), graceMs).unref();
      else call?.cancel();
    }
    if (from !== undefined)
      this.#options.client.leaveConnections(from, to === undefined ? outageMs : connectionSilenceMsMax);
    if (to === undefined || fault === undefined) return;
    const writes = left.filter((journey) => !journey.isIdempotent);
    for (const gateway of new Set(writes.map((write) => write.gateway))) {
      void this.#recovers(gateway, fault).then((recovers) => {
        const there = writes.filter((write) => write.gateway === gateway);
        // A gateway that still commits is only busy.
        if (recovers || there.some((write) => write.hasSucceeded)) return;
        for (const write of there) if (this.#waiting.short.has(write)) write.call?.cancel();
      });
    }
  }

  /** Whether a gateway is rid of its fault within `graceMs`. */
  async #recovers(gateway: string, fault: Move['fault']): Promise<boolean> {
    for (const dueMs = performance.now() + graceMs; performance.now() < dueMs;) {
      const leftMs = (): number => Math.max(1, dueMs - performance.now());
      const answer = await this.#options.client.readiness(gateway, leftMs());
      if (answer.kind === 'ready' ? fault === 'silent' || answer.commits !== false : answer.responds)
        return true;
      await delay(Math.min(graceMs / 4, leftMs()));
    }
    return false;
  }

  pass(request: ApiRequest): ProxiedRequest {
    const journey = new Journey();
    const cached = this.#options.usesCache ? this.#cache.entryOf(request) : undefined;
    const reply =
      cached?.isImpatient === true
        ? this.#freshOrLast(request, journey, cached)
        : this.#pass(request, journey, cached);
    return { kind: 'proxied', reply, cancel: journey.cancel };
  }

  /** Of the requests that are late for one entry of the cache, one goes on. Until it ends, no further one is sent. */
  async #freshOrLast(request: ApiRequest, journey: Journey, cached: CacheEntry): Promise<ProxiedReply> {
    const meanwhile = cached.isRefreshing() ? await cached.last() : undefined;
    if (meanwhile !== undefined) return this.#withHeaders(meanwhile);
    const fresh = this.#pass(request, journey, cached);
    const inTime = await Promise.race([fresh, delay(cachedMs, undefined, { ref: false })]);
    const last = inTime === undefined ? await cached.last() : undefined;
    if (last === undefined) return fresh;
    const ended = fresh.then(({ body }) => body instanceof Readable && body.destroy());
    if (cached.isRefreshing()) journey.cancel();
    else {
      journey.isForCache = true;
      cached.refreshUntil(ended);
    }
    return this.#withHeaders(last);
  }

  async #pass(request: ApiRequest, journey: Journey, cached: CacheEntry | undefined): Promise<ProxiedReply> {
    const { method, path, blocksMs, ...given } = upstreamRequest(request, Infinity);
    const headers = this.#withOwnHeaders(given.headers, request.token);
    for (const name of ofBrowsers) {
      const value = request.header(name);
      if (value !== undefined) headers[name] = value;
    }
    const priority = priorityOf(method, path);
    const isPatient = blocksMs !== undefined || priority === 'renewal' || priority === 'monitor';
    if (cached?.isKept !== true) journey.waits = isPatient ? 'always' : 'while-silent';
    try {
      let { body } = given;
      if (body !== undefined && !(body instanceof Uint8Array)) {
        const length = request.header('content-length');
        // The gateway can then refuse a body that is too large before it has come.
        if (length !== undefined) headers['content-length'] = length;
        if (Number(length) <= repeatableBytesMax) body = await wholeBody(body, Infinity);
      }
      let reply = await this.#despiteRateLimit({ method, path, headers, body, blocksMs }, journey);
      if (typeof reply === 'string')
        return this.#withHeaders((await cached?.last()) ?? ownReply(failure(500, reply)));
      if (reply.isRebuilt && acceptsGzip({ headers })) reply = await compressed(reply);
      if (request.isInProcess === true)
        reply = { ...reply, headers: [...reply.headers, servedByHeader, journey.gateway] };
      return this.#withHeaders(cached === undefined ? reply : await cached.keep(reply));
    } catch (error) {
      // The body of the request or of the response has broken off.
      return ownReply(failure(500, `rpc error making call: ${(error as Error).message}`));
    }
  }

  /** A GET for the agent itself. Undefined: no gateway has responded. */
  async get(path: string, token: string, options: OwnOptions = {}): Promise<OwnAnswer | undefined> {
    const { clientIp, signal = AbortSignal.timeout(ownMsMax) } = options;
    const headers = this.#withOwnHeaders(
      { [ownReadHeader]: '1', ...(clientIp !== undefined && { 'x-forwarded-for': clientIp }) },
      token,
    );
    const blocksMs = /[?&]index=[1-9]/.test(path) ? Infinity : undefined;
    const journey = new Journey();
    if (signal.aborted) return undefined;
    signal.addEventListener('abort', journey.cancel);
    try {
      const reply = await this.#despiteRateLimit(
        { method: 'GET', path, headers, body: undefined, blocksMs },
        journey,
      );
      if (typeof reply === 'string') return undefined;
      const body = await bodyOf(reply, ownBytesMax).catch(() => undefined);
      return (
        body && {
          status: reply.status,
          body: body.toString(),
          header: (name) => headerOf(reply.headers, name),
        }
      );
    } finally {
      signal.removeEventListener('abort', journey.cancel);
    }
  }

  /** Empty: there are none, or the gateway does not tell. */
  async rollbacks(): Promise<NonNullable<Readiness['rollbacks']>> {
    const answer = await this.get(`${agentsPath}ready`, '');
    return answer?.status === 200 ? ((JSON.parse(answer.body) as Readiness).rollbacks ?? []) : [];
  }

  /** Without a token of its own a request would get the gateway's default token. */
  #withOwnHeaders(given: Readonly<Record<string, string>>, token: string): Record<string, string> {
    const sent = token || anonymousSecret;
    return {
      ...given,
      // A token in the query may have any characters, and goes first there too.
      'x-consul-token': /^[\t\x20-\x7e\x80-\xff]+$/.test(sent) ? sent : anonymousSecret,
      [nodeHeader]: this.#encodedNode,
    };
  }

  #withHeaders(reply: ProxiedReply): ProxiedReply {
    const own = Object.entries(this.#options.responseHeaders);
    if (own.length === 0) return reply;
    const names = new Set(own.map(([name]) => name.toLowerCase()));
    return { ...reply, headers: [...withoutHeaders(reply.headers, names), ...own.flat()] };
  }

  /** Waits and asks again while the servers refuse a request for their rate limit, as Consul's agent does. */
  async #despiteRateLimit(request: OutgoingRequest, journey: Journey): Promise<GatewayReply | string> {
    let dueMs: number | undefined;
    for (let attempt = 0; ; attempt++) {
      const reply = await this.#send(request, journey);
      if (typeof reply === 'string' || (reply.status !== 429 && reply.status !== 503)) return reply;
      const body = await bodyOf(reply, ownBytesMax).catch(() => undefined);
      if (body === undefined) return 'rpc error making call: the response broke off';
      dueMs ??= performance.now() + ownMsMax;
      if (!isRateRefusal(body.toString()) || !hasWholeBody(request) || performance.now() >= dueMs)
        return { ...reply, body };
      await delay(backoffMs(attempt, rateLimitBackoff, Math.random()));
    }
  }

  /** Whether a request goes on waiting for a gateway. */
  #waitsForGateway({ waits, isCancelled }: Journey): boolean {
    const { isAttached, isStopping, servedMs, hasSilentGateway } = this.#options.link;
    const mayWait = waits === 'always' || (waits === 'while-silent' && hasSilentGateway);
    return (
      mayWait && !isCancelled && !isAttached && !isStopping && performance.now() - servedMs < gatewayWaitMs
    );
  }

  /** Returns the text of the error if there is no response. A write is sent again only if no gateway can have seen it. */
  async #send(request: OutgoingRequest, journey: Journey): Promise<GatewayReply | string> {
    const { client, link } = this.#options;
    const waiting = this.#waiting[request.blocksMs === undefined ? 'short' : 'blocking'];
    journey.isIdempotent = isIdempotent(request);
    // A DNS answer needs no attachment, which takes longer over a far link than a resolver waits.
    const isUrgent = ownReadHeader in request.headers && request.blocksMs === undefined;
    let refusedUntilMs: number | undefined;
    for (let failures = 0; ;) {
      const mayGo = link.isAttached || (isUrgent && failures === 0 && link.gateway !== undefined);
      const gateway = mayGo ? link.gateway : await link.chosen();
      if (gateway === undefined && this.#waitsForGateway(journey)) {
        await delay(gatewayPollMs);
        continue;
      }
      if (gateway === undefined || journey.isCancelled) return noServers;
      request.headers[settingsHeader] = settingsText(this.#options.settings, link.attachment ?? '');
      journey.gateway = gateway;
      const home = link.distantHome;
      if (home !== undefined) request.headers[homeRegionHeader] = encodeURIComponent(home);
      // A DNS answer must not wait.
      if (!(ownReadHeader in request.headers) && this.#ownWrites.mayBeMissingAt(gateway, performance.now()))
        request.headers[afterWriteHeader] = '1';
      const call = (journey.call = client.forward(gateway, request));
      waiting.add(journey);
      this.#slowTimer ??= setTimeout(this.#lookForSlowRequests, slowMs).unref();
      const sent = await call.sent;
      waiting.delete(journey);
      journey.hasSucceeded = sent.kind === 'response' && sent.reply.status === 200;
      if (sent.kind === 'response' && !journey.isIdempotent)
        this.#ownWrites.acknowledged(gateway, performance.now());
      // The node is being removed, and programs such as consul-template exit if their own node is missing.
      if (
        link.isStopping &&
        journey.isIdempotent &&
        request.path.split('?')[0]?.endsWith(`/${this.#encodedNode}`)
      )
        journey.cancel();
      else if (sent.kind === 'response') return sent.reply;
      if (sent.kind === 'response' || journey.isCancelled) return noServers;
      // A blocking query may follow any number of moves.
      if (link.gateway === gateway && this.#waitsForGateway(journey)) await delay(slowMs);
      else if (link.gateway === gateway) failures += 1;
      // The heartbeat finds out whether the gateway is gone, and then has another one chosen.
      if (link.gateway === gateway && link.isAttached) await link.beat();
      const isRepeatable = sent.unsent || hasWholeBody(request);
      if (!journey.isIdempotent && !sent.unsent)
        return `rpc error making call: ${gateway}: ${sent.why}; the write may have been applied`;
      const isRefused =
        sent.unsent && performance.now() < (refusedUntilMs ??= performance.now() + refusedMsMax);
      if (isRefused && failures >= attemptsMax) await delay(gatewayPollMs);
      else if (!isRepeatable || failures >= attemptsMax)
        return sent.unsent ? noServers : `rpc error making call: ${gateway}: ${sent.why}`;
    }
  }

  readonly #lookForSlowRequests = (): void => {
    const { link } = this.#options;
    const waiting = [...this.#waiting.short];
    if (waiting.some(({ isOld }) => isOld) && link.isAttached) void link.beat();
    for (const journey of waiting) journey.isOld = true;
    this.#slowTimer = waiting.length === 0 ? undefined : this.#slowTimer?.refresh();
  };
}

type OutgoingRequest = UpstreamRequest & { readonly headers: Record<string, string> };

function hasWholeBody({ body }: UpstreamRequest): boolean {
  return body === undefined || body instanceof Uint8Array;
}

interface OwnOptions {
  /** For whom it is asked: prepared queries may sort by it. */
  readonly clientIp?: string | undefined;
  /** Default: a time limit of some seconds. */
  readonly signal?: AbortSignal;
}

/** A body up to Consul's limit for values is read first, so that it can go to another gateway if the first is gone. */
const repeatableBytesMax = 512 * 1024;

/** The response as the gateway would have sent it to a client that accepts gzip. */
async function compressed(reply: GatewayReply): Promise<GatewayReply> {
  const body = reply.body instanceof Uint8Array ? await gzipped(reply.body) : undefined;
  if (body === undefined) return reply;
  const others = withoutHeaders(reply.headers, lengthHeader);
  return {
    ...reply,
    headers: [...others, 'Content-Encoding', 'gzip', 'Content-Length', String(body.length)],
    body,
  };
}
