import { inTime } from '../../../src/kernel/clock.ts';
import type { Overview } from '../../gates/gate-overview.ts';
import { clearedBy } from '../../gates/gates.ts';
import { isOver } from '../../ports/is-over.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { HostCounts } from '../../status.ts';
import { decisionOf, nextRules } from '../../report/decision.ts';
import { isSameRule } from '../../report/evidence/window.ts';
import type { Report } from '../../report/model.ts';
import { rowOf } from '../../gates/table.ts';

/** What `migrate status` and the page Migration show. */
export interface PresentState {
  readonly hosts: () => Promise<HostCounts>;
  readonly gates: () => Promise<Overview>;
}

const gatesMsMax = 15_000;

/** Adds the hosts that a report cannot see and, before it says "Yes", the other gates of that step. */
export async function withPresentState(
  { gateway, phases }: PartContext,
  state: PresentState,
  report: Report,
): Promise<Report> {
  if (phases.rules.length === 0 || isOver(phases) || report.run.trial === true) return report;
  const { swapped, left } = await state.hosts();
  const coverage = { ...report.coverage, hosts: { swapped, direct: left?.count ?? null } };
  const covered = { ...report, coverage, decision: decisionOf({ ...report, coverage }) };
  if (covered.decision?.answer !== 'yes') return covered;
  const overview = await inTime(gateway.clock, gatesMsMax, state.gates());
  const gated = { ...covered, redStepGates: redGatesOf(covered, overview) };
  return { ...gated, decision: decisionOf(gated) };
}

/** The overview has the gates of the cutover. The gates about locks ask for the swaps, and do not stop them. */
function stopsSwaps(gate: string): boolean {
  const row = rowOf(gate);
  return row !== undefined && row.steps.includes('local-reads') && row.question !== 'locks';
}

function redGatesOf(report: Report, overview: Overview | undefined): Report['redStepGates'] {
  if (overview === undefined)
    return [{ name: 'source-reachable', detail: 'Consul or a gateway did not respond in time' }];
  const red = overview.rules
    .filter(({ kind, prefix }) => nextRules(report).some((rule) => isSameRule(rule, { of: kind, prefix })))
    .flatMap(({ ways }) => ways[0]?.gates ?? [])
    // `migrate run` rehearses by itself.
    .filter(
      (gate) => gate.state === 'red' && !gate.name.startsWith('report-') && clearedBy(gate) !== 'rehearse',
    )
    .filter(({ name }) => report.decision?.phase !== 'swap-hosts' || stopsSwaps(name));
  return [...new Map(red.map((gate) => [gate.name, gate])).values()].map(({ name, detail }) => ({
    name,
    detail: rowOf(name)?.isPublic
      ? detail
      : 'it is red; `grapevine migrate run` and the page Migration say why',
  }));
}
