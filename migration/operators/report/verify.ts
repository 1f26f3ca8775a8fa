import type { MigrationKind } from '../../../src/state/migration/phases.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';
import { namesOfDifference } from '../../report/compare/entries.ts';
import type { SweepResult } from '../../report/compare/sweep.ts';
import type { Row as TallyRow } from '../../report/compare/tally.ts';
import type { SweepEvidence } from '../../report/evidence/snapshot.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { VerifyRequest } from '../request-bodies.ts';
import {
  catalogKinds,
  type CatalogVerification,
  type DifferenceCounts,
  type Verification,
} from './verification.ts';

/** The most differing entries that a response lists. */
const shownMax = 100;
/** How many of these may name nodes that were not compared. */
const leftOutMax = 10;

/** Compares everything below a prefix. If that is a rule's prefix, the result counts for its gate. Never rejects. */
export type SweepRule = (
  of: MigrationKind,
  prefix: string,
  onDone?: (result: SweepResult) => void,
) => Promise<SweepEvidence>;

/** Compares keys, the catalog, or both, with the same sweep that the gate `report-sweep` judges. */
export async function verify(
  { phases }: PartContext,
  sweep: SweepRule,
  { prefix, kind }: VerifyRequest,
): Promise<Verification> {
  const isMoved = phases.catalog !== undefined && !['passthrough', 'final'].includes(phases.catalog.phase);
  const wantsKeys = kind !== 'catalog';
  const wantsCatalog = kind === 'catalog' || (kind === undefined && prefix === '' && isMoved);
  const keys = wantsKeys ? await verifyKeys(sweep, prefix) : noKeys;
  const catalog = wantsCatalog ? await verifyCatalog(sweep) : null;
  const of: MigrationKind[] = [
    ...(wantsKeys ? ['kv' as const] : []),
    ...(wantsCatalog ? ['catalog' as const] : []),
  ];
  return { of, ...keys, catalog };
}

type KeyVerification = Omit<Verification, 'of' | 'catalog'>;

const noKeys: KeyVerification = {
  compared: 0,
  equal: 0,
  missing: 0,
  extra: 0,
  different: 0,
  keys: [],
  tookMs: 0,
};

/** Rejects if some keys could not be read. The result has no field for that, and its counts would look like equality. */
async function verifyKeys(sweep: SweepRule, prefix: string): Promise<KeyVerification> {
  let result: SweepResult | undefined;
  const { failure, filtered, startedMs, finishedMs } = await sweep('kv', prefix, (found) => (result = found));
  if (result === undefined) throw new Error(failure);
  if (filtered) throw new Error('the token may not see all keys below the prefix');
  const differing = result.tally.samples().filter(({ outcome }) => outcome !== 'transient');
  return {
    ...countedOf(result.tally.rows()),
    keys: differing.slice(0, shownMax).map(({ key }) => key),
    tookMs: finishedMs - startedMs,
  };
}

/**
 * Compares all nodes, services and checks of both sides, as clients see them. Not compared are Consul's servers (the
 * service `consul`), the gateways' own nodes, and the nodes that show gateways at Consul.
 */
async function verifyCatalog(sweep: SweepRule): Promise<CatalogVerification> {
  let result: SweepResult | undefined;
  const evidence = await sweep('catalog', '', (found) => (result = found));
  const rows = result?.tally.rows() ?? [];
  const kinds = Object.fromEntries(
    catalogKinds.map((kind) => [kind, countedOf(rows.filter((row) => row.kind === kind))]),
  ) as Record<CatalogKind, DifferenceCounts>;
  const entries = (result?.tally.samples() ?? [])
    .filter(({ outcome }) => outcome !== 'transient')
    .map(({ outcome, entry, key, difference }) => {
      const fields = namesOfDifference(difference.source, difference.target);
      const how = outcome === 'persistent' ? difference.kind : outcome;
      return `${entry} ${key}: ${how}${fields.length === 0 ? '' : ` (${fields.join(', ')})`}`;
    });
  return {
    ...countedOf(rows),
    kinds,
    entries: [...(result?.nodesLeftOut ?? []).slice(0, leftOutMax), ...entries].slice(0, shownMax),
    tookMs: evidence.finishedMs - evidence.startedMs,
    failure:
      evidence.failure === '' && evidence.filtered ? 'the token may not see all entries' : evidence.failure,
  };
}

function countedOf(rows: readonly TallyRow[]): DifferenceCounts {
  const sum = (of: (row: TallyRow) => number): number => rows.reduce((all, row) => all + of(row), 0);
  const missing = sum(({ byKind }) => byKind.missing);
  const extra = sum(({ byKind }) => byKind.extra);
  return {
    compared: sum(({ compared }) => compared),
    equal: sum(({ matched, transient }) => matched + transient),
    missing,
    extra,
    different: sum(({ byKind }) => Object.values(byKind).reduce((a, b) => a + b, 0)) - missing - extra,
    unsettled: sum(({ indeterminate, unchecked }) => indeterminate + unchecked),
  };
}
