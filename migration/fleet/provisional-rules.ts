import { Kind } from '../../src/state/kinds.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { ruleAt, type PhaseFacts } from './replica-phases.ts';

/** Rows that are searched for data of this fleet's own. The value is an estimate. */
const rowsMax = 10_000;

/**
 * The rules that a fleet with `migration.source` uses until its first rules are written. Everything is in `passthrough`, so that
 * no client finds keys missing. A fleet that already has data of its own gets no provisional rules until it has a stored one.
 */
export class ProvisionalRules {
  readonly #gateway: GatewayPort;
  readonly #hasSource: boolean;
  #ownData: boolean | undefined;

  constructor(gateway: GatewayPort, hasSource: boolean) {
    this.#gateway = gateway;
    this.#hasSource = hasSource;
  }

  /** Whether this fleet had keys of its own before it was given a Consul: passthrough would hide them. */
  get hasOwnData(): boolean {
    this.#ownData ??= this.#findOwnData();
    return this.#ownData;
  }

  over(facts: PhaseFacts): PhaseFacts {
    if (facts.rules.length === 0) {
      if (!this.#hasSource || this.hasOwnData) return facts;
      // The owner of the root zone writes the first rules. They may exist already, and not have arrived yet.
      if (this.#gateway.ownerOf('') !== this.#gateway.nodeId) return facts;
    }
    // An operator's step may be stored before the first rules.
    const missing = (['kv', 'catalog'] as const).filter((of) => ruleAt(facts, of, '') === undefined);
    return { ...facts, rules: [...missing.map(provisional), ...facts.rules] };
  }

  #findOwnData(): boolean {
    for (const row of this.#gateway.view.range(Kind.kv, '', undefined, rowsMax)) {
      // Rows that were copied from Consul have term 0.
      if (row.value !== null && row.term > 0) return true;
    }
    return false;
  }
}

function provisional(of: PhaseRule['of']): PhaseRule {
  return {
    of,
    prefix: '',
    phase: 'passthrough',
    step: 0,
    term: 0,
    sinceMs: 0,
    byNode: '',
    reason: 'until the first rules are written',
    overridden: [],
    history: [],
  };
}
