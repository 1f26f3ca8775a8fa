import { countsByKind, sumCells } from '../report/evidence/sums.ts';
import type { EvidenceSnapshot } from '../report/evidence/snapshot.ts';
import { phases, type MigrationKind, type Phase, type PhaseRule } from '../../src/state/migration/phases.ts';
import type { PartContext } from '../ports/parts.ts';
import { gatherGateFacts, type GateFactParts } from './gate-facts.ts';
import { gatesOf, type Gate } from './gates.ts';

/** What an operator wants to know of a rule before its next step. */
export interface RuleOverview {
  readonly kind: MigrationKind;
  readonly prefix: string;
  /** The step that the rule is at. */
  readonly step: number;
  /** The gates of the next phase; after a cutover also those of the rollback. */
  readonly ways: readonly { readonly to: Phase; readonly gates: readonly Gate[] }[];
  /** The compared reads of all gateways; null: none so far. */
  readonly reads: ReadsCompared | null;
  /** The newest comparison of everything; null: none so far. */
  readonly sweep: SweepSeen | null;
}

interface ReadsCompared {
  readonly compared: number;
  /** Differences that stayed. */
  readonly persistent: number;
  /** The persistent differences, by kind. */
  readonly kinds: Readonly<Record<string, number>>;
  readonly transient: number;
  /** Differences that are still looked at. */
  readonly open: number;
}

interface SweepSeen {
  readonly atMs: number;
  readonly compared: number;
  readonly persistent: number;
  /** Why the comparison ended early; empty: it did not. */
  readonly failure: string;
}

export interface Overview {
  readonly atMs: number;
  readonly rules: readonly RuleOverview[];
}

/** How long a response is given again, since many pages may ask. Milliseconds. The value is an estimate. */
const keptMs = 3000;
/** Comparing with Consul's verdicts takes several requests for each token. */
const verdictsKeptMs = 5 * 60_000;

/** The gates of the next steps of all rules, for pages that follow a migration. */
export class GateOverview {
  readonly #context: PartContext;
  readonly #parts: GateFactParts;
  readonly #evidence: () => Promise<EvidenceSnapshot>;
  #last: { readonly of: string; readonly dueMs: number; readonly looks: Overview } | undefined;
  #running: Promise<Overview> | undefined;

  constructor(context: PartContext, parts: GateFactParts, evidence: () => Promise<EvidenceSnapshot>) {
    this.#context = context;
    this.#parts = parts;
    this.#evidence = evidence;
  }

  async read(): Promise<Overview> {
    const { gateway, phases: rules } = this.#context;
    const last = this.#last;
    if (last?.of === stepsOf(rules.rules) && gateway.clock.monoMs() < last.dueMs) return last.looks;
    this.#running ??= this.#readNow().finally(() => (this.#running = undefined));
    return this.#running;
  }

  /** Drops the cached result. To be called after an operator's command. */
  forget(): void {
    this.#last = undefined;
  }

  async #readNow(): Promise<Overview> {
    const { gateway, phases: rules } = this.#context;
    const of = stepsOf(rules.rules);
    const evidence = await this.#evidence();
    const looked: RuleOverview[] = [];
    for (const rule of rules.rules) looked.push(await this.#ofRule(rule, evidence));
    const looks = { atMs: gateway.clock.fleetMs(), rules: looked };
    this.#last = { of, dueMs: gateway.clock.monoMs() + keptMs, looks };
    return looks;
  }

  async #ofRule(rule: PhaseRule, evidence: EvidenceSnapshot): Promise<RuleOverview> {
    const { of, prefix, step, phase } = rule;
    const ways: { to: Phase; gates: readonly Gate[] }[] = [];
    for (const to of waysOf(phase)) {
      const before = { phase, rule: step === 0 ? undefined : rule };
      const facts = await gatherGateFacts(
        this.#context,
        this.#parts,
        { of, prefix, to, without: [], evidenceMs: 'running' },
        before,
        verdictsKeptMs,
      );
      ways.push({ to, gates: gatesOf(facts) });
    }
    return { kind: of, prefix, step, ways, ...comparedOf(rule, evidence) };
  }
}

/** Changes with every step of a rule. */
function stepsOf(rules: readonly PhaseRule[]): string {
  return JSON.stringify(rules.map(({ of, prefix, step }) => [of, prefix, step]));
}

function waysOf(phase: Phase): readonly Phase[] {
  if (phase === 'cutover') return ['final', 'local-reads'];
  const next = phases[phases.indexOf(phase) + 1];
  return next === undefined ? [] : [next];
}

function comparedOf(
  { of, prefix }: PhaseRule,
  { parts }: EvidenceSnapshot,
): Pick<RuleOverview, 'reads' | 'sweep'> {
  const isOwn = (each: { readonly of: string; readonly prefix: string }): boolean =>
    each.of === of && each.prefix === prefix;
  const sum = sumCells(parts.flatMap(({ cells }) => cells.filter(isOwn)));
  const { counts } = sum;
  const sweep = parts
    .flatMap(({ sweeps }) => sweeps.filter(isOwn))
    .toSorted((a, b) => b.finishedMs - a.finishedMs)[0];
  return {
    reads:
      counts.compared === 0
        ? null
        : {
            compared: counts.compared,
            persistent: counts.persistent,
            transient: counts.transient,
            open: counts.open,
            kinds: countsByKind(sum, 'persistent'),
          },
    sweep:
      sweep === undefined
        ? null
        : {
            atMs: sweep.finishedMs,
            compared: sweep.compared,
            persistent: sweep.persistent,
            failure: sweep.failure,
          },
  };
}
