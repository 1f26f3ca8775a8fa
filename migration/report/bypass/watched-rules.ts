import { authorityOf, isDual, type PhaseRule } from '../../../src/state/migration/phases.ts';
import type { PartContext } from '../../ports/parts.ts';
import { askAll, liveGateways } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';

const retryMs = 1000;
const stepWaitMs = 10_000;

/**
 * The rules under which the copier looks for writes that bypass the gateways. Each has Consul's index from the moment when all
 * gateways were known to make dual writes. A later write either came through a gateway, or bypassed them.
 */
export class WatchedRules {
  readonly #context: PartContext;
  /** By rule and term. */
  readonly #sinceIndexes = new Map<string, number>();
  readonly #wanted = new Set<string>();
  readonly #stops: (() => void)[] = [];
  #timeline: number | undefined;
  #stopping = new AbortController();
  #running: Promise<unknown> = Promise.resolve();

  constructor(context: PartContext) {
    this.#context = context;
    this.#timeline = context.phases.source?.timeline;
  }

  /** A term and a prefix of each rule. */
  get names(): readonly string[] {
    return [...this.#sinceIndexes.keys()];
  }

  /** Whether a write of a key with this index is to be explained. */
  isWatched(key: string, index: number): boolean {
    if (this.#sinceIndexes.size === 0) return false;
    const rule = this.#context.phases.ofKey(key);
    const since = rule === undefined ? undefined : this.#sinceIndexes.get(nameOf(rule));
    return since !== undefined && index > since;
  }

  start(): void {
    const { phases, copier } = this.#context;
    const update = (): void => this.#update();
    this.#stopping = new AbortController();
    this.#stops.push(phases.onChange(update), copier.onChange(update));
    update();
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    for (const stop of this.#stops.splice(0)) stop();
    await this.#running;
    this.#wanted.clear();
    this.#sinceIndexes.clear();
  }

  #update(): void {
    const { phases, copier } = this.#context;
    const { timeline } = phases.source ?? {};
    const isActive = copier.isThisGateway && phases.known;
    const rules = new Map(
      phases.rules.filter((rule) => isActive && isDualAtSource(rule)).map((rule) => [nameOf(rule), rule]),
    );
    for (const name of [...this.#wanted]) {
      // Indexes of another timeline do not compare.
      if (rules.has(name) && timeline === this.#timeline) continue;
      this.#wanted.delete(name);
      this.#sinceIndexes.delete(name);
    }
    this.#timeline = timeline;
    for (const [name, rule] of rules) {
      if (this.#wanted.has(name)) continue;
      this.#wanted.add(name);
      this.#running = Promise.allSettled([this.#running, this.#findIndex(name, rule)]);
    }
  }

  /** Waits until all gateways have applied the rule's step, and then takes Consul's index. */
  async #findIndex(name: string, { of, prefix, step }: PhaseRule): Promise<void> {
    const { gateway } = this.#context;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      const request = { of, prefix, step, waitMs: stepWaitMs };
      const answers = await askAll(gateway, liveGateways(gateway), calls.untilApplied, request);
      const index = answers.every(({ ok }) => ok) ? await this.#sourceIndex() : 0;
      if (index > 0) {
        if (this.#wanted.has(name)) this.#sinceIndexes.set(name, index);
        return;
      }
      await gateway.clock.sleep(retryMs, signal);
    }
  }

  /** The newest index of all keys, which Consul answers for a key that is not there. 0: not known. */
  async #sourceIndex(): Promise<number> {
    const index = await this.#context.consul?.index();
    return index?.ok === true ? index.value : 0;
  }
}

function isDualAtSource(rule: PhaseRule): boolean {
  return rule.of === 'kv' && isDual(rule.phase) && authorityOf(rule.phase) === 'source';
}

/** Changes when the rule enters the phases that write to both sides anew. */
function nameOf({ prefix, term }: PhaseRule): string {
  return `${term} ${prefix}`;
}
