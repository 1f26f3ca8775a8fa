import { LRUCache } from 'lru-cache';
import { readinessFlags } from '../../src/kernel/last-release.ts';
import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { Steps } from '../../src/kernel/steps.ts';
import { attachedHealth, attachedNodes, isAttachedNode } from '../../src/state/catalog/attached-nodes.ts';
import { serfHealth } from '../../src/state/catalog/find-check.ts';
import { catalogKey, keySeparator } from '../../src/state/catalog/key.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import type { MemberInfo } from '../agent/agent-port.ts';
import { lightMember } from '../agent/light-member.ts';
import { Attachments, type AttachmentsOptions } from './attachments.ts';
import type { LightAgentsPort, NameSearch } from './light-agents-port.ts';
import { allowedSilenceMs, tickMs } from './silent-hosts.ts';
import { StrandedHosts, type StrandedHostsOptions } from './stranded-hosts.ts';
import { checkValue } from '../../src/state/catalog/catalog.ts';
import { isGatewayVersion } from '../../src/state/catalog/own-node-version.ts';
import { Fitness, type FitnessOptions } from './fitness.ts';
import type { Readiness } from './protocol.ts';
import type { ResponseSink } from '../wire/response-counts.ts';
import { recentIndexSteps } from '../../src/state/migration/rollbacks.ts';
import type { SuspicionTiming } from '../../src/swim/suspicion.ts';
import { flat } from '../../src/kernel/flat-text.ts';

export interface LightAgentsOptions
  extends
    AttachmentsOptions,
    Omit<FitnessOptions, 'ports'>,
    Omit<StrandedHostsOptions, 'monoMs' | 'region' | 'silenceMs'> {
  /** `gossip_lan`. */
  readonly lan: SuspicionTiming;
  readonly view: ReadView;
  readonly onCommit: (listener: (touched: ReadonlySet<string>) => void) => () => void;
  readonly scheduler: Pick<Scheduler, 'run'>;
  readonly responses?: () => ResponseSink | undefined;
  readonly searchNames: NameSearch;
}

const nodeTopic = topic.node('');

/** The health of so many hosts is derived again at each tick, so that it depends on no single event. */
const reviewedPerTick = 50;
/** For the names of hosts that have left. */
const leftBytesMax = 4 * 1024 * 1024;

/** A gateway's side of light agents: those attached to it, and the nodes of all others. Time and commits come through its options. */
export class LightAgents implements LightAgentsPort {
  readonly attachments: Attachments;
  readonly searchNames: NameSearch;
  readonly #options: LightAgentsOptions;
  readonly #stranded: StrandedHosts;
  readonly #fitness: Fitness;
  readonly #lackingToken = new Map<string, string>();
  readonly #left = new LRUCache<string, true>({ maxSize: leftBytesMax });
  #askedMs = -Infinity;
  #toReview: string[] = [];
  #stopHearing = (): void => undefined;
  #cancelTick = (): void => undefined;
  #isStopped = false;

  constructor(options: LightAgentsOptions) {
    this.#options = options;
    this.searchNames = options.searchNames;
    this.#fitness = new Fitness(options);
    const silenceMs = (): number => allowedSilenceMs(options.lan, this.memberCount);
    this.attachments = new Attachments(options, this.#fitness, silenceMs);
    this.#stranded = new StrandedHosts({
      ...options,
      silenceMs,
      region: options.peers().region,
      monoMs: () => options.ports.monoMs(),
    });
  }

  get responses(): ResponseSink | undefined {
    return this.#options.responses?.();
  }

  /** The number of light agents in the datacenter, failed ones included. */
  get size(): number {
    return this.#stranded.size;
  }

  get memberCount(): number {
    return this.size + this.#options.gateways().size;
  }

  get readiness(): Readiness {
    return {
      ...readinessFlags,
      rollbacks: recentIndexSteps(this.#options.view, this.#options.fleetMs()),
      hosts: this.attachments.size,
      region: this.attachments.region,
      isSound: this.#fitness.isSound,
      commits: this.#fitness.hindrance === undefined,
      hasSlowDisk: this.#options.hasSlowDisk(),
      hasFullCore: this.#options.hasFullCore(),
    };
  }

  /** Why other datacenters should avoid this gateway; undefined if they need not. Asking keeps the probes going for a minute. */
  cutOffText(): string | undefined {
    this.#askedMs = this.#options.ports.monoMs();
    return this.#fitness.isCutOff ? this.#fitness.hindrance : undefined;
  }

  get lackingToken(): readonly string[] {
    return [...this.#lackingToken.values()];
  }

  get problem(): string | undefined {
    return this.#options.problem();
  }

  /** Resolves when the nodes that the store has from before the start are known. */
  async start(): Promise<void> {
    const { onCommit, scheduler } = this.#options;
    this.#stopHearing = onCommit((touched) => {
      if (!touched.has(topic.checks) && !touched.has(topic.services) && !touched.has(topic.nodes)) return;
      for (const name of touched) if (name.startsWith(nodeTopic)) this.#changed(name.slice(nodeTopic.length));
    });
    this.#armTick();
    await scheduler.run('looking for light agents', this.#scan());
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopHearing();
    this.#cancelTick();
  }

  members(): readonly MemberInfo[] {
    const { view, datacenter } = this.#options;
    if (this.size === 0) return [];
    return Array.from(attachedNodes(view), ({ node }) =>
      lightMember(node, datacenter, serfHealth(view, node.node)?.status !== 'critical'),
    );
  }

  forceLeave(node: string): Promise<void> | undefined {
    if (isAttachedNode(this.#options.view, node))
      return this.#stranded.forceLeave(node) ?? this.attachments.revoke(node);
    // As in Consul, a host that has left is still known. A gateway may have taken its name.
    const isMember = this.#options.view.get(Kind.memberHealth, catalogKey(node, 'serfHealth'))?.value;
    return this.#left.get(catalogKey(node)) && !isMember ? Promise.resolve() : undefined;
  }

  #changed(key: string): void {
    this.attachments.nodeChanged(key);
    this.#stranded.nodeChanged(key);
    const { view } = this.#options;
    const health = attachedHealth(view, key);
    const { node = '', lacksToken = false } = health === undefined ? {} : checkValue(health);
    if (lacksToken) this.#lackingToken.set(key, node);
    else this.#lackingToken.delete(key);
    const row = health ?? view.get(Kind.check, catalogKey(key, 'serfHealth'));
    if (row?.value === null && isGatewayVersion(row))
      this.#left.set(flat(key), true, { size: 100 + 2 * key.length });
  }

  /** Visits each node that has a service or a check. It skips from node to node, and keeps no cursor open while it pauses. */
  *#scan(): Steps<void> {
    const afterSeparator = String.fromCharCode(keySeparator.charCodeAt(0) + 1);
    for (const kind of [Kind.check, Kind.service]) {
      for (let from = ''; !this.#isStopped; yield) {
        const [row] = this.#options.view.range(kind, from, undefined, 1);
        if (row === undefined) break;
        const [key = ''] = row.key.split(keySeparator, 1);
        this.#changed(key);
        from = key + afterSeparator;
      }
    }
  }

  #armTick(): void {
    this.#cancelTick = this.#options.ports.setTimer(tickMs, () => {
      this.#armTick();
      this.#fitness.tick(this.size > 0 || this.#options.ports.monoMs() - this.#askedMs < 60_000);
      this.attachments.tick();
      this.#stranded.tick(this.#fitness.isCutOff);
      if (this.#toReview.length === 0) this.#toReview = [...this.#stranded.keys];
      for (const key of this.#toReview.splice(-reviewedPerTick))
        if (!this.attachments.isAttached(key)) this.#changed(key);
    });
  }
}
