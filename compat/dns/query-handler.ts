import type { ClientCounts } from '../incident/clients/client-counts.ts';
import { countResponses } from '../incident/clients/count-request.ts';
import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import { isUnrestricted, type Caller } from '../acl/access-control.ts';
import type { RegionDistance } from '../fleet/region-distances.ts';
import type { Freshness } from '../fleet/fleet-port.ts';
import type { DnsConfig } from '../config/agent-config.ts';
import {
  dnsCatalog,
  visibleCatalog,
  endpointOf,
  isUsable,
  type DnsCatalog,
  type Endpoint,
} from './dns-catalog.ts';
import type { DnsCounters } from './counters.ts';
import { answersUseful, followedUseful, renderFitting, type Transport } from './fit-reply.ts';
import { readQuery, renderReply, subnetAddress, type Query, type Reply } from './dns-message.ts';
import { Recursor } from './recursor.ts';
import { ResponseCode, type DnsRecord } from './records.ts';
import { RemoteCatalogs, QuestionReads, type AskRemote } from './remote-catalog.ts';
import { executeRemote, resultOf } from './query-results.ts';
import { resolve, type QueryResult, type Resolution } from './resolver.ts';
import type { Executed } from '../prepared-query/execution.ts';
import { TopicMemo } from '../watch/topic-memo.ts';
import type { CopiedService } from '../prepared-query/instances.ts';
import { timeClassOf, type ResponseSink } from '../wire/response-counts.ts';
import { askerOfQuestion, observedCatalog, outcomeOfPacket } from './count-answer.ts';

export interface QueryHandlerOptions {
  readonly config: DnsConfig;
  readonly datacenter: string;
  readonly translateWanAddrs: boolean;
  readonly view: ReadView;
  readonly scheduler: Scheduler;
  /** How up to date this replica is. */
  readonly freshness: () => Freshness;
  /** See `UnfinishedWrites.untilChanged`. If omitted: there is no replica. */
  readonly untilWhole?: () => Promise<void> | undefined;
  readonly distanceOf?: RegionDistance;
  /** From 0 up to 1, exclusive. */
  readonly random: () => number;
  /** The wall clock, for serials of zones, and the monotonic one, for durations. */
  readonly wallMs: () => number;
  readonly monoMs: () => number;
  readonly counters: DnsCounters;
  /** Learns how long each answer took. */
  readonly onAnswered?: (question: Query['question'], ms: number) => void;
  readonly counts?: ClientCounts;
  /** As `Interceptor.responses`. */
  readonly responses?: () => ResponseSink | undefined;
  readonly onDefect: (error: unknown) => void;
  /** Executes a prepared query with the permissions of `caller`. `clientIp`: for queries that sort by it. */
  readonly execute: (query: string, caller: Caller, clientIp: string) => Executed | Promise<Executed>;
  /** Whose permissions answers have: what `acl.tokens.dns` may not read is not there. */
  readonly caller: () => Caller | Promise<Caller>;
  /**
   * Returns the function that queries a remote catalog: that of another datacenter, or Consul's during a
   * migration. Undefined if the catalog is this gateway's or unknown.
   */
  readonly remote?: (datacenter: string) => AskRemote | undefined;
  /** The local copy of a service in another datacenter, as the token of DNS sees it. */
  readonly copyOf?: (datacenter: string, service: string) => CopiedService | undefined;
  /** Set at a light agent, whose `remote` is a gateway: whether that knows a datacenter. */
  readonly gatewayKnows?: (datacenter: string) => boolean | Promise<boolean>;
  /** As `ResolverContext.isListed`. If omitted: all datacenters that `remote` can ask. */
  readonly isListed?: (datacenter: string) => boolean | Promise<boolean>;
}

/** Highest number of decoded catalog rows kept in memory. The value is an estimate. */
const memoRowsMax = 100_000;
/** Highest number of questions forwarded to recursors at the same time. The value is an estimate. */
const recursionsMax = 1024;
/** Highest number of external names resolved for one answer. The value is an estimate. */
const outsideMax = 32;
/** Highest number of rounds of remote look-ups for one answer. The result of one may need another. */
const remoteRoundsMax = 4;

type Outside = ReadonlyMap<string, readonly DnsRecord[]>;

/** A question while it is answered. */
interface Asked {
  readonly caller: Caller;
  readonly query: Query;
  readonly transport: Transport;
  /** The address of the client or, if the query names one, of the network that it asks for. */
  readonly clientIp: string;
  readonly reading: QuestionReads;
}

/** Turns the packet of a question into the packet of its answer, for UDP and TCP. */
export class QueryHandler {
  readonly #options: QueryHandlerOptions;
  readonly #memo: TopicMemo;
  readonly #recursor: Recursor;
  readonly #remote: RemoteCatalogs;
  #config: DnsConfig;

  constructor(options: QueryHandlerOptions) {
    this.#options = options;
    this.#config = options.config;
    this.#memo = new TopicMemo(options.view, memoRowsMax, options.scheduler);
    this.#remote = new RemoteCatalogs(options.monoMs);
    this.#recursor = new Recursor({
      config: () => this.#config,
      random: options.random,
      counters: options.counters,
      inFlightMax: recursionsMax,
    });
  }

  /** Number of forwarded questions that wait for an answer. */
  get inFlight(): number {
    return this.#recursor.inFlight;
  }

  reconfigure(config: DnsConfig): void {
    this.#config = config;
  }

  /** Drops cached values that depend on these topics. Call it after each commit. */
  touch(topics: Iterable<string>): void {
    this.#memo.touch(topics);
  }

  close(): void {
    this.#recursor.close();
  }

  /**
   * The packet to send back, if any. A promise only if recursors or remote catalogs must be asked, or much of the catalog read.
   * Never throws or rejects.
   */
  answer(
    packet: Buffer,
    transport: Transport,
    remoteAddress: string,
  ): Buffer | undefined | Promise<Buffer | undefined> {
    const { counters } = this.#options;
    if (transport === 'udp') counters.queriesUdp += 1;
    else counters.queriesTcp += 1;
    const sink = this.#options.responses?.();
    const received = readQuery(packet);
    if (received.kind !== 'query') {
      counters.malformed += 1;
      if (received.kind === 'rejected')
        sink?.add({ kind: 'dns', outcome: 'REFUSED', by: 'gateway', fromMs: 0, count: 1 });
      return received.kind === 'rejected' ? received.reply : undefined;
    }
    const { query } = received;
    const { onAnswered, monoMs, counts } = this.#options;
    const isTimed = onAnswered !== undefined || sink !== undefined;
    const startMs = isTimed ? monoMs() : 0;
    const answered = this.#answerSafely(query, transport, remoteAddress);
    const tell = (reply: Buffer): void => {
      const ms = isTimed ? monoMs() - startMs : 0;
      onAnswered?.(query.question, ms);
      const outcome = outcomeOfPacket(reply);
      // Only NXDOMAIN may turn out to be a refusal.
      if (sink !== undefined || (counts !== undefined && outcome === 'NXDOMAIN'))
        this.#count(sink, query, reply, ms, remoteAddress).catch(this.#options.onDefect);
      else if (counts !== undefined)
        countResponses(counts, { kind: 'dns', outcome, count: 1 }, remoteAddress);
    };
    if (answered instanceof Promise) void answered.then(tell);
    else tell(answered);
    return answered;
  }

  async #count(
    sink: ResponseSink | undefined,
    query: Query,
    reply: Buffer,
    ms: number,
    host: string,
  ): Promise<void> {
    const sent = outcomeOfPacket(reply);
    const caller = await this.#options.caller();
    const outcome = sent === 'NXDOMAIN' && this.#isHidden(query, caller) ? 'hidden' : sent;
    const { domain, altDomain } = this.#config;
    const { counts } = this.#options;
    if (counts !== undefined) countResponses(counts, { kind: 'dns', outcome, count: 1 }, host);
    sink?.add(
      { kind: 'dns', outcome, by: 'gateway', fromMs: timeClassOf(ms), count: 1 },
      { ...askerOfQuestion(query.question.name, host, altDomain ? [domain, altDomain] : [domain]), caller },
    );
  }

  /** Whether this gateway's copy has a name, and the caller may not read it. */
  #isHidden({ question }: Query, caller: Caller): boolean {
    if (isUnrestricted(caller)) return false;
    const { datacenter, translateWanAddrs, random, view } = this.#options;
    const resolves = (catalog: DnsCatalog): boolean => {
      const found = resolve(question, {
        config: this.#config,
        datacenter,
        translateWanAddrs,
        catalogOf: (askedDatacenter) => (askedDatacenter === datacenter ? catalog : undefined),
        isListed: () => false,
        executed: () => ({ kind: 'unknown' }),
        random,
        nowMs: 0,
        answersMax: 1,
        followedMax: 1,
        outside: new Map(),
      });
      return found.kind === 'answer' && found.answers.length > 0;
    };
    const all = dnsCatalog(view, this.#memo, new QuestionReads(this.#remote));
    return resolves(all) && !resolves(visibleCatalog(all, caller));
  }

  #answerSafely(query: Query, transport: Transport, remoteAddress: string): Buffer | Promise<Buffer> {
    try {
      const subnet = query.edns && subnetAddress(query.edns);
      const clientIp = subnet ?? remoteAddress.replace(/^::ffff:/, '');
      const answered = this.#answerQuery(query, transport, clientIp);
      return answered instanceof Promise
        ? answered.catch((error: unknown) => this.#defect(query, error))
        : answered;
    } catch (error) {
      return this.#defect(query, error);
    }
  }

  #answerQuery(query: Query, transport: Transport, clientIp: string): Buffer | Promise<Buffer> {
    const caller = this.#options.caller();
    return caller instanceof Promise
      ? caller.then((known) => this.#answerFor({ caller: known, query, transport, clientIp }))
      : this.#answerFor({ caller, query, transport, clientIp });
  }

  #answerFor(question: Omit<Asked, 'reading'>): Buffer | Promise<Buffer> {
    const { query, transport } = question;
    const reading = new QuestionReads(this.#remote);
    const asked = { ...question, reading };
    const resolution = this.#resolve(asked, undefined);
    const unfinished = resolution.kind === 'recurse' ? undefined : this.#options.untilWhole?.();
    if (unfinished !== undefined) return unfinished.then(() => this.#answerFor(question));
    if (resolution.kind !== 'names-wanted' && !reading.wants) {
      return this.#render(query, resolution, transport);
    }
    return this.#answerLater(asked, resolution);
  }

  /** As `#answerQuery`, when recursors or remote catalogs must be asked first. */
  async #answerLater(asked: Asked, first: Resolution): Promise<Buffer> {
    const { query, transport, reading } = asked;
    let resolution = first;
    let outside: Outside | undefined;
    for (let round = 0; reading.wants && round < remoteRoundsMax; round += 1) {
      await reading.fetchWanted();
      resolution = this.#resolve(asked, outside);
    }
    if (resolution.kind === 'names-wanted' && !reading.wants) {
      outside = await this.#lookUp(resolution.names);
      resolution = this.#resolve(asked, outside);
    }
    // As in Consul, an instance whose address is a name in an unreachable datacenter does not fail its service.
    const hasAnswers = resolution.kind === 'answer' && resolution.answers.length > 0;
    if (reading.wants || (reading.failed && !hasAnswers)) {
      return this.#render(query, { kind: 'answer', ...failed(ResponseCode.servFail) }, transport);
    }
    return this.#render(query, resolution, transport);
  }

  #resolve(asked: Asked, outside: Outside | undefined): Resolution {
    const { caller, query, transport, reading } = asked;
    const { datacenter, translateWanAddrs, random, wallMs, remote, gatewayKnows, isListed, view } =
      this.#options;
    // The first read is for the question itself. Later ones follow the addresses of instances, also into other datacenters.
    let isRemote: boolean | undefined;
    const resolution = resolve(query.question, {
      config: this.#config,
      datacenter,
      translateWanAddrs,
      catalogOf: (askedDatacenter) => {
        const sink = askedDatacenter === datacenter ? this.#options.responses?.() : undefined;
        const ask = remote?.(askedDatacenter);
        isRemote ??= ask !== undefined;
        if (ask === undefined)
          return askedDatacenter === datacenter
            ? {
                ...observedCatalog(visibleCatalog(dnsCatalog(view, this.#memo, reading), caller), sink),
                distances: () => this.#options.distanceOf,
              }
            : undefined;
        if (gatewayKnows !== undefined) {
          if (askedDatacenter === datacenter) return reading.gatewayCatalog(askedDatacenter, ask);
          if (reading.result(`datacenter ${askedDatacenter}`, () => gatewayKnows(askedDatacenter)) !== true)
            return undefined;
        }
        const there = observedCatalog(reading.catalog(askedDatacenter, ask), sink);
        return {
          ...there,
          instances: (service, onlyPassing) =>
            this.#copied(asked, askedDatacenter, service, onlyPassing) ??
            there.instances(service, onlyPassing),
        };
      },
      isListed: (askedDatacenter) =>
        reading.result(`listed ${askedDatacenter}`, () => isListed?.(askedDatacenter) ?? true) === true,
      executed: (name, askedDatacenter) => {
        const ask = remote?.(askedDatacenter);
        isRemote ??= ask !== undefined;
        return this.#executed(asked, name, askedDatacenter, ask);
      },
      random,
      nowMs: wallMs(),
      answersMax: answersUseful(query, transport, this.#config),
      followedMax: followedUseful(this.#config),
      outside,
    });
    const ours = resolution.kind === 'answer' || resolution.kind === 'names-wanted';
    const isUnknown = caller.refusal !== undefined;
    return ours && isRemote !== true && (isUnknown || !this.#mayAnswer())
      ? { kind: 'answer', ...failed(ResponseCode.servFail) }
      : resolution;
  }

  /** The usable instances in a copy that is recent enough; undefined if the datacenter must be asked. */
  #copied(
    { caller, reading }: Asked,
    askedDatacenter: string,
    service: string,
    onlyPassing: boolean,
  ): readonly Endpoint[] | undefined {
    const { allowStale, staleMsMax } = this.#config;
    const copy =
      allowStale && caller.refusal === undefined
        ? this.#options.copyOf?.(askedDatacenter, service)
        : undefined;
    if (copy === undefined || copy.ageMs > staleMsMax) return undefined;
    const all = reading.result(`copy ${askedDatacenter} ${service}`, () => copy.instances()) ?? [];
    return all.filter(({ checks }) => isUsable(checks, onlyPassing)).map(endpointOf);
  }

  #executed(
    { caller, clientIp, reading }: Asked,
    name: string,
    askedDatacenter: string,
    ask: AskRemote | undefined,
  ): QueryResult {
    const result = reading.result<QueryResult>(`query ${askedDatacenter} ${name}`, () => {
      if (ask !== undefined) return executeRemote(ask, name, clientIp);
      if (askedDatacenter !== this.#options.datacenter) return { kind: 'unknown' };
      const executed = this.#options.execute(name, caller, clientIp);
      return executed instanceof Promise ? executed.then(resultOf) : resultOf(executed);
    });
    return result ?? { kind: 'pending' };
  }

  /** Whether this replica may answer: the owners can be reached, or its state is recent enough. */
  #mayAnswer(): boolean {
    const { knownLeader, lastContactMs, incomplete } = this.#options.freshness();
    if (incomplete === true) return false;
    return knownLeader || (this.#config.allowStale && lastContactMs <= this.#config.staleMsMax);
  }

  async #lookUp(names: readonly string[]): Promise<Outside> {
    const asked = names.slice(0, outsideMax);
    const records = await Promise.all(asked.map((name) => this.#recursor.addressesOf(name)));
    return new Map(asked.map((name, i) => [name, records[i] ?? []]));
  }

  #render(query: Query, resolution: Resolution, transport: Transport): Buffer | Promise<Buffer> {
    const recursionAvailable = this.#config.recursors.length > 0;
    switch (resolution.kind) {
      case 'answer': {
        const reply: Reply = {
          ...resolution,
          authoritative: true,
          recursionAvailable,
          truncated: false,
          edns: true,
        };
        return renderFitting(query, reply, transport, this.#config);
      }
      case 'refused':
        this.#options.counters.refused += 1;
        return this.#plain(query, ResponseCode.refused, false);
      case 'recurse':
        return this.#recurse(query, transport);
      case 'names-wanted':
        throw new Error('names outside were asked for twice');
    }
  }

  #recurse(query: Query, transport: Transport): Promise<Buffer> {
    return this.#recursor
      .forward(query.packet, transport)
      .then((answer) => answer ?? this.#plain(query, ResponseCode.servFail, true));
  }

  /** A reply without records and without authority. */
  #plain(query: Query, rcode: number, recursion: boolean): Buffer {
    return renderReply(
      query,
      {
        ...failed(rcode),
        authoritative: false,
        recursionAvailable: recursion,
        truncated: false,
        edns: recursion,
      },
      !this.#config.disableCompression,
    );
  }

  #defect(query: Query, error: unknown): Buffer {
    this.#options.counters.defects += 1;
    this.#options.onDefect(error);
    return this.#plain(query, ResponseCode.servFail, false);
  }
}

function failed(rcode: number): Pick<Reply, 'rcode' | 'answers' | 'authorities' | 'additionals'> {
  return { rcode, answers: [], authorities: [], additionals: [] };
}
