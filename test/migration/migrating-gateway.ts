import { routeTable } from '../../compat/routes/table.ts';
import { ClientRequests, type ClientRequestsParts } from '../../migration/client-requests.ts';
import { currentZones } from '../../migration/fleet/current-zones.ts';
import type { GatewayMember, GatewayPort, SourceSettings } from '../../migration/ports/gateway-port.ts';
import type { ObservedRead, PartContext, ReplicationProgress } from '../../migration/ports/parts.ts';
import { serveCopyProofs } from '../../migration/routing/copy-age.ts';
import { SourceProxy } from '../../migration/consul/proxy/source-proxy.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import type { Store } from '../../src/state/store.ts';
import { readGrants, Zones } from '../../src/state/zones/zones.ts';
import { HttpFixture } from '../compat/http/http-fixture.ts';
import { isCompared } from '../../src/state/migration/phases.ts';
import { FakePhases, LiveGateway, partContext, sourceSettings } from '../support/live-gateway.ts';
import { keepBody } from '../support/keep-body.ts';
import { noEvidence, WithoutGroups } from '../support/idle-ports.ts';

/** A gateway port on the state machine behind an HTTP server. */
class StateGateway extends WithoutGroups implements GatewayPort {
  keepBody = keepBody;
  readonly http: HttpFixture;
  readonly base = new LiveGateway();
  readonly nodeId = this.base.nodeId;
  readonly nodeName = this.base.nodeName;
  readonly datacenter = this.base.datacenter;
  readonly clock = { ...this.base.clock, monoMs: (): number => this.base.clock.monoMs() + this.passedMs() };
  /** Time that a test lets pass, milliseconds. */
  passedMs: () => number = () => 0;
  readonly random = this.base.random;
  readonly log = this.base.log;
  readonly view: Store;
  /** How often each counter was raised, by its name and labels. */
  readonly counts = new Map<string, number>();
  readonly metrics = {
    counter: (name: string, labels: Readonly<Record<string, string>> = {}) => {
      const series = [name, ...Object.values(labels)].join(' ');
      return (by = 1): void => void this.counts.set(series, (this.counts.get(series) ?? 0) + by);
    },
    gauge: (): void => {},
    gauges: (): void => {},
    histogram: () => (): void => {},
  };
  /** A test may refuse commands. */
  refuse: (command: Command) => CommandOutcome | undefined = () => undefined;
  /** A test may hold commands back until a promise resolves. */
  delay: (command: Command) => Promise<void> | undefined = () => undefined;

  constructor(http: HttpFixture) {
    super();
    this.http = http;
    this.view = http.machine.store;
  }

  async propose(command: Command): Promise<CommandOutcome> {
    const delayed = this.delay(command);
    if (delayed !== undefined) await delayed;
    const refused = this.refuse(command);
    if (refused !== undefined) return refused;
    return new Promise((resolve) => this.http.loop.propose(command, resolve));
  }

  onCommit(listener: (touched: ReadonlySet<string>) => void): () => void {
    return this.http.loop.onCommit(listener);
  }

  gateways = (): readonly GatewayMember[] => this.base.gateways();
  onGatewaysChanged = (): (() => void) => this.base.onGatewaysChanged();
  call = (nodeName: string, topic: string, body: unknown): Promise<unknown> =>
    this.base.call(nodeName, topic, body);
  serve = (...served: Parameters<GatewayPort['serve']>): void => this.base.serve(...served);
  ownerOf = (prefix: string): string | undefined =>
    new Zones(readGrants(this.view)).ofKey(prefix)?.value.ownerId;
  ownHead = (): { readonly origin: string; readonly seq: number } => this.base.ownHead();
  untilSeen = (origin: string, seq: number): Promise<void> => this.base.untilSeen(origin, seq);
}

export interface MigratingGatewayOptions extends Partial<SourceSettings> {
  readonly sessions?: ClientRequestsParts['sessions'];
  readonly passMs?: () => number;
}

/** A gateway that answers HTTP requests while keys are moved from a source. */
export class MigratingGateway {
  readonly http: HttpFixture;
  readonly gateway: StateGateway;
  readonly phases: FakePhases;
  readonly proxy: SourceProxy | undefined;
  readonly requests: ClientRequests;
  readonly observed: ObservedRead[] = [];
  readonly acknowledged: { readonly key: string; readonly index: number; readonly deleted: boolean }[] = [];
  /** What the copier says of every rule. */
  replication: Partial<ReplicationProgress> = { lagMs: 0 };
  /** A test may hold writes. */
  pauses: ClientRequestsParts['pauses'] = { pauseOf: () => undefined };

  /** `address`: of Consul; undefined: the gateway has none. */
  constructor(address: string | undefined, phases: FakePhases, options: MigratingGatewayOptions = {}) {
    const { sessions, passMs, ...limits } = options;
    this.phases = phases;
    const forwardsCatalog = (): boolean => this.requests.interceptor.forwardsCatalog;
    this.http = new HttpFixture({
      routes: routeTable,
      fleet: {
        freshness: () => ({ knownLeader: true, lastContactMs: 0 }),
        copyOfConsul: () => this.requests.interceptor.copy,
      },
      dispatcher: {
        interceptor: {
          isIdle: false,
          responses: () => undefined,
          get forwardsCatalog() {
            return forwardsCatalog();
          },
          untilRoutable: (route) => this.requests.interceptor.untilRoutable(route),
          intercept: (...request) => this.requests.interceptor.intercept(...request),
          observerOf: (...request) => this.requests.interceptor.observerOf(...request),
          proxiesUnknownPath: (path) => this.requests.interceptor.proxiesUnknownPath(path),
        },
      },
    });
    this.gateway = new StateGateway(this.http);
    if (passMs !== undefined) this.gateway.passedMs = passMs;
    const settings = sourceSettings(address ?? 'none:1', limits);
    this.proxy = address === undefined ? undefined : new SourceProxy(this.gateway, settings);
    const context: PartContext = {
      ...partContext(this.gateway, phases, settings, {}, this.proxy),
      ...(this.proxy === undefined && { proxy: undefined, consul: undefined }),
      evidence: {
        ...noEvidence,
        observed: (each) => void this.observed.push(each),
        acknowledged: (each) => void this.acknowledged.push(each),
      },
    };
    serveCopyProofs(context, {
      progress: () => ({ auditAgeMs: 0, ...this.replication }) as ReplicationProgress,
    });
    this.requests = new ClientRequests(context, {
      pauses: { pauseOf: (of, key) => this.pauses.pauseOf(of, key) },
      zones: currentZones(this.gateway),
      sessions,
    });
  }

  async open(): Promise<this> {
    this.requests.start();
    await this.http.open();
    return this;
  }

  /** Resolves once the gateway has asked the copier again, if it does so in these phases. */
  async proved(): Promise<void> {
    if (!this.phases.rules.some(({ phase }) => isCompared(phase))) return;
    // The round that is under way may have asked before the call.
    for (let round = 0; round < 2; round++)
      await new Promise<void>((resolve) => {
        // A change of the phases calls the listeners too, before any round.
        this.phases.set(...this.phases.rules);
        this.requests.interceptor.copy.onChange(resolve);
      });
  }

  async close(): Promise<void> {
    await this.requests.stop();
    this.proxy?.close();
    await this.http.close();
  }

  /** Resolves when no write is under way, and what Consul took is stored here. */
  async settled(): Promise<void> {
    await this.requests.dual?.settled();
  }
}
