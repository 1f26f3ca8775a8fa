import { createInterface } from 'node:readline/promises';
import type { RehearsalReport } from '../../../migration/operators/rehearse.ts';
import {
  nextStep,
  remedyOf,
  subjectText,
  type RuleAt,
  type Subject,
} from '../../../migration/operators/run-steps.ts';
import { isEqual, type Verification } from '../../../migration/report/fleet/verification.ts';
import type { Gate } from '../../../migration/gates/gates.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { systemClock } from '../../../migration/ports/clock.ts';
import { duration, terminalText } from '../../../compat/cli/terminal/format.ts';
import { phases, type Phase } from '../../../src/state/migration/phases.ts';
import type { ClientFlags } from '../../../compat/cli/shared/client-flags.ts';
import { CommandFailure, during, exitCodeOf } from '../../../compat/cli/shared/failure.ts';
import { Api } from '../../../compat/cli/shared/api.ts';
import { renderRehearsal, renderVerification } from './live-text.ts';

export interface StepFlags extends ClientFlags {
  readonly yes?: boolean;
  readonly skip?: readonly string[];
  readonly reason?: string;
  readonly hold?: string;
  readonly evidence?: string;
  readonly patience?: number;
  readonly json?: boolean;
}

const pollMs = 1000;
const patienceMsDefault = 120_000;
/** While a run waits, it says so at most this often. */
const tellEveryMs = 10_000;
/** A cutover that is called off changes nothing, and the cause is often gone a moment later. */
const attemptsMax = 3;

/** Makes steps through a gateway's HTTP API, and tells the operator what happens. */
export class StepRunner {
  /** The steps that were made. */
  readonly steps: StepReport[] = [];
  readonly #api: Api;
  readonly #flags: StepFlags;
  readonly #confirmed = new Set<Phase>();
  readonly #warned = new Set<string>();

  constructor(flags: StepFlags) {
    this.#api = new Api(flags);
    this.#flags = flags;
  }

  /** With `-json` standard output has only the result. */
  say(text: string): void {
    (this.#flags.json === true ? console.error : console.log)(terminalText(text));
  }

  async rules(): Promise<readonly RuleAt[]> {
    return (await this.ask<{ readonly rules: readonly RuleAt[] }>('GET', 'status')).rules;
  }

  async all(subjects: readonly Subject[], to: Phase): Promise<void> {
    for (;;) {
      const next = nextStep(await this.rules(), subjects, to);
      if (!next.ok) throw new CommandFailure(next.error);
      if (next.value === undefined) break;
      const { from } = await this.untilGreen(next.value);
      if (phases.indexOf(from) < phases.indexOf(to)) await this.confirm(next.value.phase, subjects);
      await this.#make(next.value);
    }
    this.say(`Done. In phase ${to}: ${subjects.map(subjectText).join(', ')}.`);
  }

  async #make(step: RuleAt): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      const report = await this.#step(step, false);
      const { result, from, to, heldMs, message } = report;
      if (result === 'done') {
        this.steps.push(report);
        this.say(
          `${subjectText(step)}: ${from} -> ${to}${heldMs === null ? '' : `, writes paused for ${heldMs} ms`}`,
        );
        return;
      }
      if (result === 'waiting' || attempt === attemptsMax) throw new CommandFailure(message);
      this.say(`${subjectText(step)}: ${message}. Trying again`);
      await this.untilGreen(step);
    }
  }

  /** @throws CommandFailure at a gate that needs an operator, or when nothing changes any more */
  async untilGreen(step: RuleAt): Promise<StepReport> {
    const tried = new Set<string>();
    let last = { text: '', sinceMs: 0, toldMs: -Infinity };
    for (;;) {
      const report = await this.#step(step, true);
      const blocking = report.gates.filter(
        ({ name, state }) => state !== 'green' && !report.overridden.includes(name),
      );
      if (blocking.length === 0) {
        this.#warn(report.gates);
        return report;
      }
      const needs = (remedy: ReturnType<typeof remedyOf>): readonly Gate[] =>
        blocking.filter((gate) => remedyOf(gate) === remedy);
      // A verification is valid for an hour, so it comes after all waiting.
      const command =
        needs('rehearse').length > 0 ? 'rehearse' : needs('wait').length > 0 ? undefined : 'verify';
      if (needs('operator').length > 0) throw stopped(step, needs('operator'), 'Fix that');
      if (command !== undefined && !tried.has(command)) {
        tried.add(command);
        await (command === 'rehearse' ? this.#rehearse() : this.#verify(step));
        continue;
      }
      const [text, nowMs] = [blocking.map(gateLine).join('\n'), performance.now()];
      if (text !== last.text) last = { ...last, text, sinceMs: nowMs };
      const patienceMs = this.#flags.patience ?? patienceMsDefault;
      if (nowMs - last.sinceMs > patienceMs)
        throw stopped(step, blocking, `Nothing has changed for ${duration(patienceMs)}. Fix that`);
      if (nowMs - last.toldMs >= tellEveryMs) {
        last.toldMs = nowMs;
        this.say(`${subjectText(step)}: waiting before ${step.phase}\n${text}`);
      }
      await systemClock.sleep(pollMs);
    }
  }

  async #rehearse(): Promise<void> {
    this.say('Rehearsing a cutover and a rollback');
    const report = await this.ask<RehearsalReport>('PUT', 'rehearse', {});
    if (!report.ok) throw new CommandFailure(renderRehearsal(report));
  }

  async #verify(subject: Subject): Promise<void> {
    this.say(`Comparing ${subjectText(subject)} with Consul`);
    const { kind, prefix } = subject;
    const found = await this.ask<Verification>('PUT', 'verify', kind === 'kv' ? { kind, prefix } : { kind });
    if (!isEqual(found)) throw new CommandFailure(renderVerification(found));
  }

  #warn(gates: readonly Gate[]): void {
    for (const { detail, warns } of gates) {
      if (warns === true && !this.#warned.has(detail)) this.say(`Warning: ${detail}`);
      this.#warned.add(detail);
    }
  }

  /** Asks once for each of the two phases that are hard to undo. */
  async confirm(phase: Phase, subjects: readonly Subject[]): Promise<void> {
    if ((phase !== 'cutover' && phase !== 'final') || this.#flags.yes === true || this.#confirmed.has(phase))
      return;
    const what = subjects.map(subjectText).join(', ');
    this.say(
      phase === 'cutover'
        ? `The gateways will become authoritative for ${what}. Type "yes" to cut over:`
        : `Reverse replication of ${what} will end, and with it the rollback. Type "yes" to continue:`,
    );
    if ((await readLine()) !== 'yes')
      throw new CommandFailure(`Stopped before ${phase}. Confirm it, or give -yes`);
    this.#confirmed.add(phase);
  }

  #step({ kind, prefix, phase }: RuleAt, dryRun: boolean): Promise<StepReport> {
    const { skip, reason, hold, evidence } = this.#flags;
    return this.ask<StepReport>('PUT', 'step', { kind, prefix, phase, dryRun, skip, reason, hold, evidence });
  }

  /** `what`: a path below `/v1/grapevine/migration/`, or one that starts with a slash. */
  ask<T>(method: string, what: string, body?: object): Promise<T> {
    const path = what.startsWith('/') ? what : `/v1/grapevine/migration/${what}`;
    return during('Error migrating', this.#api.own<T>(method, path, body));
  }
}

function gateLine({ name, detail }: Gate): string {
  return `  ${name}: ${detail}`;
}

function stopped(step: RuleAt, gates: readonly Gate[], advice: string): CommandFailure {
  const next = `${advice} and run this command again, or accept a gate's risk with "-skip GATE -reason TEXT".`;
  return new CommandFailure(
    terminalText(
      [`Stopped: ${subjectText(step)} cannot go to ${step.phase}.`, ...gates.map(gateLine), next].join('\n'),
    ),
  );
}

/** '' at the end of the input. */
async function readLine(): Promise<string> {
  const lines = createInterface({ input: process.stdin });
  try {
    for await (const line of lines) return line.trim();
    return '';
  } finally {
    lines.close();
  }
}

/** Runs a command, and sets the exit code. With `-json` it prints whether it is done, and the steps that it made. */
export async function runSteps(
  flags: StepFlags,
  command: (runner: StepRunner) => Promise<void>,
): Promise<void> {
  let runner: StepRunner | undefined;
  const code = await exitCodeOf(() => command((runner = new StepRunner(flags))));
  if (flags.json === true)
    console.log(JSON.stringify({ done: code === 0, steps: runner?.steps ?? [] }, null, 2));
  process.exitCode = code;
}
