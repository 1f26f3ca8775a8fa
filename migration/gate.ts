import type { MigrationKind, Phase } from '../src/state/migration/phases.ts';
import type { Cause } from './ports/problem.ts';

/** What the gates ask. Refusals and docs/gates.md are grouped by these, in this order. */
export const questions = {
  gateways: 'Does every gateway take part?',
  consul: 'Can the gateways stand in for this Consul?',
  replication: 'Is everything replicated?',
  lag: 'Does replication keep up?',
  repairs: 'Is every write settled?',
  access: 'Do clients keep their permissions?',
  responses: 'Do clients get the same responses?',
  evidence: 'Is there enough evidence?',
  locks: 'Do held locks keep their holders?',
  writers: 'Does every writer use a gateway?',
  rollback: 'Would a rollback work?',
  dependents: 'Does anything still need Consul?',
};

/** A phase stands for the forward step into it. `rollback` leaves `cutover`, `back` is any other step back, and `import` is that of the ACLs. */
export type StepName = Phase | 'rollback' | 'back' | 'import';

/** What every row of gates/table.ts has. Its texts are Markdown. */
export interface GateRow extends Pick<Gate, 'name' | 'passedBy'> {
  readonly question: keyof typeof questions;
  readonly steps: readonly StepName[];
  readonly only?: MigrationKind;
  readonly requires: string;
  readonly remedy: string;
  /** What `migrate run` does to turn the gate green. If omitted: it stops, because an operator has to act. */
  readonly clears?: 'wait' | 'rehearse' | 'verify';
}

/** A gate as it was judged. */
export interface Gate {
  readonly name: string;
  /** `unknown` is never green. */
  readonly state: 'green' | 'red' | 'unknown';
  readonly detail: string;
  /** From the gate's row, while the gate is not green. */
  readonly question?: string;
  readonly remedy?: string;
  /** `detail` is the text of this problem. */
  readonly cause?: Cause;
  /** Keys that `detail` names: an operator is shown those that the token may read. If omitted: none. */
  readonly keys?: readonly string[];
  /** `detail` names nodes or services. It is shown to a token that may read the whole catalog. */
  readonly namesCatalog?: true;
  /** What other tokens are shown in its place. */
  readonly redacted?: string;
  /** The gate is green and blocks nothing, but the operator should read `detail`. */
  readonly warns?: true;
  /** Set if `-skip` does not pass the gate. */
  readonly passedBy?: 'nothing';
  /** The gate is red for something that has happened, and passes by this time (wall clock) unless it happens again. */
  readonly passesAtMs?: number;
  /** The gate may pass by itself within this time, so `migrate run` waits that long each time that it turns red. */
  readonly waitMs?: number;
  /** It is not green, but nothing is wrong: it only needs time, or `migrate run` satisfies it by itself. */
  readonly isWaiting?: true;
  /** For the gate `report-window`: the `-evidence` by which the report's gates were judged. If omitted: none. */
  readonly evidence?: string;
  /** For the gate `acl-verdicts`: the accessor ids of the tokens that were not checked. */
  readonly unchecked?: readonly string[];
}

/** What a gate finds. */
export type GateFinding = Omit<Gate, 'name' | 'passedBy'>;
