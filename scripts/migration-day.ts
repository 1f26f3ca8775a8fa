import { spawnSync } from 'node:child_process';

// `npm run chaos -- migration-day`: the tests of whole migrations as a drill. They run one at a time, with default limits, and skip
// no gate. An argument chooses among the files. See docs/drills.md.

const files = [
  'test/migration/proof/reference-day.test.ts',
  'test/migration/proof/reference-federation.test.ts',
  'test/migration/proof/report-faults.test.ts',
  'test/packaging/tutorial.test.ts',
];
const chosen = files.filter((file) => file.includes(process.argv[2] ?? ''));
if (chosen.length === 0) {
  console.error(`The argument must be a part of one of these names: ${files.join(', ')}`);
  process.exit(2);
}
const { status } = spawnSync(process.execPath, ['node_modules/jest/bin/jest.js', '--runInBand', ...chosen], {
  env: { ...process.env, GRAPEVINE_DRILL: '1', GRAPEVINE_REQUIRE_CONSUL: '1' },
  stdio: 'inherit',
});
process.exit(status ?? 1);
