import { createInterface } from 'node:readline/promises';
import { terminalText } from '../../compat/text/format.ts';
import { withFileProblemsInWords } from '../../compat/client/file-problem.ts';
import type { Host } from './host.ts';
import { packageVersion } from '../../daemon/package-version.ts';
import { allowSlowAddresses } from '../../compat/client/slow-addresses.ts';

/** Gives a command the process: its streams, its signals, its exit code. */
export async function runOn(command: (host: Host) => Promise<number>): Promise<void> {
  const [{ systemClock }, { progressDisplay }, { trustMachineAuthorities }] = await Promise.all([
    import('../../src/io/host/clock.ts'),
    import('./progress-display.ts'),
    import('../../src/io/host/machine-authorities.ts'),
  ]);
  allowSlowAddresses();
  trustMachineAuthorities();
  const abort = new AbortController();
  const interrupt = (): void => {
    // The second time the user means it.
    if (abort.signal.aborted) process.exit(130);
    abort.abort();
  };
  process.on('SIGINT', interrupt);
  process.on('SIGTERM', interrupt);
  const interactive = process.stdin.isTTY && process.stderr.isTTY;
  try {
    process.exitCode = await command({
      env: process.env,
      clock: systemClock,
      signal: abort.signal,
      print: (text) => console.log(terminalText(text)),
      complain: (text) => console.error(terminalText(withFileProblemsInWords(text))),
      progress: progressDisplay({ isTTY: process.stderr.isTTY, stream: process.stderr }, systemClock),
      ...(interactive ? { confirm: (question: string) => confirm(question, abort) } : {}),
      args: process.argv.slice(2),
      version: packageVersion(),
    });
  } finally {
    process.off('SIGINT', interrupt);
    process.off('SIGTERM', interrupt);
  }
}

async function confirm(question: string, abort: AbortController): Promise<boolean> {
  const lines = createInterface({ input: process.stdin, output: process.stderr });
  // At a prompt, Ctrl-C is a key and not a signal.
  lines.on('SIGINT', () => abort.abort());
  try {
    return /^y(es)?$/i.test(
      (await lines.question(`${question} [y/N] `, { signal: abort.signal }).catch(() => '')).trim(),
    );
  } finally {
    lines.close();
  }
}
