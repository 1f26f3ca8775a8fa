import { withFileProblemsInWords } from '../compat/client/file-problem.ts';
import { main } from './main.ts';

/** Runs one command line as the process that it is: its exit code is the process's. */
export async function run(args: readonly string[]): Promise<void> {
  // A reader that went away (`grapevine help agent | head`) is no fault, and must not end a running gateway.
  // Nor must a full disk end an agent whose log goes to a file.
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      const isLogFull = error.code === 'ENOSPC' && ['agent', 'swap'].includes(args[0] ?? '');
      if (error.code !== 'EPIPE' && !isLogFull) throw error;
    });
  }
  // Set, not exited with: output that is still on its way to a pipe must arrive.
  process.exitCode = await main(args).catch((error: unknown) => {
    // A file that the user named is no defect, and needs no stack.
    const { path, message } = error as NodeJS.ErrnoException;
    if (path === undefined) throw error;
    console.error(withFileProblemsInWords(message));
    return 1;
  });
}
