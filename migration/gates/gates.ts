// Gates, the conditions of a step.
//
// Promise: a step is made only if its gates are green, or an operator has skipped them with a reason that is kept.
//
// Mechanism: gate-facts.ts gathers facts from all gateways and from Consul. The rows of table.ts judge them.
//
// Invariant: a gate that `-override` does not skip has no say in a rollback, so an operator can always go back.

import { phases, type MigrationKind, type Phase, type SourceAcl } from '../../src/state/migration/phases.ts';
import type { VerdictsFact } from '../acl/fleet-verdicts.ts';
import type { UnmovedHolders } from '../locks/unmoved-holders.ts';
import type { SettingsStatus } from '../status.ts';
import type { SourceFit } from './source-gates.ts';
import type { TailProgress } from '../ports/parts.ts';
import type { UncopiedKeys } from '../consul/rules/uncopied-keys.ts';
import type { LeftBehind } from './left-behind.ts';
import type { Federation } from './federation.ts';
import type { LostLocks } from '../locks/lost-locks.ts';
import { questions, type Gate, type GateFinding, type GateRow } from './gate.ts';
import { gateTable, rowOf, type Row } from './table.ts';
import type { HiddenServices } from './node-names.ts';
import type { Cause } from '../ports/problem.ts';
import type { SwappedServers } from './swapped-servers.ts';

export type { Gate };

/** What the gates of a step are judged by, gathered from all gateways. */
export interface GateFacts {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly from: Phase;
  readonly to: Phase;
  /** The step that the rule is at now. */
  readonly step: number;
  readonly gateways: readonly GatewayFact[];
  readonly swappedServers?: SwappedServers | undefined;
  /** Why Consul cannot be asked; undefined: it can. */
  readonly sourceProblem: string | undefined;
  /** Consul's ACLs; undefined: nobody could find out about them. */
  readonly access: AccessFact | undefined;
  /** Whether the gateways can stand in for this Consul. Read only for a forward step. */
  readonly fit?: SourceFit | undefined;
  /** The gateways' verdicts beside Consul's. Read only for a forward step into `local-reads` or `cutover`. */
  readonly verdicts?: VerdictsFact | undefined;
  /** Rules that the migration token lacks to see the whole catalog. Read for the same steps, of the catalog. */
  readonly unreadable?: readonly string[] | undefined;
  /** Rights that reverse replication after a cutover needs and the migration token lacks; undefined: Consul does not tell. */
  readonly missingRights: readonly string[] | undefined;
  /** How far the copier is; undefined: it copies nothing of this, or there is no copier. */
  readonly tail: TailProgress | undefined;
  /** Why replication is paused; undefined: it is not. */
  readonly paused: string | undefined;
  readonly lagMsMax: number;
  readonly repairs: { readonly keys: number; readonly oldestMs: number };
  /** The locks that the step would harm. */
  readonly locked: LostLocks;
  /** Read only for a cutover of keys. */
  readonly holders?: UnmovedHolders | undefined;
  /** The keys that were written directly at Consul in the report's window, the oldest first. Read for the same step. */
  readonly directWrites?: readonly { readonly key: string; readonly atMs: number }[] | undefined;
  /** Read only for a forward step into `local-reads` or `cutover`. */
  readonly settings?: SettingsStatus | undefined;
  /** Who still asks Consul's servers. Read only for the catalog's step to `final`. */
  readonly consulClients?: GateFinding | undefined;
  /** The last rehearsal. `current`: there has been no cutover or rollback since. */
  readonly rehearsal: { readonly atMs: number; readonly ok: boolean; readonly current: boolean } | undefined;
  /** Reverse replication; undefined: no gateway does it. */
  readonly reverse: ReverseFact | undefined;
  /** The highest index that Consul has shown, and the lowest that a gateway would show. */
  readonly indexes: { readonly source: number; readonly lowestHere: number };
  /** Read only for a step into `cutover` or `final`. */
  readonly federation?: Federation | undefined;
  /** Read only for such a step of the catalog. */
  readonly leftBehind?: LeftBehind | undefined;
  /** Gateways whose DNS has no token, while Consul denies by default. */
  readonly dnsTokenless?: readonly string[];
  /** The gates of the report; empty: there is none. */
  readonly evidence: readonly Gate[];
  /** Read only for the catalog's forward step into `local-reads` or `cutover`. */
  readonly hiddenServices?: HiddenServices | undefined;
}

export interface GatewayFact {
  readonly name: string;
  readonly alive: boolean;
  /** The operator left it out, with a reason. */
  readonly without: boolean;
  /** The step of the rule that it acts on; undefined: it did not respond. */
  readonly step: number | undefined;
  /** Requests under way there that were routed before that step. */
  readonly older: number;
  readonly problem: string | undefined;
  readonly enforcesAcl: boolean;
}

export interface AccessFact {
  readonly acl: SourceAcl;
  /** Whether the migration token may read policies there. */
  readonly policiesReadable: boolean;
}

export interface ReverseFact {
  /** Entries that wait to be copied back. */
  readonly pending: number;
  readonly lagMs: number;
  /** Contested keys. */
  readonly quarantined: number;
  /** Too many keys waited: the rollback needs a new copy. */
  readonly lost: boolean;
  /** Left out for the catalog, and by gateways of earlier releases. */
  readonly uncopied?: UncopiedKeys | undefined;
  readonly problem: string | undefined;
  readonly cause?: Cause | undefined;
}

/** Names of gates whose override changes what a step does. */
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
  const remedy = row.remedy
    .replaceAll(/\[(.*?)\]\((.*?)\)/g, '$1 (docs/$2)')
    .replaceAll(/`(?=migrate |force-leave)/g, '`grapevine ');
  const lacksEvidence = gate.state === 'unknown' && gate.name.startsWith('report-');
  return { question: questions[row.question], ...(!lacksEvidence && { remedy }), ...gate };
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
