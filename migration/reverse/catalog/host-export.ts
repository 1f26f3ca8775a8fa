import type { ReadView } from '../../../src/state/store.ts';
import { lightAgentNames } from '../../ports/names-here.ts';
import { gatewayNodePrefix } from '../../consul/rules/gateway-names.ts';
import { lightAgentNode } from '../rules/wanted-nodes.ts';
import { someAtOnce } from './some-at-once.ts';
import type { SourceEntries } from './source-entries.ts';

/** Unchanged hosts that one round sends, so that a change does not wait behind thousands. Guess. */
const backlogPerRound = 100;

/**
 * Registers the nodes of light agents at Consul. There may be thousands, so a round sends only those that have changed, and
 * a part of a backlog. The backlog has all hosts when this gateway starts to copy; later, each verification adds those that
 * Consul lacks, and the next hundred of the others.
 */
export class HostExport {
  readonly #view: ReadView;
  readonly #entries: SourceEntries;
  readonly #changed = new Set<string>();
  readonly #backlog = new Set<string>();
  /** How many hosts verifications have added to the backlog. Undefined: there was none yet. */
  #verified: number | undefined;

  constructor(view: ReadView, entries: SourceEntries) {
    this.#view = view;
    this.#entries = entries;
  }

  get hasBacklog(): boolean {
    return this.#backlog.size > 0;
  }

  /** `name`: in lower case. */
  noteChange(name: string): void {
    this.#changed.add(name);
  }

  /** Another gateway does the export now. */
  forget(): void {
    this.#changed.clear();
    this.#backlog.clear();
    this.#verified = undefined;
  }

  /** `atSource`: the nodes that Consul shows for the fleet, in lower case. */
  async verify(atSource: ReadonlySet<string>): Promise<void> {
    const names = await lightAgentNames(this.#view);
    const from = (this.#verified ?? 0) % Math.max(1, names.length);
    const due = this.#verified === undefined ? names : names.slice(from, from + backlogPerRound);
    for (const name of [...names.filter((each) => !atSource.has(gatewayNodePrefix + each)), ...due])
      this.#backlog.add(name);
    this.#verified = from + due.length;
  }

  /** Rejects when Consul can decide nothing at the moment. */
  async round(): Promise<void> {
    const names = new Set([...this.#changed, ...[...this.#backlog].slice(0, backlogPerRound)]);
    await someAtOnce([...names], async (name) => {
      this.#changed.delete(name);
      this.#backlog.delete(name);
      let isDone = false;
      try {
        const wanted = lightAgentNode(this.#view, name);
        isDone = wanted === undefined || (await this.#entries.replaceNode(wanted));
      } finally {
        if (!isDone) this.#changed.add(name);
      }
    });
  }
}
