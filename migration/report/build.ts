import { rehearsalPrefix } from '../../src/state/migration/phases.ts';
import { distinctCount, shareOf } from './evidence/distinct.ts';
import { addHistogram, emptyHistogram } from './evidence/histogram.ts';
import type {
  EvidenceCell,
  EvidencePart,
  EvidenceSnapshot,
  Guarantee as CheckedGuarantee,
  ScopeEvidence,
  SweepEvidence,
} from './evidence/snapshot.ts';
import { sumScopes, type ScopeSum } from './evidence/sums.ts';
import { countedOf, groupBy, quantilesOf, rateOf, type CountedCells } from './counts.ts';
import { decisionOf } from './decision.ts';
import { listDifferences } from './differences.ts';
import { evaluateGates } from './gate-table.ts';
import { reportMinor, reportSchemaName, type Guarantee, type Report } from './model.ts';
import { iso } from './number-text.ts';
import type { RunFacts } from './run-facts.ts';
import { samplesOf } from './samples.ts';
import { defaultThresholds, type Thresholds } from './thresholds.ts';
import { continuousMs, marksOf, countsOverTime } from './over-time.ts';
import { notesOf, verdictOf } from './verdict.ts';
import { ownFailures } from './responses.ts';
import { staleRate } from './staleness.ts';

/**
 * Makes a report of the evidence of all gateways. Pure: equal arguments give equal reports. With `facts.scope` only the
 * evidence of that rule counts, so that a cutover is judged by its own prefix.
 */
export function buildReport(
  evidence: EvidenceSnapshot,
  facts: RunFacts,
  thresholds: Thresholds = defaultThresholds,
): Report {
  const parts = evidence.parts.map((part) => scoped(part, facts.scope));
  const rules = facts.rules.filter((rule) => inScope(rule, facts.scope));
  const cells = parts.flatMap((part) => part.cells);
  const scopes = parts.flatMap((part) => part.scopes);
  const counted = countedOf(cells);
  const scope = sumScopes(scopes);
  const { sum } = counted;
  const { staleness: copy, staleReads } = scope;
  const endedMs =
    facts.window?.isPast === true ? Math.max(0, ...parts.map((part) => part.untilMs)) : facts.atMs;
  const startedMs = Math.min(endedMs, ...parts.map((part) => part.sinceMs));
  const compared = rules.filter(({ phase }) => phase === 'shadow' || phase === 'local-reads');
  const differences = listDifferences(parts, facts);
  const names = new Map(
    differences.flatMap(({ key }) => (key.key === undefined ? [] : [[key.hmac, key.key]])),
  );
  const coverage = coverageOf(parts, scopes, scope, rules);
  const timeline = countsOverTime(parts);
  const responses = responsesOf(parts);
  const report: Report = {
    schema: reportSchemaName,
    minor: reportMinor,
    verdict: { result: 'unknown', reasons: [] },
    run: {
      ...runOf(
        parts,
        facts,
        rules,
        { startedMs, endedMs },
        scope,
        names.size +
          (facts.operations.contested?.keys.length ?? 0) +
          (facts.operations.bypassed?.length ?? 0) >
          0,
      ),
      window: facts.window && windowOf(facts.window, thresholds),
    },
    coverage: {
      ...coverage,
      failed: scope.coverage.failed + ownFailures(responses),
      shares: sharesOf(parts, coverage, facts.keys),
      absent: absentOf(evidence, facts),
      continuousMs: Math.min(
        endedMs - startedMs,
        continuousMs(timeline, compared.length > 0 ? compared : rules, endedMs),
      ),
    },
    totals: totalsOf(counted, scope),
    prefixes: prefixRows(cells, scopes),
    endpoints: endpointRows(cells, scopes),
    gateways: gatewayRows(parts, facts),
    histograms: {
      staleness: staleReads,
      latency: counted.latency,
      open: sum.openMs,
    },
    staleness: {
      low: { ...quantilesOf(copy.low), n: copy.exact + copy.bounded },
      high: { ...quantilesOf(copy.high), n: copy.exact + copy.bounded },
    },
    sessions: {
      readYourWrites: guaranteeOf(scope.sessions.readYourWrites),
      monotonicReads: guaranteeOf(scope.sessions.monotonicReads),
      indexRegressions: guaranteeOf(scope.sessions.indexRegressions),
      forgotten: scope.sessions.forgotten,
    },
    lin: {
      ...scope.linearizable,
      rate: rateOf(scope.linearizable.no, scope.linearizable.yes + scope.linearizable.no),
    },
    gamma: {
      writes: scope.gamma.writes,
      violations: scope.gamma.violations,
      rate: rateOf(scope.gamma.violations, scope.gamma.writes),
      badness: quantilesOf(scope.gamma.badness),
    },
    timeline,
    marks: marksOf(parts, facts.marks, facts.scope).filter(
      ({ at }) => at >= iso(startedMs) && at <= iso(endedMs),
    ),
    responses,
    operations: facts.operations,
    probes: probesOf(parts),
    differences,
    samples: samplesOf(parts).map((sample) => {
      const name = names.get(sample.key.hmac);
      return name === undefined ? sample : { ...sample, key: { ...sample.key, key: name } };
    }),
    gate: [],
    notes: [],
  };
  const judged = {
    ...report,
    verdict: verdictOf(report, thresholds),
    notes: notesOf(report, parts, facts),
  };
  // A trial takes no step, so it has no gates.
  if (facts.isTrial === true) return judged;
  const gated = { ...judged, gate: evaluateGates(judged, thresholds, facts.atMs) };
  return { ...gated, decision: decisionOf(gated) };
}

function responsesOf(parts: readonly EvidencePart[]): Report['responses'] {
  if (parts.every(({ responses }) => responses === undefined)) return undefined;
  return parts.flatMap(({ gateway, responses = [] }) =>
    responses.map((each) => ({ gateway: gateway.name, ...each })),
  );
}

function windowOf(
  { kind, restarts }: NonNullable<RunFacts['window']>,
  { gate }: Thresholds,
): Report['run']['window'] {
  return {
    kind,
    evidenceMs: gate.evidenceMs ?? undefined,
    restarts: restarts.map(({ rule, atMs, by, reason }) => ({
      rule: rule ?? undefined,
      at: iso(atMs),
      by,
      reason,
    })),
  };
}

/** Which share of the distinct requests, clients and keys was compared. `keys`: how many there are, if that is known. */
function sharesOf(
  parts: readonly EvidencePart[],
  coverage: Report['coverage'],
  keys: number | undefined,
): Report['coverage']['shares'] {
  const distinct = parts.flatMap((part) => part.distinct ?? []);
  const sweeps = (coverage.sweeps ?? []).filter(({ of, failure }) => of === 'kv' && failure === '');
  const swept = sweeps.reduce((sum, sweep) => sum + sweep.compared, 0);
  const seen = Math.max(keys ?? 0, swept);
  return {
    requests: distinct.length === 0 ? undefined : shareOf(distinct.map((each) => each.requests)),
    clients: distinct.length === 0 ? undefined : shareOf(distinct.map((each) => each.clients)),
    keys: seen === 0 ? undefined : { seen, compared: Math.min(seen, Math.max(swept, coverage.keys ?? 0)) },
  };
}

function probesOf(parts: readonly EvidencePart[]): Report['probes'] {
  const probes = parts.flatMap((part) => part.probes);
  if (probes.length === 0) return undefined;
  const writes = emptyHistogram();
  for (const probe of probes) addHistogram(writes, probe.writes);
  return {
    finishedAt: iso(Math.max(...probes.map(({ finishedMs }) => finishedMs))),
    repeated: probes.reduce((sum, { repeated }) => sum + repeated, 0),
    differed: probes.reduce((sum, { differed }) => sum + differed, 0),
    writes: quantilesOf(writes),
  };
}

/** Names of the gateways that gave no evidence: they did not respond, or were not asked. */
function absentOf(evidence: EvidenceSnapshot, facts: RunFacts): readonly string[] {
  const told = new Set(evidence.parts.map((part) => part.gateway.id));
  const silent = facts.gateways.filter((gateway) => gateway.alive && !told.has(gateway.id));
  return [...new Set([...evidence.absent, ...silent.map((gateway) => gateway.name)])].toSorted();
}

type Rule = { readonly of: string; readonly prefix: string };

function inScope(rule: Rule, scope: Rule | undefined): boolean {
  return scope === undefined || (rule.of === scope.of && rule.prefix === scope.prefix);
}

function scoped(part: EvidencePart, scope: Rule | undefined): EvidencePart {
  const within = (each: Rule): boolean => inScope(each, scope);
  return {
    ...part,
    cells: part.cells.filter(within),
    scopes: part.scopes.filter(within),
    timeline: part.timeline.filter(within),
    samples: part.samples.filter(within),
    sweeps: part.sweeps.filter(within),
    differences: part.differences.filter(within),
    probes: part.probes.filter(within),
    ...(part.distinct && { distinct: part.distinct.filter(within) }),
  };
}

function runOf(
  parts: readonly EvidencePart[],
  facts: RunFacts,
  rules: RunFacts['rules'],
  { startedMs, endedMs }: { readonly startedMs: number; readonly endedMs: number },
  scope: ScopeSum,
  namesKeys: boolean,
): Report['run'] {
  const newest = parts.toSorted((a, b) => b.untilMs - a.untilMs)[0];
  const same = (of: (part: EvidencePart) => string): boolean => new Set(parts.map(of)).size <= 1;
  const revealed = namesKeys || parts.some((part) => part.redaction.mode === 'revealed');
  const sameSecret = same((part) => part.redaction.secretId);
  const seconds = Math.max(1, (endedMs - startedMs) / 1000);
  return {
    id: facts.id,
    mode: 'shadow',
    ...(facts.isTrial === true && { trial: true }),
    startedAt: iso(startedMs),
    finishedAt: iso(endedMs),
    durationMs: endedMs - startedMs,
    tool: { name: 'grapevine', version: facts.toolVersion },
    source: facts.source,
    target: facts.target,
    sourceId: facts.sourceId,
    timeline: facts.timeline,
    phases: rules.map(({ of, prefix, phase, step, term, reason, sinceMs }) => ({
      of,
      prefix,
      phase,
      step,
      term,
      reason,
      since: iso(sinceMs),
    })),
    ...(facts.scope === undefined ? {} : { scope: facts.scope }),
    sampling: {
      kind: 'random',
      percent: newest?.sampling.percent ?? 0,
      noisePercent: newest?.sampling.noisePercent ?? 0,
      linearizablePercent: newest?.sampling.linearizablePercent ?? 0,
    },
    reads: 'source, target, source; sampled at random; off the path of clients',
    recheck: { delaysMs: newest?.sampling.recheckDelaysMs ?? [] },
    rules: newest === undefined ? { version: 0, sha256: '' } : newest.rules,
    redaction: {
      mode: revealed ? 'revealed' : 'redacted',
      secret: sameSecret ? (newest?.redaction.secretName ?? 'none') : 'several',
      ...(sameSecret && newest !== undefined ? { secretId: newest.redaction.secretId } : {}),
    },
    load: {
      readsPerSecond: scope.coverage.reads / seconds,
      writesPerSecond: scope.coverage.writes / seconds,
    },
    clockSkewMsMax: facts.clockSkewMsMax,
    overrides: facts.overrides.map(({ atMs, ...each }) => ({ ...each, at: iso(atMs) })),
  };
}

function coverageOf(
  parts: readonly EvidencePart[],
  scopes: readonly ScopeEvidence[],
  scope: ScopeSum,
  rules: RunFacts['rules'],
): Report['coverage'] {
  const sweeps = groupBy(
    parts.flatMap((part) => part.sweeps),
    (sweep) => `${sweep.of} ${sweep.prefix}`,
  ).map((of) => of.reduce((newest, each) => (each.finishedMs > newest.finishedMs ? each : newest)));
  // A rehearsal leaves evidence of its own keys.
  const all = [...rules, ...scopes].filter(({ prefix }) => prefix !== rehearsalPrefix);
  return {
    kv: all.some((each) => each.of === 'kv'),
    catalog: all.some((each) => each.of === 'catalog'),
    prefixes: [...new Set(all.filter((each) => each.of === 'kv').map((each) => each.prefix))],
    reads: scope.coverage.reads,
    writes: scope.coverage.writes,
    sampled: scope.coverage.sampled,
    sampledByName: scope.coverage.reads - scope.coverage.drawable,
    busy: scope.coverage.busy,
    tooLarge: scope.coverage.tooLarge,
    keys: distinctCount(scope.coverage.keys),
    gateways: parts.length,
    sweeps: sweeps.map(sweepOf),
  };
}

function sweepOf(sweep: SweepEvidence): NonNullable<Report['coverage']['sweeps']>[number] {
  const { of, prefix, throughIndex, compared, persistent, transient, indeterminate, unchecked } = sweep;
  const counts = { throughIndex, compared, persistent, transient, indeterminate, unchecked };
  const times = { startedAt: iso(sweep.startedMs), finishedAt: iso(sweep.finishedMs) };
  return { of, prefix, ...counts, ...times, filtered: sweep.filtered, failure: sweep.failure };
}

function totalsOf(counted: CountedCells, scope: ScopeSum): Report['totals'] {
  const { compared, differed, kinds } = counted.sum.noise;
  return {
    ...counted.counted,
    rate: counted.rate,
    firstLook: staleRate(scope.staleReads),
    noise: { compared, differed, byKind: { ...kinds }, rate: rateOf(differed, compared) },
  };
}

/** By this, rows are sorted: the worst come first. */
const badness = (row: { persistent: number; unchecked: number; open?: number | undefined }): number =>
  row.persistent + row.unchecked + (row.open ?? 0);

function prefixRows(cells: readonly EvidenceCell[], scopes: readonly ScopeEvidence[]): Report['prefixes'] {
  const nameOf = (each: { of: string; prefix: string; phase: string }): string =>
    JSON.stringify([each.of, each.prefix, each.phase]);
  return groupBy(cells, nameOf)
    .map((same) => {
      const [first] = same;
      const counted = countedOf(same);
      const scope = sumScopes(scopes.filter((each) => nameOf(each) === nameOf(first)));
      return {
        kind: first.of,
        prefix: first.prefix,
        phase: first.phase,
        ...counted.counted,
        upper95: Math.max(counted.rate.upper95, counted.rate.interval95?.[1] ?? 0),
        rate: counted.rate,
        keys: distinctCount(scope.coverage.keys),
        staleness: quantilesOf(scope.staleReads.high),
        latency: bothQuantiles(counted),
      };
    })
    .toSorted((a, b) => badness(b) - badness(a) || b.transient - a.transient || b.compared - a.compared);
}

function endpointRows(
  cells: readonly EvidenceCell[],
  scopes: readonly ScopeEvidence[],
): NonNullable<Report['endpoints']> {
  return groupBy(cells, (cell) => `${cell.of} ${cell.endpoint}`)
    .map((same) => {
      const [first] = same;
      const counted = countedOf(same);
      const { missedWakes, indexSteps } = counted.sum.wake;
      const wake = {
        later: quantilesOf(sumScopes(scopes.filter(({ of }) => of === first.of)).arrivals.high),
        earlier: quantilesOf(emptyHistogram()),
        missed: missedWakes,
        indexSteps,
      };
      return {
        kind: first.of,
        endpoint: first.endpoint,
        ...counted.counted,
        rate: counted.rate,
        latency: bothQuantiles(counted),
        ...(first.endpoint.endsWith('?index') ? { wake } : {}),
      };
    })
    .toSorted((a, b) => badness(b) - badness(a) || b.compared - a.compared);
}

function gatewayRows(parts: readonly EvidencePart[], facts: RunFacts): NonNullable<Report['gateways']> {
  return parts.map((part) => {
    const counted = countedOf(part.cells);
    const member = facts.gateways.find((each) => each.id === part.gateway.id);
    return {
      ...part.gateway,
      ...(member === undefined ? {} : { version: member.version }),
      alive: member?.alive ?? false,
      since: iso(part.sinceMs),
      until: iso(part.untilMs),
      restarts: part.restarts,
      ...(part.peers && {
        arrivals: sumScopes(part.scopes).arrivals,
        peers: part.peers.map(({ changedMs, ...peer }) => ({ ...peer, changedAt: iso(changedMs) })),
      }),
      ...(part.responses && { startedAt: iso(part.epoch) }),
      ...counted.counted,
      rate: counted.rate,
      latency: bothQuantiles(counted),
    };
  });
}

function bothQuantiles({ latency }: CountedCells): NonNullable<Report['prefixes'][number]['latency']> {
  return { source: quantilesOf(latency.source), target: quantilesOf(latency.target) };
}

function guaranteeOf({ checked, violations }: CheckedGuarantee): Guarantee {
  const perMillion = checked === 0 ? null : (violations / checked) * 1e6;
  return { checked, violations, perMillion, rate: rateOf(violations, checked) };
}
