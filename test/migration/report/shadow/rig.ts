import { decode, encode } from '@msgpack/msgpack';
import { catalogRoutes } from '../../../../compat/routes/catalog/catalog.ts';
import { healthRoutes } from '../../../../compat/routes/catalog/health.ts';
import { kvRoutes } from '../../../../compat/routes/kv/kv.ts';
import { txnRoutes } from '../../../../compat/routes/txn/txn.ts';
import type { ApiRequest } from '../../../../compat/wire/http.ts';
import { kvAbsence, kvRecord } from '../../../../migration/consul/rules/kv-record.ts';
import type { GatewayMember, GatewayPort } from '../../../../migration/ports/gateway-port.ts';
import type { MigrationSettings, ObservedRead, PartContext } from '../../../../migration/ports/parts.ts';
import type { EvidenceStore } from '../../../../migration/report/shadow/evidence-store.ts';
import { openShadow, type Shadow } from '../../../../migration/report/shadow/shadow.ts';
import type { ShadowOptions } from '../../../../migration/report/shadow/shadow-options.ts';
import type { SourceAsker } from '../../../../migration/consul/proxy/source-proxy.ts';
import type { KvEntry } from '../../../../migration/consul/read/consul-reader.ts';
import { seededChance } from '../../../../migration/report/evidence/statistics.ts';
import { evidenceSchema, type EvidenceSnapshot } from '../../../../migration/report/evidence/snapshot.ts';
import type { MirrorRecord } from '../../../../src/state/migration/mirror.ts';
import {
  FakePhases,
  LiveGateway,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../../support/live-gateway.ts';
import { apiRequest } from '../../../support/state.ts';
import { FakeTime } from './fake-time.ts';
import { SourceDouble } from './source-double.ts';
import { keepBody } from '../../../support/keep-body.ts';
import { openConsul } from '../../../../migration/consul/consul.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { WithoutGroups } from '../../../support/idle-ports.ts';

export const rigRoutes = [...kvRoutes, ...catalogRoutes, ...healthRoutes, ...txnRoutes];

/** Gateways that can call each other. */
export class FakeFleet {
  readonly members = new Map<string, NamedGateway>();
  /** Names of gateways that do not answer. */
  readonly silent = new Set<string>();
  /** Whether the logs of other gateways arrive. The tests copy their entries by hand. */
  areLogsLate = false;
  /** The encoded replies to all calls. */
  readonly replies: { readonly topic: string; readonly to: string; readonly bytes: number }[] = [];
  /** Milliseconds each way. */
  latencyMs = 0;
}

/** A gateway of a fake fleet, with a clock that tests move. */
export class NamedGateway extends WithoutGroups implements GatewayPort {
  readonly keepBody = keepBody;
  readonly base = new LiveGateway();
  readonly nodeId: string;
  readonly nodeName: string;
  readonly region: string;
  readonly datacenter = 'dc1';
  readonly view = this.base.view;
  readonly log = this.base.log;
  readonly metrics = this.base.metrics;
  readonly time: FakeTime;
  readonly clock: GatewayPort['clock'];
  readonly random: () => number;
  readonly #fleet: FakeFleet;
  readonly #handlers = new Map<string, Parameters<GatewayPort['serve']>[1]>();

  constructor(fleet: FakeFleet, time: FakeTime, name: string, region: string) {
    super();
    this.#fleet = fleet;
    this.time = time;
    this.clock = time.clock;
    this.random = seededChance(7);
    this.nodeId = `id-${name}`;
    this.nodeName = name;
    this.region = region;
    fleet.members.set(name, this);
  }

  propose = (...[command]: Parameters<GatewayPort['propose']>): ReturnType<GatewayPort['propose']> =>
    this.base.propose(command);
  onCommit = (listener: (touched: ReadonlySet<string>) => void): (() => void) => this.base.onCommit(listener);
  serve = (...served: Parameters<GatewayPort['serve']>): void => void this.#handlers.set(...served);
  gateways = (): readonly GatewayMember[] =>
    [...this.#fleet.members.values()].map(({ nodeId, nodeName, region }) => ({
      nodeId,
      nodeName,
      region,
      alive: true,
    }));
  onGatewaysChanged = (): (() => void) => () => undefined;
  call = async (nodeName: string, topic: string, body: unknown): Promise<unknown> => {
    const other = this.#fleet.members.get(nodeName);
    await this.clock.sleep(this.#fleet.latencyMs);
    if (other === undefined || this.#fleet.silent.has(nodeName)) throw new Error(`no gateway ${nodeName}`);
    const told = await must(other.#handlers.get(topic))(decode(encode(body)), this.nodeId);
    this.#fleet.replies.push({ topic, to: this.nodeName, bytes: encode(told ?? null).length });
    await this.clock.sleep(this.#fleet.latencyMs);
    return decode(encode(told ?? null));
  };
  /** The first gateway owns everything. */
  ownerOf = (): string | undefined => [...this.#fleet.members.values()][0]?.nodeId;
  ownHead = (): { readonly origin: string; readonly seq: number } => this.base.ownHead();
  untilSeen = (): Promise<void> =>
    this.#fleet.areLogsLate ? Promise.reject(new Error('the log is late')) : Promise.resolve();
}

export interface RigOptions extends Partial<ShadowOptions> {
  readonly source?: SourceDouble;
  readonly phases?: FakePhases;
  readonly fleet?: FakeFleet;
  readonly time?: FakeTime;
  readonly name?: string;
  readonly region?: string;
  readonly disk?: EvidenceStore;
  readonly settings?: Partial<MigrationSettings>;
  /** In place of `source`, for shadow reads alone. */
  readonly ask?: SourceAsker;
  readonly callerOf?: PartContext['callerOf'];
}

/** Shadow reads between a fake source and a gateway in memory. */
export class Rig {
  readonly time: FakeTime;
  readonly source: SourceDouble;
  readonly phases: FakePhases;
  readonly gateway: NamedGateway;
  readonly shadow: Shadow;

  constructor(options: RigOptions = {}) {
    const { name = 'gateway', region = 'here', disk, settings, ask, source: _, callerOf, ...given } = options;
    this.time = options.time ?? new FakeTime();
    this.source = options.source ?? new SourceDouble();
    this.phases = options.phases ?? new FakePhases(ruleOf('kv', '', 'local-reads'));
    this.gateway = new NamedGateway(options.fleet ?? new FakeFleet(), this.time, name, region);
    const context = partContext(this.gateway, this.phases, sourceSettings('source:8500'), {
      shadowRequestsPerSecondMax: 1e9,
      ...settings,
    });
    const consul = openConsul(this.gateway, ask ?? this.source, { token: '', requestsPerSecondMax: 1e9 });
    this.shadow = openShadow(
      { ...context, consul, ...(callerOf && { callerOf }) },
      {
        routes: rigRoutes,
        routeContext: () => this.gateway.base.state.context,
        store: disk,
        noisePercent: 0,
        linearizablePercent: 0,
        load: () => 0,
        ...given,
      },
    );
  }

  async start(): Promise<this> {
    this.shadow.start();
    await this.time.advance(1);
    return this;
  }

  async stop(): Promise<void> {
    await this.time.until(this.shadow.stop());
  }

  /** Writes on both sides, as a dual write does. */
  put(key: string, value: string, more: Parameters<SourceDouble['put']>[2] = {}): KvEntry {
    const entry = this.source.put(key, value, more);
    this.copy(entry);
    return entry;
  }

  copy(...entries: readonly KvEntry[]): void {
    this.apply(entries.map(kvRecord));
  }

  remove(key: string, index: number): void {
    this.apply([kvAbsence(key, index)]);
  }

  apply(records: readonly MirrorRecord[]): void {
    for (let at = 0; at < records.length; at += 200) {
      void this.gateway.propose({
        kind: 'mirror-apply',
        source: 'dc1:test',
        timeline: 0,
        cursors: {},
        records: records.slice(at, at + 200),
      });
    }
  }

  request(url: string, client = 'client'): ApiRequest {
    const request = apiRequest('GET', url);
    const rest = request.path.startsWith('/v1/kv/') ? request.path.slice('/v1/kv/'.length) : '';
    return { ...request, rest, token: client };
  }

  /** A client's read, answered by the side that the phase says. `more`: what is to be different. */
  read(url: string, more: Partial<ObservedRead> & { readonly client?: string } = {}): void {
    const request = this.request(url, more.client);
    const rule = this.phases.ofKey(request.rest);
    const answeredBy = more.answeredBy ?? (rule?.phase === 'shadow' ? 'source' : 'here');
    const { client: _, ...given } = more;
    this.shadow.observed({ request, answeredBy, tookMs: 0, ...this.#answer(url, answeredBy), ...given });
  }

  /** Clients' reads, until they are compared. */
  async reads(...urls: readonly string[]): Promise<void> {
    for (const url of urls) this.read(url);
    await this.idle();
  }

  async idle(): Promise<void> {
    await this.time.until(this.shadow.idle());
  }

  get snapshot(): EvidenceSnapshot {
    return { schema: evidenceSchema, parts: [this.shadow.ownEvidence()], absent: [] };
  }

  #answer(url: string, side: 'source' | 'here'): Pick<ObservedRead, 'status' | 'index' | 'body'> {
    if (side === 'source') {
      const answer = this.source.answer(url);
      if ('kind' in answer) throw new Error(answer.why);
      return { status: answer.status, index: answer.index, body: answer.body };
    }
    const { status, index = 0, body } = this.gateway.base.state.request(rigRoutes, 'GET', url);
    return { status, index, body };
  }
}
