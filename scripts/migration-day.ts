import { spawnSync } from 'node:child_process';

// `npm run chaos -- migration-day`: whole migrations, one at a time, with default limits and no skipped gate. An argument chooses among
// them. See docs/drills.md.

const test = (file: string): readonly string[] => ['node_modules/jest/bin/jest.js', '--runInBand', file];
const days = {
  'reference-day': ['--import=tsx', 'bench/drills/cut/run.ts', 'separate'],
  'reference-federation': test('test/migration/proof/reference-federation.test.ts'),
  'report-faults': test('test/migration/proof/report-faults.test.ts'),
  tutorial: test('test/packaging/tutorial.test.ts'),
};
const chosen = Object.entries(days).filter(([name]) => name.includes(process.argv[2] ?? ''));
if (chosen.length === 0) {
  console.error(`The argument must be a part of one of these names: ${Object.keys(days).join(', ')}`);
  process.exit(2);
}
const env = { ...process.env, GRAPEVINE_DRILL: '1', GRAPEVINE_REQUIRE_CONSUL: '1' };
for (const [, args] of chosen)
  if (spawnSync(process.execPath, args, { env, stdio: 'inherit' }).status !== 0) process.exitCode = 1;
