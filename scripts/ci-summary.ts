import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { stripVTControlCharacters } from 'node:util';

// The end of .ci/run and .ci/release. The argument is a directory with NAME.exit for each command that ran, and with Jest's results
// in NAME.json if that command ran tests. Names what was skipped or has failed, writes each file's seconds, and prints the totals.

interface TestResult {
  readonly status: string;
  readonly title: string;
  readonly fullName: string;
  readonly failureMessages: readonly string[];
}

interface FileResult {
  readonly name: string;
  readonly status: string;
  readonly message: string;
  readonly startTime: number;
  readonly endTime: number;
  readonly assertionResults: readonly TestResult[];
}

interface Run {
  readonly name: string;
  readonly exitCode: string;
  /** Empty for a drill, and for a command that failed before its tests. */
  readonly files: readonly FileResult[];
}

type Seconds = Readonly<Record<string, number>>;

const pathOf = (file: FileResult): string => relative('.', file.name);
const secondsOf = (file: FileResult): number => Math.ceil((file.endTime - file.startTime) / 1000);
const testsOf = (file: FileResult, status: string): readonly TestResult[] =>
  file.assertionResults.filter((test) => test.status === status);

function runsIn(directory: string): readonly Run[] {
  const exits = readdirSync(directory).filter((file) => file.endsWith('.exit'));
  return exits.map((exit) => {
    const name = basename(exit, '.exit');
    const json = join(directory, `${name}.json`);
    const files = existsSync(json)
      ? (JSON.parse(readFileSync(json, 'utf8')) as { testResults: FileResult[] }).testResults
      : [];
    return { name, exitCode: readFileSync(join(directory, exit), 'utf8').trim(), files };
  });
}

/** One line for a file, so that the end of a long log names every failure. */
function failureOf(file: FileResult): string {
  const tests = testsOf(file, 'failed');
  const text = stripVTControlCharacters(tests[0]?.failureMessages[0] ?? file.message)
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/ at \S+ \(\S+:\d+\)/g, '');
  const ends = text.length > 900 ? `${text.slice(0, 300)} ... ${text.slice(-600)}` : text;
  return `FAIL ${pathOf(file)} (${tests.length}): ${tests[0]?.title ?? ''}: ${ends}`;
}

function writeSeconds(runs: readonly Run[]): void {
  const stages = JSON.parse(readFileSync('test/stages.json', 'utf8')) as Record<string, Seconds>;
  const lines: string[] = [];
  for (const { name, files } of runs) {
    for (const file of files.toSorted((a, b) => secondsOf(b) - secondsOf(a)))
      lines.push(`${name}\t${secondsOf(file)}\t${pathOf(file)}\n`);
    const listed = stages[name];
    if (listed === undefined) continue;
    const measured = files.filter((file) => file.status !== 'failed' && pathOf(file) in listed);
    stages[name] = {
      ...listed,
      ...Object.fromEntries(measured.map((file) => [pathOf(file), secondsOf(file)])),
    };
  }
  mkdirSync('tmp', { recursive: true });
  writeFileSync('tmp/seconds.tsv', lines.join(''));
  writeFileSync('tmp/stages.json', `${JSON.stringify(stages, null, 2)}\n`);
  console.log("Each file's seconds are in tmp/seconds.tsv. To update the list: cp tmp/stages.json test/");
}

function summarize(runs: readonly Run[]): void {
  const failures: string[] = [];
  let passed = 0;
  let failed = 0;
  for (const { name, exitCode, files } of runs) {
    for (const file of files) {
      passed += testsOf(file, 'passed').length;
      const skipped = file.assertionResults.filter(
        ({ status }) => status !== 'passed' && status !== 'failed',
      );
      if (skipped.length > 0)
        console.log(`SKIPPED ${pathOf(file)} (${skipped.length}): ${skipped[0]?.fullName}`);
      if (file.status !== 'failed') continue;
      failed += Math.max(1, testsOf(file, 'failed').length);
      failures.push(failureOf(file));
    }
    if (exitCode === '0' && files.length === 0) passed += 1;
    // A command may fail without a failed test: a drill, the build or the lint.
    if (exitCode !== '0' && files.every(({ status }) => status !== 'failed')) {
      failed += 1;
      failures.push(`FAIL ${name}: exit code ${exitCode}. Its output follows the line "--- ${name}".`);
    }
  }
  console.log([...failures, `${passed} passed, ${failed} failed`].join('\n'));
  if (failed > 0 || passed === 0) process.exitCode = 1;
}

const all = runsIn(process.argv[2] ?? '');
writeSeconds(all);
summarize(all);
