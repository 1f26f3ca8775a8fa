import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** The files of a `ca_path` and of the directories below it. A link to a directory, as in a volume of Kubernetes, is skipped. */
export function filesIn(directory: string): readonly string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return filesIn(path);
    return statSync(path).isDirectory() ? [] : [path];
  });
}
