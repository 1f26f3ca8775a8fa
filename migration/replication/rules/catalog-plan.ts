// The rule "read twice, then agree" of catalog-decision.ts, for nodes, services and checks together. `migrate copy` applies it
// to one node at a time.

import type { Steps } from '../../../src/kernel/steps.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';
import { agreeOnCatalog, type CatalogDifference, type SecondReading } from './catalog-decision.ts';
import type { ForkEvidence, Tombstone } from './leaf-decision.ts';
import type { Stored } from './stored.ts';

export const catalogKinds = ['node', 'service', 'check'] as const;

export type ByKind<T> = Readonly<Record<CatalogKind, T>>;

export function byKind<T>(of: (kind: CatalogKind) => T): ByKind<T> {
  return { node: of('node'), service: of('service'), check: of('check') };
}

/** What is to be done with the entries of one kind. */
export interface CatalogPlan {
  readonly difference: CatalogDifference;
  readonly deletes: readonly Tombstone[];
}

export type AgreedPlan =
  | { readonly kind: 'plan'; readonly plan: ByKind<CatalogPlan> }
  | { readonly kind: 'fork'; readonly evidence: readonly ForkEvidence[] };

/** Undefined: the reading lacks or contradicts a stored entry, so a second reading is needed. */
export function planOfOneReading(first: ByKind<CatalogDifference>): ByKind<CatalogPlan> | undefined {
  if (catalogKinds.some((kind) => first[kind].absent.length + first[kind].suspects.length > 0))
    return undefined;
  return byKind((kind) => ({ difference: first[kind], deletes: [] }));
}

/** A contradiction in one kind of entry makes a fork of the whole catalog (rule R3). */
export function* planOfTwoReadings(
  timeline: number,
  term: number,
  stored: ByKind<readonly Stored[]>,
  first: ByKind<CatalogDifference>,
  second: ByKind<SecondReading>,
): Steps<AgreedPlan> {
  const plan = { ...byKind((kind): CatalogPlan => ({ difference: first[kind], deletes: [] })) };
  const evidence: ForkEvidence[] = [];
  for (const kind of catalogKinds) {
    const decision = yield* agreeOnCatalog(timeline, term, stored[kind], first[kind], second[kind]);
    if (decision.kind === 'fork') evidence.push(...decision.evidence);
    else plan[kind] = { difference: decision.difference, deletes: decision.tombstones };
  }
  return evidence.length > 0 ? { kind: 'fork', evidence } : { kind: 'plan', plan };
}
