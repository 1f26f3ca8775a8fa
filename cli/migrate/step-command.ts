import { Api } from '../../compat/client/api.ts';
import type { ClientFlags } from '../../compat/client/client-flags.ts';
import { during, exitCodeOf } from '../../compat/client/failure.ts';
import { terminalText } from '../../compat/text/format.ts';
import { StepRunner, type RunHost, type RunOptions } from '../../migration/operators/step-runner.ts';
import { renderRehearsal, renderVerification } from './live-text.ts';
import { readLine } from '../read-line.ts';
import { interruptible } from '../../compat/client/interrupt.ts';
import { subjectText } from '../../migration/operators/run-steps.ts';

export interface StepFlags extends ClientFlags, RunOptions {
  readonly json?: boolean;
}

function hostOf(flags: StepFlags): RunHost {
  const api = new Api(flags);
  return {
    request: (method, path, body) => during('Error migrating', api.own(method, path, body)),
    // With `-json` standard output has only the result.
    say: (text) => (flags.json === true ? console.error : console.log)(terminalText(text)),
    readLine,
    renderRehearsal,
    renderVerification,
  };
}

/** Runs a command, and sets the exit code. With `-json` it prints whether it is done, and the steps that it made. */
export async function runSteps(
  flags: StepFlags,
  command: (runner: StepRunner) => Promise<void>,
): Promise<void> {
  let runner: StepRunner | undefined;
  const printJson = (done: boolean): void => {
    if (flags.json === true) console.log(JSON.stringify({ done, steps: runner?.steps ?? [] }, null, 2));
  };
  const where = (): string => {
    printJson(false);
    const last = runner?.steps.at(-1);
    const made = last ? `The last step took ${subjectText(last)} to ${last.to}` : 'No phase was changed';
    return `${made}. Run this command again to continue.`;
  };
  const code = await interruptible(where, () =>
    exitCodeOf(() => command((runner = new StepRunner(hostOf(flags), flags)))),
  );
  printJson(code === 0);
  process.exitCode = code;
}
