import { defaultAclSettings } from './acl-settings.ts';
import type { GatewayMember, GatewayPort, SourceSettings } from '../../migration/ports/gateway-port.ts';
import type { MigrationSettings, Phases, ConsulContext } from '../../migration/ports/parts.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import type { MigrationKind, Phase, PhaseRule } from '../../src/state/migration/phases.ts';
import { readGrants, Zones } from '../../src/state/zones/zones.ts';
import { StateFixture } from './state.ts';
import { keepBody } from './keep-body.ts';
import { SourceProxy, type SourceAsker } from '../../migration/consul/proxy/source-proxy.ts';
import { openConsul, type Consul } from '../../migration/consul/consul.ts';
import { ConsulIdentity } from '../../migration/consul/cluster/consul-identity.ts';
import { systemClock } from '../../src/io/host/clock.ts';
import { noEvidence, WithoutGroups } from './idle-ports.ts';
import { unrestricted } from '../../compat/acl/access-control.ts';
import { defaultsOf } from '../../compat/config/own-key.ts';
import { migrationKeys } from '../../compat/config/own-keys.ts';

/** A rule as tests need it: what they do not say is as at its first step. */
export function ruleOf(
  of: MigrationKind,
  prefix: string,
  phase: Phase,
  more: Partial<PhaseRule> = {},
): PhaseRule {
  const decided = { sinceMs: 0, byNode: 'gateway-id', reason: '', overridden: [], history: [] };
  return { of, prefix, phase, step: 1, term: 1, ...decided, ...more };
}

/** Rules that a test sets. */
export class FakePhases implements Phases {
  known = true;
  readonly source = { id: 'dc1:test', timeline: 0 };
  #rules: readonly PhaseRule[];
  readonly #listeners = new Set<() => void>();

  constructor(...rules: readonly PhaseRule[]) {
    this.#rules = rules;
  }

  get rules(): readonly PhaseRule[] {
    return this.#rules;
  }

  get catalog(): PhaseRule | undefined {
    return this.#rules.find((rule) => rule.of === 'catalog');
  }

  set(...rules: readonly PhaseRule[]): void {
    this.#rules = rules;
    for (const listener of this.#listeners) listener();
  }

  ofKey(key: string): PhaseRule | undefined {
    return this.#rules
      .filter((rule) => rule.of === 'kv' && key.startsWith(rule.prefix))
      .toSorted((a, b) => b.prefix.length - a.prefix.length)[0];
  }

  under(prefix: string): readonly PhaseRule[] {
    const own = this.ofKey(prefix);
    const below = this.#rules.filter(
      (rule) => rule.of === 'kv' && rule !== own && rule.prefix.startsWith(prefix),
    );
    return own === undefined ? below : [own, ...below];
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}

/** One gateway on a memory store, as the parts of a migration see it: no processes, no network of its own. */
export class LiveGateway extends WithoutGroups implements GatewayPort {
  readonly keepBody = keepBody;
  readonly state = new StateFixture();
  readonly nodeId = 'gateway-id';
  readonly nodeName = 'gateway';
  readonly datacenter = 'dc1';
  readonly view = this.state.store;
  readonly clock = systemClock;
  readonly random = (): number => 0.5;
  /** Messages of warnings and errors. */
  readonly complaints: string[] = [];
  readonly log = {
    info: () => {},
    debug: () => {},
    warn: (_: object, message: string) => void this.complaints.push(message),
    error: (_: object, message: string) => void this.complaints.push(message),
  };
  readonly metrics = {
    counter: () => () => {},
    gauge: () => {},
    gauges: () => {},
    histogram: () => () => {},
  };
  readonly #listeners = new Set<(touched: ReadonlySet<string>) => void>();
  readonly #handlers = new Map<string, (body: unknown, from: string) => Promise<unknown>>();

  propose(command: Command): Promise<CommandOutcome> {
    const { outcome, touched } = this.state.step(command);
    this.committed(touched);
    return Promise.resolve(outcome);
  }

  committed(touched: ReadonlySet<string>): void {
    for (const listener of this.#listeners) listener(touched);
  }

  onCommit(listener: (touched: ReadonlySet<string>) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  gateways(): readonly GatewayMember[] {
    return [{ nodeId: this.nodeId, nodeName: this.nodeName, region: '', alive: true }];
  }

  onGatewaysChanged(): () => void {
    return () => {};
  }

  async call(nodeName: string, topic: string, body: unknown): Promise<unknown> {
    const handler = this.#handlers.get(topic);
    if (nodeName !== this.nodeName || handler === undefined) throw new Error(`no gateway ${nodeName}`);
    return handler(body, this.nodeId);
  }

  serve(topic: string, handler: (body: unknown, from: string) => Promise<unknown>): void {
    this.#handlers.set(topic, handler);
  }

  ownerOf(prefix: string): string | undefined {
    return new Zones(readGrants(this.view)).ofKey(prefix)?.value.ownerId;
  }

  ownHead(): { readonly origin: string; readonly seq: number } {
    return { origin: '0123456789abcdef0123456789abcdef', seq: this.state.replica.headSeq };
  }

  /** No other log ever gets here. */
  async untilSeen(origin: string, seq: number): Promise<void> {
    const own = this.ownHead();
    if (origin !== own.origin || seq > own.seq)
      throw new Error(`the log ${origin} did not get here up to ${seq}`);
  }
}

export function sourceSettings(address: string, more: Partial<SourceSettings> = {}): SourceSettings {
  const limits = { requestsPerSecondMax: 10_000, connectionsMax: 64, timeoutMs: 10_000 };
  return { addresses: [address], token: '', tls: {}, ...limits, ...more };
}

/** A client of the Consul behind `link`, with this migration token. */
export function consulOver(link: SourceAsker, token = ''): Consul {
  const time = { clock: systemClock, random: Math.random };
  return openConsul(time, link, { token, requestsPerSecondMax: 100_000 });
}

/** What a part is made with, of a gateway that runs the migration alone. */
export function partContext(
  gateway: GatewayPort,
  phases: Phases,
  source: SourceSettings,
  settings: Partial<MigrationSettings> = {},
  proxy = new SourceProxy(gateway, source),
): ConsulContext {
  const limits = {
    ...defaultsOf(migrationKeys),
    writePauseMsMax: 2000,
    lagMsMax: 1000,
    reverseKeysMax: 100_000,
    reportWindowMs: 86_400_000,
    bypassWindowMs: 600_000,
  };
  const shadow = {
    isSet: (key: string) => key === 'migration.shadow.percent',
    shadowPercent: 100,
    shadowRequestsPerSecondMax: 10_000,
  };
  return {
    gateway,
    phases,
    proxy,
    consul: openConsul(gateway, proxy, source),
    identity: new ConsulIdentity(gateway, phases, settings.sourceId),
    settings: { acl: defaultAclSettings, ...limits, ...shadow, ...settings, source },
    copier: { isThisGateway: true, nodeName: gateway.nodeName, onChange: () => () => {} },
    callerOf: () => unrestricted,
    evidence: noEvidence,
  };
}
