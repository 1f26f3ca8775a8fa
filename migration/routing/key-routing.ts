import { authorityOf, readerOf, type PhaseRule } from '../../src/state/migration/phases.ts';
import type { Phases } from '../ports/parts.ts';

export type Side = 'source' | 'here';

/** Which side owns a set of keys, and which side serves reads of them; undefined: each side for some of them. */
export interface KeyRouting {
  readonly rules: readonly PhaseRule[];
  readonly authority: Side | undefined;
  readonly reader: Side | undefined;
}

/** Keys that no rule is about are this fleet's. */
const withoutRule: KeyRouting = { rules: [], authority: 'here', reader: 'here' };

export function routingOfKey(phases: Pick<Phases, 'ofKey'>, key: string): KeyRouting {
  const rule = phases.ofKey(key);
  if (rule === undefined) return withoutRule;
  return { rules: [rule], authority: authorityOf(rule.phase), reader: readerOf(rule.phase) };
}

/** The routing of all keys below a prefix. */
export function routingBelow(phases: Phases, prefix: string): KeyRouting {
  const rules = phases.under(prefix);
  const others: readonly Side[] = phases.ofKey(prefix) === undefined ? ['here'] : [];
  return {
    rules,
    authority: commonSide([...others, ...rules.map(({ phase }) => authorityOf(phase))]),
    reader: commonSide([...others, ...rules.map(({ phase }) => readerOf(phase))]),
  };
}

export function joinRoutings(routings: readonly KeyRouting[]): KeyRouting {
  const rules = new Map(routings.flatMap((each) => each.rules.map((rule) => [rule.prefix, rule] as const)));
  return {
    rules: [...rules.values()],
    authority: commonSide(routings.map(({ authority }) => authority)),
    reader: commonSide(routings.map(({ reader }) => reader)),
  };
}

function commonSide(sides: readonly (Side | undefined)[]): Side | undefined {
  const [first] = sides;
  return sides.every((side) => side === first) ? first : undefined;
}
