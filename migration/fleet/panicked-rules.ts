import { z } from 'zod';
import { decode, encode } from '../../src/kernel/codec.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { PhaseFacts } from './replica-phases.ts';

const key = 'panicked';
/** By kind and prefix: the step that the rule was at. */
const schema = z.record(z.string(), z.number());

/**
 * Rules that an operator's panic has put into `passthrough` at this gateway, without waiting for the zone's owner. They are
 * stored, so they survive a restart. After the rule's next step, its register applies again.
 */
export class PanickedRules {
  readonly #gateway: Pick<GatewayPort, 'view' | 'propose'>;
  #steps: Readonly<Record<string, number>>;

  constructor(gateway: Pick<GatewayPort, 'view' | 'propose'>) {
    this.#gateway = gateway;
    const value = gateway.view.get(Kind.sharedValue, key)?.value;
    this.#steps = value === null || value === undefined ? {} : schema.parse(decode(value));
  }

  /** Takes effect at once. Resolves when it is stored. */
  async add(rules: readonly PhaseRule[]): Promise<void> {
    this.#steps = { ...this.#steps, ...Object.fromEntries(rules.map((rule) => [nameOf(rule), rule.step])) };
    const puts = [{ kind: Kind.sharedValue, key, value: encode(this.#steps) }];
    await this.#gateway.propose({ kind: 'local', puts, deletes: [], catalog: [] });
  }

  /** Whether the rule is in passthrough by a panic that its register does not show. */
  has(rule: PhaseRule): boolean {
    return this.#steps[nameOf(rule)] === rule.step;
  }

  over(facts: PhaseFacts): PhaseFacts {
    return {
      ...facts,
      rules: facts.rules.map((rule) =>
        this.has(rule) && rule.phase !== 'passthrough' ? panicked(rule) : rule,
      ),
    };
  }
}

/** The previous phase is added to the rule's history, because the history tells whether Consul has a term key. */
function panicked(rule: PhaseRule): PhaseRule {
  const { phase, step, sinceMs, byNode, reason, overridden } = rule;
  const past = { phase, step, sinceMs, byNode, reason, overridden };
  return { ...rule, phase: 'passthrough', history: [past, ...rule.history] };
}

function nameOf({ of, prefix }: PhaseRule): string {
  return `${of} ${prefix}`;
}
