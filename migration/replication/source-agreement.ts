import { backoffMs } from '../../src/kernel/backoff.ts';
import type { MigrationSource } from '../../src/state/migration/phases.ts';
import { backoffs } from '../consul/http/retry-policy.ts';
import type { ForkEvidence } from './rules/leaf-decision.ts';
import type { ReplicationReader } from './reader/replication-reader.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { EvidenceSink, Phases } from '../ports/parts.ts';
import type { SourceFacts } from './deps.ts';
import type { Throttles } from './throttles.ts';
import { describe } from './errors.ts';
import type { ConsulIdentity } from '../consul/cluster/consul-identity.ts';
import { Task } from '../../src/kernel/task.ts';

export interface SourceAgreementOptions {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly reader: ReplicationReader;
  readonly evidence: EvidenceSink;
  readonly throttles: Throttles;
  readonly tokenGiven: boolean;
  readonly identity: ConsulIdentity;
  readonly signal: AbortSignal;
  readonly identityMs: number;
  /** Called when a new timeline begins: everything is to be compared anew. */
  readonly onTimeline: () => void;
}

/** Another cluster responds at Consul's address. Nothing is copied from it until an operator accepts it. */
export interface OtherCluster {
  readonly expected: string;
  readonly found: string;
  readonly sinceMs: number;
}

/**
 * Lets replication run only while the agreed cluster responds (rule I1 of ConsulIdentity), and begins a new timeline when Consul's
 * history was replaced.
 */
export class SourceAgreement {
  readonly #options: SourceAgreementOptions;
  #facts: SourceFacts | undefined;
  #timeline = 0;
  #forking: Promise<void> | undefined;
  other: OtherCluster | undefined;
  problem: string | undefined;
  #isInDoubt = false;
  #accepted: string | undefined;
  #failures = 0;
  readonly #task: Task;
  readonly #waiting: (() => void)[] = [];
  #reached = Promise.resolve();

  constructor(options: SourceAgreementOptions) {
    this.#options = options;
    this.#task = new Task(options.gateway.clock, { round: () => this.#round(), retryMs: options.identityMs });
  }

  get isReached(): boolean {
    return this.#facts !== undefined && this.other === undefined && !this.#isInDoubt;
  }

  /** Whether Consul was reached at least once. */
  get isKnown(): boolean {
    return this.#facts !== undefined;
  }

  get facts(): SourceFacts {
    if (this.#facts === undefined) throw new Error('Consul was not reached yet');
    return this.#facts;
  }

  get timeline(): number {
    return this.#timeline;
  }

  /** Resolves when Consul responds, and is the cluster that was agreed on. Undefined: it is so now. */
  untilReached(): Promise<void> | undefined {
    if (this.isReached) return undefined;
    if (this.#waiting.length === 0) this.#reached = new Promise((resolve) => this.#waiting.push(resolve));
    return this.#reached;
  }

  /** To be called when the fleet agreed on something. An earlier copier may have begun a new timeline. */
  learnTimeline(): void {
    const { source } = this.#options.phases;
    if (source === undefined || source.id !== this.#facts?.id || source.timeline <= this.#timeline) return;
    this.#timeline = source.timeline;
    this.#options.onTimeline();
  }

  /** An operator accepts the other cluster. It has a history, and so a timeline, of its own. */
  acceptOther(): boolean {
    if (this.other === undefined) return false;
    this.#accepted = this.other.found;
    this.#task.wake();
    return true;
  }

  /** To be called when Consul does not respond. Another cluster may be there when it answers again. */
  recheck(): void {
    if (this.#facts === undefined || this.#isInDoubt) return;
    this.#isInDoubt = true;
    this.#task.wake();
  }

  /** As `ReplicationDeps.confirmSource`. */
  async confirm(): Promise<void> {
    const { reader, identity } = this.#options;
    if ((await identity.identify(reader)).isAgreed) return;
    this.recheck();
    throw new Error(
      'the cluster at the address of Consul is not known to be the same, so nothing is deleted',
    );
  }

  /** From now on checks regularly which cluster responds. */
  start(): void {
    this.#task.start();
  }

  async stop(): Promise<void> {
    await this.#task.stop();
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  async #round(): Promise<number> {
    const { gateway, signal, identityMs } = this.#options;
    try {
      await this.#look();
      this.problem = undefined;
      this.#failures = 0;
    } catch (error) {
      if (!signal.aborted) this.problem = describe(error);
      this.#failures += 1;
    }
    const isRetry = this.#facts === undefined || this.#failures > 0;
    return (
      (isRetry ? backoffMs(this.#failures, backoffs.background) : identityMs) * (0.75 + gateway.random() / 2)
    );
  }

  /** To be called when Consul contradicts what it said in a timeline. Resolves when the next one is agreed on. */
  async fork(timeline: number, evidence: readonly ForkEvidence[]): Promise<void> {
    if (timeline < this.#timeline) return;
    // Another cluster also contradicts everything, so the identity is checked before a new timeline begins.
    await this.#look();
    if (this.other !== undefined || timeline < this.#timeline) return;
    this.#forking ??= this.#agreeOnFork(timeline + 1, evidence).finally(() => (this.#forking = undefined));
    await this.#forking;
  }

  async #agreeOnFork(timeline: number, evidence: readonly ForkEvidence[]): Promise<void> {
    const { gateway, evidence: sink, throttles, signal } = this.#options;
    const [first] = evidence;
    const what =
      first === undefined
        ? ''
        : `${first.key}: held ${first.heldStamp}, source ${first.sourceIndex} (${first.why}), ${evidence.length} in all`;
    gateway.log.warn({ timeline, evidence: evidence.slice(0, 5) }, `Consul's history was replaced: ${what}`);
    sink.mark('fork', `timeline ${timeline}: ${what}`);
    for (let tries = 0; !signal.aborted; tries += 1) {
      const failed = await this.#set({ id: this.facts.id, timeline });
      if (failed === undefined) break;
      throttles.note(`a new timeline of Consul could not be stored: ${failed}`, 5000);
      await gateway.clock.sleep(backoffMs(tries, backoffs.background), signal);
    }
    if (signal.aborted || this.#timeline >= timeline) return;
    this.#timeline = timeline;
    this.#options.onTimeline();
  }

  async #look(): Promise<void> {
    const { reader, identity, tokenGiven } = this.#options;
    const { id, self, servers, lacksServerIds, agreed, isAgreed } = await identity.identify(reader);
    if (!isAgreed && lacksServerIds) {
      // A node may lack its id in the catalog for a moment. Without the id, the server cannot be assigned to a cluster.
      if (this.isReached) return;
      throw new Error('servers of Consul are in its catalog without their ids: waiting for them');
    }
    if (agreed !== undefined && !isAgreed && this.#accepted !== id) {
      this.#isOther(agreed.id, id);
      return;
    }
    // Founding may write the register at the same time. That is harmless, because both write timeline 0.
    const accepted = { id, timeline: agreed === undefined ? 0 : agreed.timeline + 1 };
    const source = isAgreed ? (agreed ?? accepted) : accepted;
    if (source !== agreed) {
      const failed = await this.#set(source);
      if (failed !== undefined) throw new Error(`Consul could not be identified: ${failed}`);
    }
    const facts = { id: source.id, aclsEnabled: self.aclsEnabled, tokenGiven, version: self.version };
    const isNew = this.#facts?.id !== source.id || this.other !== undefined;
    this.#facts = facts;
    this.other = undefined;
    this.#isInDoubt = false;
    this.#accepted = undefined;
    if (source.timeline > this.#timeline || isNew) {
      this.#timeline = source.timeline;
      this.#options.onTimeline();
    }
    for (const resolve of this.#waiting.splice(0)) resolve();
    await identity.noteServers(source.id, () => this.#timeline, servers);
  }

  #isOther(expected: string, found: string): void {
    if (this.other?.found === found) return;
    const { gateway, evidence } = this.#options;
    this.other = { expected, found, sinceMs: gateway.clock.fleetMs() };
    gateway.log.error(
      { expected, found },
      'another cluster responds at the address of Consul: replication stopped',
    );
    evidence.mark('other-cluster', `expected ${expected}, found ${found}`);
  }

  /** Writes the register. Resolves to the reason for a failure, or to undefined if the register has this id and timeline. */
  async #set(source: MigrationSource): Promise<string | undefined> {
    const problem = await this.#options.identity.record(source);
    const stored = this.#options.phases.source;
    return stored?.id === source.id && stored.timeline >= source.timeline ? undefined : problem;
  }
}
