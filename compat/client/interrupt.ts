import { terminalText } from '../text/format.ts';

// SIGINT and SIGTERM in a command that makes changes. A signal between two steps ends the command at once. A step that is under way
// is completed first, and no other one begins. A second signal does not wait.

interface Command {
  readonly stop: () => never;
  openSteps: number;
  isInterrupted: boolean;
}

/** Signals belong to the process, so there is one such command at most. */
let running: Command | undefined;

/** Runs a command. If a signal ends it early, it prints the sentence that `where` returns, and the process exits with 130. */
export async function interruptible<T>(where: () => string, work: () => Promise<T>): Promise<T> {
  const stop = (): never => {
    const doubt = command.openSteps > 0 ? ' The step that was under way may still take effect.' : '';
    console.error(terminalText(`Interrupted. ${where()}${doubt}`));
    process.exit(130);
  };
  const command: Command = { stop, openSteps: 0, isInterrupted: false };
  const interrupt = (): void => {
    if (command.openSteps === 0 || command.isInterrupted) stop();
    command.isInterrupted = true;
    console.error('Stopping after the step that is under way. Interrupt again to stop at once.');
  };
  running = command;
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
  try {
    return await work();
  } finally {
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
    running = undefined;
  }
}

/** Runs a step that a signal must not cut in half. Outside `interruptible`, signals keep their usual effect. */
export async function wholeStep<T>(work: () => Promise<T>): Promise<T> {
  const command = running;
  if (command === undefined) return work();
  const stopIfInterrupted = (): void => {
    if (running === command && command.isInterrupted && command.openSteps === 0) command.stop();
  };
  stopIfInterrupted();
  command.openSteps += 1;
  try {
    return await work();
  } finally {
    command.openSteps -= 1;
    // The caller prints the step's result first. After its last step the command ends as usual.
    setImmediate(stopIfInterrupted);
  }
}
