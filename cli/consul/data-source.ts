import { readFileSync } from 'node:fs';
import { CommandFailure } from '../../compat/client/failure.ts';
import { fileProblem } from '../../compat/client/file-problem.ts';

/**
 * What an argument stands for: `-` is all of stdin, `@path` the contents of a file, anything else is the data itself.
 * `failed` begins the message where the file cannot be read.
 */
export function readDataSource(argument: string, failed = ''): Buffer {
  if (argument === '-') return readFileSync(0);
  if (!argument.startsWith('@')) return Buffer.from(argument);
  const path = argument.slice(1);
  try {
    return readFileSync(path);
  } catch (error) {
    throw new CommandFailure(`${failed}Failed to read file: ${fileProblem(error, path)}`);
  }
}
