// Gates, the conditions of a step.
//
// Promise: a step is made only if its gates are green, or an operator has skipped them with a reason that is kept.
//
// Mechanism: gate-facts.ts gathers facts from all gateways and from Consul. The rows of table.ts judge them.
//
// Invariant: a gate that cannot be skipped has no say in a rollback, so an operator can always go back.

import { phases } from '../../src/state/migration/phases.ts';
import { questions, type Gate, type GateFinding, type GateRow } from '../gate.ts';
import { gateTable, rowOf, type Row } from './table.ts';
import type { GateFacts } from './facts.ts';

export type { Gate };

/** Skipping one of these gates changes what a step does. */
export const heldLocks = 'no-held-locks';
export const writesPastGateways = 'no-writes-past-the-gateways';
export const indexesGrow = 'indexes-grow';

/** Every name that `-skip` takes for a change of phase. */
export const gateNames: readonly string[] = gateTable.flatMap(({ name, judge }) => (judge ? name : []));

/** No operator is needed yet for a gate that is undecided, or that says when it will pass. */
export function clearedBy({ name, state, passesAtMs }: Gate): NonNullable<GateRow['clears']> | 'operator' {
  return rowOf(name)?.clears ?? (state === 'unknown' || passesAtMs !== undefined ? 'wait' : 'operator');
}

/** The gates of the rows for which `judge` has a finding. */
export function judgeRows(judge: (row: Row) => GateFinding | undefined): readonly Gate[] {
  return gateTable.flatMap((row) => {
    const [{ name, passedBy }, finding] = [row, judge(row)];
    return finding === undefined ? [] : explained({ name, ...finding, ...(passedBy && { passedBy }) });
  });
}

export function gatesOf(facts: GateFacts): readonly Gate[] {
  const { of, from, to } = facts;
  const back = from === 'cutover' ? 'rollback' : 'back';
  const step = phases.indexOf(to) > phases.indexOf(from) ? to : back;
  return judgeRows(({ steps, only = of, judge }) =>
    only === of && steps.includes(step) ? judge?.(facts) : undefined,
  );
}

/** Adds the question and the remedy. An undecided gate of the report lacks only evidence, and a new window would set it back. */
function explained(gate: Gate): Gate {
  const row = rowOf(gate.name);
  if (row === undefined || gate.state === 'green') return gate;
  const needsOperator = row.clears === 'wait' && ['uncopied', 'refused'].includes(gate.cause?.kind ?? '');
  const remedy = (
    needsOperator ? 'Waiting does not help. Fix what is named, and repeat the command.' : row.remedy
  )
    .replaceAll(/\[(.*?)\]\((.*?)\)/g, '$1 (docs/$2)')
    .replaceAll(/`(?=migrate |force-leave)/g, '`grapevine ');
  const lacksEvidence = gate.state === 'unknown' && gate.name.startsWith('report-');
  return {
    question: questions[row.question],
    ...(!lacksEvidence && !gate.isWaiting && { remedy }),
    ...gate,
  };
}

/** Gates that are not green, grouped by their questions, each with its remedy. */
export function refusalLines(
  gates: readonly Gate[],
  lineOf = ({ name, detail }: Gate): string => `${name}: ${detail}`,
): readonly string[] {
  const all = gates.map(explained);
  return [...new Set([...Object.values(questions), ...all.map(({ question }) => question)])].flatMap(
    (question) => {
      const lines = all
        .filter((gate) => gate.question === question)
        .flatMap((gate) => [`  ${lineOf(gate)}`, ...(gate.remedy ? [`    Remedy: ${gate.remedy}`] : [])]);
      return lines.length === 0 || question === undefined ? lines : [question, ...lines];
    },
  );
}
