import { exec } from 'node:child_process';
import { availableParallelism } from 'node:os';

// `npm run check`: runs all checks, one on each core, and prints the output of those that fail.

const generatedPages = ['compatibility', 'configuration', 'metrics', 'gates', 'commands', 'report-schema'];

/** The longest first. */
const checks = [
  'oxlint --type-aware',
  'tsc --noEmit',
  'knip',
  'depcruise src compat migration daemon cli bin',
  'oxfmt --check',
  'tsc --noEmit -p ui',
  'node scripts/tidy.ts',
  'node scripts/folder-order.ts',
  ...generatedPages.map((name) => `node scripts/${name}.ts --check`),
];

function runNext(): void {
  const check = checks.shift();
  if (check === undefined) return;
  exec(check, { maxBuffer: 64 << 20 }, (error, stdout, stderr) => {
    console.log(error === null ? `ok: ${check}` : `FAILED: ${check}\n${stdout}${stderr}`);
    if (error !== null) process.exitCode = 1;
    runNext();
  });
}

for (let core = 0; core < availableParallelism(); core++) runNext();
