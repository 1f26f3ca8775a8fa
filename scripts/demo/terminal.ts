import { SingleBar } from 'cli-progress';

// What the demo prints: one line for each step, a progress bar while a step runs, and commands where they are asked for.

/** Tells what a step waits for, and how much of the step is done, from 0 to 1. */
export type Waiting = (what: string, share?: number) => void;

const isTerminal = process.stdout.isTTY;
const styled = (code: number, text: string): string =>
  isTerminal ? `\u001b[${code}m${text}\u001b[0m` : text;
const titleWidth = 13;

const bar = new SingleBar({
  stream: process.stdout,
  format: '  {title} [{bar}] {duration}s {what}',
  barsize: 20,
  clearOnComplete: true,
  linewrap: false,
  gracefulExit: false,
});
let showsCommands = false;

export function showCommands(): void {
  showsCommands = true;
}

export function say(text: string): void {
  console.log(isTerminal ? `\r\u001b[K${text}` : text);
}

/** A command as the user would type it, or a line that it printed. */
export function sayCommand(text: string): void {
  if (showsCommands) say(styled(2, `    ${text}`));
}

/** Runs a step, and prints the result that it returns. A step that does not do what it says rejects. */
export async function step(title: string, work: (waiting: Waiting) => Promise<string>): Promise<void> {
  const shown = title.padEnd(titleWidth);
  bar.start(100, 0, { title: shown, what: '' });
  try {
    const result = await work((what, share) =>
      share === undefined ? bar.update({ what }) : bar.update(100 * share, { what }),
    );
    bar.stop();
    say(`${styled(32, '✓')} ${styled(1, shown)} ${result}`);
  } catch (error) {
    bar.stop();
    throw new Error(`${styled(31, '✗')} ${shown} ${error instanceof Error ? error.message : String(error)}`, {
      cause: error,
    });
  }
}

/** Gives the terminal back, when the demo is interrupted in a step. */
export function endProgress(): void {
  bar.stop();
}

/** @throws Error with `otherwise` */
export function check(isGood: boolean, otherwise: string): asserts isGood {
  if (!isGood) throw new Error(otherwise);
}
