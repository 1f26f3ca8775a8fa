import { Kind } from '../kinds.ts';
import type { MigrationKind, MigrationSource, PhaseRule } from './phases.ts';
import type { ReadView } from '../store.ts';
import { decodeValue } from '../values.ts';

/** Key of the register that describes Consul. */
export const sourceKey = 'source';

const catalogRuleKey = 'catalog';
const kvRulePrefix = 'kv/';

/** Key of a rule's register. */
export function ruleKey(of: MigrationKind, prefix: string): string {
  return of === 'catalog' ? catalogRuleKey : kvRulePrefix + prefix;
}

/**
 * What a migration's register covers, which decides the zone that it belongs to. The register of Consul belongs
 * to the root zone.
 */
export function subjectOf(key: string): { readonly of: MigrationKind; readonly prefix: string } {
  if (key === catalogRuleKey) return { of: 'catalog', prefix: '' };
  return { of: 'kv', prefix: key.startsWith(kvRulePrefix) ? key.slice(kvRulePrefix.length) : '' };
}

/** All rules, ordered by kind and prefix. */
export function phaseRules(view: ReadView): readonly PhaseRule[] {
  const rules: PhaseRule[] = [];
  for (const row of view.range(Kind.migration, '', undefined)) {
    if (row.value !== null && row.key !== sourceKey) rules.push(decodeValue<PhaseRule>(row.value));
  }
  return rules;
}

/** The Consul cluster that is migrated; undefined before one was set. */
export function migrationSource(view: ReadView): MigrationSource | undefined {
  const value = view.get(Kind.migration, sourceKey)?.value;
  return value ? decodeValue<MigrationSource>(value) : undefined;
}

/**
 * Finds the rule for a key: the one with the longest prefix that the key starts with. Costs one look-up per distinct
 * length of prefix.
 */
export class PhaseTable {
  readonly rules: readonly PhaseRule[];
  /** The catalog's rule. */
  readonly catalog: PhaseRule | undefined;
  readonly #kv = new Map<string, PhaseRule>();
  /** Lengths of the rules' prefixes, longest first. */
  readonly #lengths: readonly number[];

  constructor(rules: readonly PhaseRule[]) {
    this.rules = rules;
    this.catalog = rules.find(({ of }) => of === 'catalog');
    for (const rule of rules) if (rule.of === 'kv') this.#kv.set(rule.prefix, rule);
    const lengths = new Set([...this.#kv.keys()].map(({ length }) => length));
    this.#lengths = [...lengths].toSorted((a, b) => b - a);
  }

  /** The rule of exactly this prefix. */
  get(of: MigrationKind, prefix: string): PhaseRule | undefined {
    return of === 'catalog' ? this.catalog : this.#kv.get(prefix);
  }

  /** The rule for a key; undefined when no migration covers it. */
  ofKey(key: string): PhaseRule | undefined {
    return this.#longest(key, key.length);
  }

  /** The rule around a rule of this prefix; undefined when there is none. */
  enclosing(prefix: string): PhaseRule | undefined {
    return this.#longest(prefix, prefix.length - 1);
  }

  /** The rule for a prefix, which may be one of exactly this prefix, and all rules below the prefix. */
  under(prefix: string): readonly PhaseRule[] {
    const own = this.ofKey(prefix);
    const below = [...this.#kv.values()].filter((rule) => rule !== own && rule.prefix.startsWith(prefix));
    return own === undefined ? below : [own, ...below];
  }

  #longest(key: string, lengthMax: number): PhaseRule | undefined {
    for (const length of this.#lengths) {
      if (length > lengthMax) continue;
      const rule = this.#kv.get(key.slice(0, length));
      if (rule !== undefined) return rule;
    }
    return undefined;
  }
}
