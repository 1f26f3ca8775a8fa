import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../../support/agent-process.ts';

/** The first block below a heading of docs/clients.md, for a gateway at this port. */
export function recipe(heading: string, httpPort = 8500): string {
  const page = readFileSync(join(projectRoot(), 'docs/clients.md'), 'utf8');
  const block = new RegExp(`^## ${heading}\n.*?\`\`\`\\w+\n(.*?)\`\`\``, 'ms').exec(page)?.[1];
  if (block === undefined) throw new Error(`docs/clients.md has no recipe for ${heading}`);
  return block.replaceAll('8500', String(httpPort));
}
