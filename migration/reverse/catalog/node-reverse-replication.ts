import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import { nameAtConsul } from '../../consul/rules/gateway-nodes.ts';
import { lightAgentNames } from '../../ports/local-keys.ts';
import { someAtOnce } from '../../ports/some-at-once.ts';
import { changedNode, changedNodeNames, lightAgentNode, type WantedNode } from '../rules/wanted-nodes.ts';
import type { SourceEntries } from './source-entries.ts';
import { serfHealth } from '../../../src/state/catalog/find-check.ts';
import type { ConsulContext } from '../../ports/parts.ts';
import { yieldToAgent } from './returned-agents.ts';
import { isAttachedNode } from '../../../src/state/catalog/attached-nodes.ts';

/** Nodes that one round compares with Consul, so that a change does not wait behind thousands. */
const comparedPerRound = 50;
/** This many failed hosts are looked up at Consul in turn, at this interval, to find those on which Consul's agent is back. */
const [failedPerLook, failedLookMs] = [10, 5000];

/** Whether a row of the catalog was written at the gateways. Undefined: Consul owns the catalog, and only light agents are exported. */
export type IsChanged = ((row: Row) => boolean) | undefined;

/**
 * Exports the nodes of light agents, and after the catalog's cutover the nodes on which clients have changed something. There may
 * be thousands, so a round sends only what has changed. What Consul has lost is found by reading: each round also compares a part
 * of a backlog. All names are in lower case.
 */
export class NodeReverseReplication {
  readonly #context: ConsulContext;
  readonly #view: ReadView;
  readonly #entries: SourceEntries;
  readonly #changed = new Set<string>();
  readonly #backlog = new Set<string>();
  /** The exported nodes, beginning with the one that was compared longest ago. */
  readonly #known = new Map<string, 'host' | 'new' | 'kept' | 'external'>();
  /** The nodes of which Consul refuses an entry. */
  readonly #refused = new Set<string>();

  /** The failed hosts, beginning with the one that was looked up longest ago. */
  readonly #failed = new Set<string>();
  #lookedMs = -Infinity;

  constructor(context: ConsulContext, entries: SourceEntries) {
    this.#context = context;
    this.#view = context.gateway.view;
    this.#entries = entries;
  }

  /** When a round is needed although nothing has changed. */
  get dueInMs(): number {
    return this.#failed.size === 0
      ? Infinity
      : this.#lookedMs + failedLookMs - this.#context.gateway.clock.monoMs();
  }

  get hasBacklog(): boolean {
    return this.#backlog.size > 0;
  }

  /** How many nodes have changes that were not sent yet. */
  get pending(): number {
    return this.#changed.size;
  }

  wasHost(name: string): boolean {
    return (this.#known.get(name) ?? 'external') !== 'external';
  }

  noteChange(name: string): void {
    this.#changed.add(name);
  }

  /** Another gateway does the export now. */
  forget(): void {
    for (const names of [this.#changed, this.#backlog, this.#known, this.#refused, this.#failed])
      names.clear();
  }

  /** Consul has owned the external nodes meanwhile. */
  forgetExternal(): void {
    for (const [name, kind] of this.#known) if (kind === 'external') this.#entries.forgetNode(name);
  }

  async compareAll(isChanged: IsChanged): Promise<void> {
    const task = 'comparing the catalog for reverse replication';
    const external = isChanged ? await scheduler.run(task, changedNodeNames(this.#view, isChanged)) : [];
    for (const name of [...external, ...(await lightAgentNames(this.#view))]) this.#backlog.add(name);
  }

  /** Compares the hosts that Consul lacks, and the next few of all nodes. `atSource`: the nodes that Consul shows for the fleet. */
  compareSome(atSource: ReadonlySet<string>): void {
    for (const [at, [name, kind]] of [...this.#known].entries()) {
      if (
        at < 2 * comparedPerRound ||
        ((kind === 'host' || kind === 'new') && !atSource.has(nameAtConsul(this.#view, name)))
      )
        this.#backlog.add(name);
    }
  }

  /** Rejects when Consul cannot process writes at the moment. */
  async round(isChanged: IsChanged): Promise<void> {
    const names = new Set([
      ...this.#changed,
      ...this.#refused,
      ...[...this.#backlog].slice(0, comparedPerRound),
    ]);
    const isDue = this.#failed.size === 0 || this.dueInMs <= 0;
    if (isDue) this.#lookedMs = this.#context.gateway.clock.monoMs();
    const toLookUp = isDue ? [...this.#failed].slice(0, failedPerLook) : [];
    await someAtOnce([...names], async (name) => {
      this.#changed.delete(name);
      const isCompared = this.#backlog.delete(name);
      try {
        if (await this.#export(name, isChanged, isCompared)) this.#refused.delete(name);
        else if (!this.#refused.has(name)) {
          // Consul may have lost the node or the service that the entry belongs to.
          if (!isCompared) this.#backlog.add(name);
          this.#refused.add(name);
        }
        if (this.#hasFailed(name) && !this.#failed.has(name)) {
          this.#failed.add(name);
          toLookUp.push(name);
        }
      } catch (error) {
        (isCompared ? this.#backlog : this.#changed).add(name);
        throw error;
      }
    });

    await someAtOnce(toLookUp, (name) => this.#lookForAgent(name, isChanged));
  }

  #hasFailed(name: string): boolean {
    return isAttachedNode(this.#view, name) && serfHealth(this.#view, name)?.status === 'critical';
  }

  async #lookForAgent(name: string, isChanged: IsChanged): Promise<void> {
    this.#failed.delete(name);
    if (!this.#hasFailed(name)) return;
    this.#failed.add(name);
    if (isChanged === undefined)
      await yieldToAgent(this.#context.gateway, name, () => this.#entries.readUnmarking(name));
  }

  /** Returns whether Consul has taken everything. */
  async #export(name: string, isChanged: IsChanged, isCompared: boolean): Promise<boolean> {
    const host = lightAgentNode(this.#view, name);
    const wanted = host ?? (isChanged && changedNode(this.#view, name, isChanged));
    // The list of the fleet's nodes at Consul lacks one whose metadata a client has just replaced.
    if (host === undefined && this.#known.get(name) === 'new') await this.#entries.removeOwnName(name);
    if (this.#known.get(name) === 'kept' && !isAttachedNode(this.#view, name))
      await this.#entries.unmark(name);
    if (isCompared || wanted === undefined) this.#known.delete(name);
    if (wanted === undefined) {
      this.#entries.forgetNode(name);
      return true;
    }
    this.#known.set(name, host === undefined ? 'external' : kindOf(host));
    if (wanted === 'removed') return this.#entries.removeNode(name, isCompared);
    if (isCompared) await this.#entries.compare(wanted);
    return host === undefined ? this.#entries.registerNode(wanted) : this.#entries.replaceNode(wanted);
  }
}

function kindOf({ kept, hasOwnName }: WantedNode): 'host' | 'new' | 'kept' {
  if (kept !== undefined) return 'kept';
  return hasOwnName ? 'new' : 'host';
}
