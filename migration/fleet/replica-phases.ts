// What the gateways of a migration know in common: the rules, the copier, and each other's state.
//
// Promise: a gateway routes by the newest rules that it can know.
//
// Mechanism: rules are replicated registers, which this file reads. A panic (panicked-rules.ts) and a fleet's first start
// (provisional-rules.ts) are laid over them. peers.ts polls what the other gateways have applied, and copier.ts chooses the
// copier from that.
//
// Invariant: after a start, a gateway serves no rule until it has the steps that the reachable gateways have applied, or a short
// time limit has passed (learn-phases.ts).

import { PhaseTable } from '../../src/state/migration/rules.ts';
import { clientRules, type MigrationSource, type PhaseRule } from '../../src/state/migration/phases.ts';
import { isOver } from '../ports/is-over.ts';
import type { Phases } from '../ports/parts.ts';

/** The rules and Consul, as the registers have them. */
export interface PhaseFacts {
  readonly rules: readonly PhaseRule[];
  readonly source: MigrationSource | undefined;
}

/** The rules as this replica has them, by key. `refresh` reads them again. */
export class ReplicaPhases implements Phases {
  readonly #read: () => PhaseFacts;
  readonly #listeners = new Set<() => void>();
  #facts: PhaseFacts;
  #table: PhaseTable;
  #known = false;

  constructor(read: () => PhaseFacts) {
    this.#read = read;
    this.#facts = read();
    this.#table = new PhaseTable(this.#facts.rules);
  }

  get known(): boolean {
    return this.#known;
  }

  becameKnown(): void {
    if (this.#known) return;
    this.#known = true;
    this.#tell();
  }

  get rules(): readonly PhaseRule[] {
    return this.#facts.rules;
  }

  get source(): MigrationSource | undefined {
    return this.#facts.source;
  }

  get catalog(): PhaseRule | undefined {
    return this.#table.catalog;
  }

  ofKey(key: string): PhaseRule | undefined {
    return this.#table.ofKey(key);
  }

  under(prefix: string): readonly PhaseRule[] {
    const rules = this.#table.under(prefix);
    // A failed rehearsal leaves its rule behind. After the migration, that rule must not cause lists to be forwarded to Consul.
    return rules.length > 1 && isOver(this) ? clientRules(rules) : rules;
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Reads the registers again: to be called when they changed. */
  refresh(): void {
    this.#facts = this.#read();
    this.#table = new PhaseTable(this.#facts.rules);
    this.#tell();
  }

  #tell(): void {
    for (const listener of this.#listeners) listener();
  }
}

/** The rule of exactly this prefix. */
export function ruleAt(
  phases: Pick<Phases, 'rules'>,
  of: PhaseRule['of'],
  prefix: string,
): PhaseRule | undefined {
  return phases.rules.find((rule) => rule.of === of && rule.prefix === prefix);
}
