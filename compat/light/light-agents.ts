import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { Steps } from '../../src/kernel/steps.ts';
import { attachedNodes, isAttachedNode } from '../../src/state/catalog/attached-nodes.ts';
import { serfHealth } from '../../src/state/catalog/find-check.ts';
import { keySeparator } from '../../src/state/catalog/key.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import type { MemberInfo } from '../agent/agent-port.ts';
import { lightMember } from '../agent/light-member.ts';
import { Attachments, type AttachmentsOptions } from './attachments.ts';
import type { LightAgentsPort, NameSearch } from './light-agents-port.ts';
import { tickMs } from './silent-hosts.ts';
import { StrandedHosts, type StrandedHostsOptions } from './stranded-hosts.ts';

export interface LightAgentsOptions extends AttachmentsOptions, Omit<StrandedHostsOptions, 'monoMs'> {
  readonly view: ReadView;
  readonly onCommit: (listener: (touched: ReadonlySet<string>) => void) => () => void;
  readonly scheduler: Pick<Scheduler, 'run'>;
  readonly searchNames: NameSearch;
}

const nodeTopic = topic.node('');

/** A gateway's side of light agents: those attached to it, and the nodes of all others. Time and commits come through its options. */
export class LightAgents implements LightAgentsPort {
  readonly attachments: Attachments;
  readonly searchNames: NameSearch;
  readonly #options: LightAgentsOptions;
  readonly #stranded: StrandedHosts;
  #stopHearing = (): void => undefined;
  #cancelTick = (): void => undefined;
  #isStopped = false;

  constructor(options: LightAgentsOptions) {
    this.#options = options;
    this.searchNames = options.searchNames;
    this.attachments = new Attachments(options);
    this.#stranded = new StrandedHosts({ ...options, monoMs: () => options.ports.nowMs() });
  }

  /** The number of light agents in the datacenter, failed ones included. */
  get size(): number {
    return this.#stranded.size;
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
    return isAttachedNode(this.#options.view, node) ? this.#stranded.forceLeave(node) : undefined;
  }

  #changed(key: string): void {
    this.attachments.nodeChanged(key);
    this.#stranded.nodeChanged(key);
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
      this.attachments.tick();
      this.#stranded.tick();
    });
  }
}
