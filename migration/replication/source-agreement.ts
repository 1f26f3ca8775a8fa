import { backoffMs } from '../../src/kernel/backoff.ts';
import { Kind } from '../../src/state/kinds.ts';
import { mirrorState } from '../../src/state/migration/mirror.ts';
import type { MigrationSource } from '../../src/state/migration/phases.ts';
import { backoffs } from '../consul/http/retry-policy.ts';
import type { ForkEvidence } from './rules/leaf-decision.ts';
import { sourceIdentity } from '../consul/cluster/cluster-id.ts';
import { isKnownCluster, serverIds } from '../consul/cluster/same-cluster.ts';
import type { TailReader } from './reader/tail-reader.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { EvidenceSink, Phases } from '../ports/parts.ts';
import type { SourceFacts } from './deps.ts';
import type { Throttles } from './throttles.ts';
import { describe } from './errors.ts';

export interface SourceAgreementOptions {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly reader: TailReader;
  readonly evidence: EvidenceSink;
  readonly throttles: Throttles;
  readonly tokenGiven: boolean;
  /** An operator's name for Consul, instead of the id that is made of its servers. */
  readonly sourceId: string | undefined;
  readonly signal: AbortSignal;
  readonly identityMs: number;
  /** Called when a new timeline begins: everything is to be compared anew. */
  readonly onTimeline: () => void;
}

/** Another cluster answers at Consul's address. Nothing is copied from it until an operator accepts it. */
export interface OtherCluster {
  readonly expected: string;
  readonly found: string;
  readonly sinceMs: number;
}

/** The name of the cursor that has the servers' ids. */
const serversCursor = 'tail-servers';
/** Servers that gateways tell each other, at most. */
const serversMax = 64;

/** Which cluster the fleet has agreed on as the Consul to migrate, and which timeline it is in. Copying pauses while that is in doubt. */
export class SourceAgreement {
  readonly #options: SourceAgreementOptions;
  #facts: SourceFacts | undefined;
  #timeline = 0;
  #forking: Promise<void> | undefined;
  other: OtherCluster | undefined;
  problem: string | undefined;
  #isInDoubt = false;
  #accepted: string | undefined;
  #wake: () => void = () => undefined;
  readonly #waiting: (() => void)[] = [];

  constructor(options: SourceAgreementOptions) {
    this.#options = options;
  }

  get isReached(): boolean {
    return this.#facts !== undefined && this.other === undefined && !this.#isInDoubt;
  }

  get facts(): SourceFacts {
    if (this.#facts === undefined) throw new Error('Consul was not reached yet');
    return this.#facts;
  }

  get timeline(): number {
    return this.#timeline;
  }

  /** Resolves when Consul answers, and is the cluster that was agreed on. Undefined: it is so now. */
  untilReached(): Promise<void> | undefined {
    if (this.isReached) return undefined;
    return new Promise((resolve) => this.#waiting.push(resolve));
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
    this.#wake();
    return true;
  }

  /** To be called when Consul does not answer. Another cluster may be there when it answers again. */
  recheck(): void {
    if (this.#facts === undefined || this.#isInDoubt) return;
    this.#isInDoubt = true;
    this.#wake();
  }

  /** Looks regularly which cluster answers. */
  async run(): Promise<void> {
    const { gateway, signal, identityMs } = this.#options;
    let tries = 0;
    while (!signal.aborted) {
      const wake = new AbortController();
      this.#wake = () => wake.abort();
      try {
        await this.#look();
        this.problem = undefined;
        tries = 0;
      } catch (error) {
        if (signal.aborted) break;
        this.problem = describe(error);
        tries += 1;
      }
      const span =
        this.#facts === undefined || tries > 0 ? backoffMs(tries, backoffs.background) : identityMs;
      await gateway.clock.sleep(span * (0.75 + gateway.random() / 2), AbortSignal.any([signal, wake.signal]));
    }
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** To be called when Consul contradicts what it said in a timeline. Resolves when the next one is agreed on. */
  async fork(timeline: number, evidence: readonly ForkEvidence[]): Promise<void> {
    if (timeline < this.#timeline) return;
    // Another cluster contradicts everything, too. That is no fork.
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
    const { reader, phases, sourceId, tokenGiven } = this.#options;
    const self = await reader.self();
    const listed = await reader.servers();
    const servers = serverIds(listed);
    const id = sourceId ?? (await sourceIdentity(reader, self));
    const agreed = phases.source;
    const isSame = agreed === undefined || agreed.id === id || this.#knowsOneOf(agreed, servers);
    if (!isSame && servers.length < listed.length) {
      // A node may lack its id in the catalog for a moment. Then nobody can tell whose server it is.
      if (this.isReached) return;
      throw new Error('servers of Consul are in its catalog without their ids: waiting for them');
    }
    if (!isSame && this.#accepted !== id) {
      this.#isOther(agreed.id, id);
      return;
    }
    // The first timeline is 0 whoever writes it: the fleet's founding does so at the same time.
    const accepted = { id, timeline: agreed === undefined ? 0 : agreed.timeline + 1 };
    const source = isSame ? (agreed ?? accepted) : accepted;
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
    await this.#rememberServers(servers);
  }

  #isOther(expected: string, found: string): void {
    if (this.other?.found === found) return;
    const { gateway, evidence } = this.#options;
    this.other = { expected, found, sinceMs: gateway.clock.now() };
    gateway.log.error(
      { expected, found },
      'another cluster responds at the address of Consul: replication stopped',
    );
    evidence.mark('other-cluster', `expected ${expected}, found ${found}`);
  }

  /** A cluster replaces its servers one by one. One known server is enough for the same cluster. */
  #knowsOneOf(agreed: MigrationSource, servers: readonly string[]): boolean {
    return isKnownCluster([...(agreed.servers ?? []), ...this.#servers(agreed.id)], servers);
  }

  #servers(id: string): readonly string[] {
    const row = this.#options.gateway.view.get(Kind.copyProgress, id);
    const text = mirrorState(row?.value ?? null, id).cursors[serversCursor] ?? '';
    return text === '' ? [] : text.split('\n');
  }

  async #rememberServers(servers: readonly string[]): Promise<void> {
    const { id } = this.facts;
    const text = servers.join('\n');
    if (text === '') return;
    const { source } = this.#options.phases;
    const told = servers.slice(0, serversMax);
    if (source?.id === id && source.servers?.join('\n') !== told.join('\n')) {
      // Where it fails the next look tells them.
      await this.#set({ id, timeline: source.timeline, servers: told });
    }
    if (this.#servers(id).join('\n') === text) return;
    await this.#options.gateway.propose({
      kind: 'mirror-apply',
      source: id,
      timeline: this.#timeline,
      records: [],
      cursors: { [serversCursor]: text },
    });
  }

  /** Has the fleet agree on Consul. Resolves to why it did not, or to undefined. */
  async #set(source: MigrationSource): Promise<string | undefined> {
    const outcome = await this.#options.gateway.propose({ kind: 'migration-source', source });
    if (outcome.kind === 'migration') return undefined;
    const stored = this.#options.phases.source;
    if (stored?.id === source.id && stored.timeline >= source.timeline) return undefined;
    return 'message' in outcome ? outcome.message : outcome.kind;
  }
}
