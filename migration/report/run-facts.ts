import type { WindowRestart } from './evidence/window.ts';
import type { Report, RunFactsOperations } from './model.ts';

/** What a report tells beside the evidence. Times are wall clock, in milliseconds since the epoch. */
export interface RunFacts {
  readonly id: string;
  readonly atMs: number;
  readonly toolVersion: string;
  readonly isTrial?: boolean;
  readonly source: Report['run']['source'];
  /** The gateway that makes the report. */
  readonly target: Report['run']['target'];
  readonly sourceId: string;
  readonly timeline: number;
  /** The rules in force. */
  readonly rules: readonly RuleFacts[];
  /** The one rule that the report is about. If omitted: all rules. */
  readonly scope?: { readonly of: string; readonly prefix: string };
  /** If omitted: all time. */
  readonly window?: {
    readonly kind: 'current' | 'chosen';
    /** Whether it ends before `atMs`. */
    readonly isPast: boolean;
    /** The restarts that concern the report. */
    readonly restarts: readonly WindowRestart[];
  };
  /** Whether the name of a key or catalog entry is shown in clear. If omitted: none is. */
  readonly mayReveal?: (of: string, name: string) => boolean;
  /** How many keys the compared rules have. If omitted: not known. */
  readonly keys?: number;
  /** All gateways that have not left. */
  readonly gateways: readonly { id: string; name: string; region: string; version: string; alive: boolean }[];
  /** Null: not known. */
  readonly clockSkewMsMax: number | null;
  readonly overrides: readonly {
    readonly of: string;
    readonly prefix: string;
    readonly phase: string;
    readonly atMs: number;
    readonly by: string;
    readonly reason: string;
    readonly gates: readonly string[];
  }[];
  readonly operations: RunFactsOperations;
  /** Steps and faults that are not among the marks of the evidence. */
  readonly marks: readonly { atMs: number; what: string; detail: string; gateway: string }[];
  readonly notes: readonly string[];
}

export interface RuleFacts {
  readonly of: string;
  readonly prefix: string;
  readonly phase: string;
  readonly step: number;
  readonly term: number;
  readonly sinceMs: number;
  /** No time before this counts toward the length of its window. If omitted: any may. */
  readonly comparedSinceMs?: number;
  readonly reason: string;
}
