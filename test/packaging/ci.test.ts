import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { projectRoot } from '../support/agent-process.ts';
import { describeNeeding } from '../support/tools.ts';

const root = projectRoot();
const textOf = (file: string): string => readFileSync(join(root, file), 'utf8');
const linesOf = (program: string, ...args: string[]): string[] =>
  execFileSync(program, args, { cwd: root, encoding: 'utf8', stdio: 'pipe' }).trim().split('\n');

describeNeeding(['git'], '.ci/run and .ci/release', () => {
  test('together run every test file, and each in one stage', () => {
    const scripts = textOf('.ci/run') + textOf('.ci/release');
    const stages = [...scripts.matchAll(/^[^#\n]*(?:listed|--selectProjects) ([a-z-]+)/gm)].map(
      ([, name = '']) => name,
    );
    const jest = ['node_modules/jest/bin/jest.js', '--listTests', '--selectProjects', 'quick', ...stages];
    const run = linesOf(process.execPath, ...jest).filter((line) => line.startsWith(root));
    const all = linesOf(
      'git',
      'ls-files',
      '--cached',
      '--others',
      '--exclude-standard',
      '*.test.*[jt]s',
      '*.test.tsx',
    );
    expect(run.toSorted()).toEqual(all.map((file) => join(root, file)).toSorted());
    const listed: readonly string[] = textOf('test/stages.json').match(/test\/[^"]+/g) ?? [];
    expect(listed.filter((file, i) => !all.includes(file) || listed.indexOf(file) !== i)).toEqual([]);
  });

  test('have no stage that CONTRIBUTING.md lacks', () => {
    const stages = linesOf('bash', '.ci/release', '--list');
    expect(stages).toContain('days');
    expect(stages.filter((stage) => !textOf('CONTRIBUTING.md').includes(`\n| \`${stage}\``))).toEqual([]);
  });
});

describeNeeding(['Linux'], 'the scripts of CI, in a project with one test file,', () => {
  let cwd: string;
  const passing = { sim: 'true', planted: 'true', bench: 'true' };
  const write = (file: string, text: string): void => writeFileSync(join(cwd, file), text);

  beforeEach(() => {
    cwd = mkdtempSync(join(tmpdir(), 'grapevine-test-ci-'));
    for (const path of ['.ci', 'scripts/ci-summary.ts'])
      cpSync(join(root, path), join(cwd, path), { recursive: true });
    symlinkSync(join(root, 'node_modules'), join(cwd, 'node_modules'));
    // This project is installed already, and no further package can be had.
    write('.ci/common.sh', `${textOf('.ci/common.sh')}\ninstall_and_build() { :; }\nneed() { false; }\n`);
    mkdirSync(join(cwd, 'test'));
    write('test/stages.json', '{ "simulations": { "test/a.test.js": 9999 } }');
    write('test/a.test.js', 'test("passes", () => {}); test["todo"]("needs a program");');
  });
  afterEach(() => rmSync(cwd, { recursive: true }));

  function run(scripts: object, ...command: string[]): readonly [number | null, string] {
    write('package.json', JSON.stringify({ scripts, jest: { displayName: 'simulations', transform: {} } }));
    const { status, stdout, stderr } = spawnSync('bash', command, { cwd, encoding: 'utf8' });
    return [status, stdout || stderr];
  }

  test.each([
    ['a test', 'jest', /FAIL test\/a.test.js \(1\): fails: .*wrong.*\n0 passed, 1 failed\n$/],
    ['the lint', 'false', /FAIL quick: exit code 1.*\n0 passed, 1 failed\n$/],
  ])('stop after npm test if %s has failed', (_, script, end) => {
    write('test/a.test.js', 'test("fails", () => { throw new Error("wrong"); });');
    const [status, printed] = run({ test: script }, '.ci/run');
    expect([status, printed]).toEqual([1, expect.stringMatching(end)]);
    expect(printed).not.toContain('--- slow');
  });

  test('count tests and drills, name what was skipped, and write the seconds', () => {
    expect(run(passing, '.ci/release', 'simulations')).toEqual([
      0,
      expect.stringMatching(/SKIPPED test\/a.test.js \(1\): needs a program\n14 passed, 0 failed\n$/),
    ]);
    const [, seconds] = /^simulations\t(\d+)/m.exec(readFileSync(join(cwd, 'tmp/seconds.tsv'), 'utf8')) ?? [];
    expect(JSON.parse(readFileSync(join(cwd, 'tmp/stages.json'), 'utf8'))).toEqual({
      simulations: { 'test/a.test.js': Number(seconds) },
    });
  });

  test('fail a stage that cannot install its programs, and go on with the next', () => {
    expect(run(passing, '.ci/release', 'days', 'simulations')).toEqual([
      1,
      expect.stringMatching(/FAIL installation-for-days.*\n14 passed, 1 failed\n$/),
    ]);
  });

  test('refuse an unknown stage before they run any', () => {
    expect(run({}, '.ci/release', 'simulations', 'dais')).toEqual([
      2,
      expect.stringMatching(/^There is no stage "dais".* days /),
    ]);
  });
});
