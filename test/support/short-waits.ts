import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const block = /^migration (= )?\{/m;
const key = 'bypass_window = "10s"';

/**
 * In the gateways' files that `migrate init` has written below `directory`: a direct write stops a cutover for ten seconds.
 * `more`: other keys of the block `migration`.
 */
export function shortenBypassWindow(directory: string, ...more: readonly string[]): void {
  const keys = [key, ...more].join(', ');
  for (const name of readdirSync(directory, { recursive: true, encoding: 'utf8' })) {
    if (!name.endsWith('.hcl')) continue;
    const text = readFileSync(join(directory, name), 'utf8');
    if (!/^server += true/m.test(text) || text.includes(key)) continue;
    const changed = block.test(text) ? text.replace(block, `$& ${keys},`) : `${text}migration { ${keys} }\n`;
    writeFileSync(join(directory, name), changed);
  }
}
