import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { EvidenceSnapshot, SweepEvidence } from '../../report/evidence/snapshot.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { sourceIndexOf } from '../../../src/state/migration/source-index.ts';
import { sourceKey } from '../../../src/state/migration/rules.ts';
import type { MigrationKind, PhaseRule } from '../../../src/state/migration/phases.ts';
import { rowsInPages } from '../../../src/state/scan-rows.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import type { Zones } from '../../../src/state/zones/zones.ts';
import { prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { isGatewayKey } from '../../consul/rules/gateway-keys.ts';

/** What a count needs of the gateway. */
export interface ChangedContext {
  readonly view: ReadView;
  readonly zones: () => Zones;
  /** The rule that covers a key. */
  readonly ruleOf: (key: string) => PhaseRule | undefined;
  readonly monoMs: () => number;
}

/** A count is cached for this many times as long as it took, so counting uses a fiftieth of a core. */
const keptFactor = 50;
/** A gate relies on the count, which may have taken an hour because this gateway was frozen. */
const keptMsMax = 120_000;
const kindsOf: Readonly<Record<MigrationKind, readonly Kind[]>> = {
  kv: [Kind.kv],
  catalog: [Kind.node, Kind.service, Kind.check],
};

/** Evidence without the sweeps from before Consul's history was replaced. */
export function ofThisHistory(
  view: ReadView,
  evidence: EvidenceSnapshot,
  timeline: number,
): EvidenceSnapshot {
  const replacedMs = timeline === 0 ? 0 : (view.get(Kind.migration, sourceKey)?.stamp ?? 0) / 1000;
  const parts = evidence.parts.map((part) => ({
    ...part,
    sweeps: part.sweeps.filter(({ startedMs }) => startedMs >= replacedMs),
  }));
  return { ...evidence, parts };
}

/**
 * Counts the entries that changed since the newest sweep of their rule: rows, tombstones too, that have a greater index of
 * Consul than the sweep went through, or that this fleet decided after the sweep began.
 */
export class ChangedSinceSweep {
  readonly #context: ChangedContext;
  readonly #kept = new Map<
    string,
    { readonly sweep: SweepEvidence; readonly untilMs: number; readonly count: number }
  >();

  constructor(context: ChangedContext) {
    this.#context = context;
  }

  /** Null: not known, since none of the rules was swept, or a swept one is not copied. */
  async count(evidence: EvidenceSnapshot, rules: readonly PhaseRule[]): Promise<number | null> {
    const sweeps = evidence.parts.flatMap((part) => part.sweeps);
    let sum: number | null = null;
    for (const rule of rules) {
      const sweep = newestOf(sweeps, rule);
      if (sweep === undefined) continue;
      if (rule.phase === 'passthrough' || sweep.throughIndex === 0) return null;
      sum = (sum ?? 0) + (await this.#of(rule, sweep));
    }
    return sum;
  }

  async #of(rule: PhaseRule, sweep: SweepEvidence): Promise<number> {
    const { monoMs } = this.#context;
    const name = `${rule.of} ${rule.prefix}`;
    const kept = this.#kept.get(name);
    const startMs = monoMs();
    if (kept !== undefined && isSame(kept.sweep, sweep) && startMs < kept.untilMs) return kept.count;
    let count = 0;
    for (const kind of kindsOf[rule.of])
      count += await scheduler.run('counting changes for a report', this.#ofKind(kind, rule, sweep));
    const endMs = monoMs();
    const keptMs = Math.min(keptMsMax, (endMs - startMs) * keptFactor);
    this.#kept.set(name, { sweep, count, untilMs: endMs + keptMs });
    return count;
  }

  *#ofKind(kind: Kind, rule: PhaseRule, sweep: SweepEvidence): Steps<number> {
    const { view, zones, ruleOf } = this.#context;
    const end = kind === Kind.kv ? prefixEnd(rule.prefix) : undefined;
    let count = 0;
    yield* forEach(rowsInPages(view, kind, rule.prefix, end), (row) => {
      if (kind === Kind.kv) {
        const own = ruleOf(row.key);
        // A rule with a longer prefix covers the key.
        if (own?.of !== rule.of || own.prefix !== rule.prefix || isGatewayKey(row.key)) return;
      }
      if (hasChangedSince(zones(), row, sweep)) count += 1;
    });
    return count;
  }
}

function hasChangedSince(zones: Zones, row: Row, { throughIndex, startedMs }: SweepEvidence): boolean {
  const index = sourceIndexOf(zones, row);
  return index === undefined ? row.stamp > startedMs * 1000 : index > throughIndex;
}

function newestOf(sweeps: readonly SweepEvidence[], rule: PhaseRule): SweepEvidence | undefined {
  return sweeps
    .filter(({ of, prefix }) => of === rule.of && prefix === rule.prefix)
    .toSorted((a, b) => b.finishedMs - a.finishedMs)[0];
}

function isSame(a: SweepEvidence, b: SweepEvidence): boolean {
  return a.finishedMs === b.finishedMs && a.throughIndex === b.throughIndex;
}
