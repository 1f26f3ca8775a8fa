import { expect, test } from '@jest/globals';
import type { RuleAt } from '../../../migration/operators/run-steps.ts';
import { StepRunner } from '../../../migration/operators/step-runner.ts';

/** Runs to `mirror` at a gateway that refuses the step of all keys while `isRefused` says so. Returns the prefixes in the order of their steps. */
async function run(isRefused: (rules: readonly RuleAt[]) => boolean): Promise<readonly string[]> {
  const zones = [{ Prefix: '', OwnerID: 'eu' }];
  const rules: RuleAt[] = [];
  const respond = (path: string, body?: object): unknown => {
    if (path.endsWith('/zones')) return zones;
    if (path.endsWith('/status')) return { rules };
    const { dryRun, kind, prefix, phase } = body as RuleAt & { dryRun: boolean };
    const report = { from: 'passthrough', to: phase, gates: [], overridden: [], actions: [], heldMs: null };
    if (dryRun) return report;
    // The zone is placed after the run has chosen its first step.
    zones[1] = { Prefix: 'us/', OwnerID: 'us' };
    if (prefix === '' && isRefused(rules))
      return { ...report, result: 'refused', message: 'a zone lies below' };
    rules.push({ kind, prefix, phase });
    return { ...report, result: 'done' };
  };
  const runner = new StepRunner(
    {
      request: <T>(_method: string, path: string, body?: object) => Promise.resolve(respond(path, body) as T),
      say: () => undefined,
      readLine: () => Promise.resolve(''),
      renderRehearsal: () => '',
      renderVerification: () => '',
    },
    {},
  );
  await runner.all([{ kind: 'kv', prefix: '' }], 'mirror');
  return rules.map(({ prefix }) => prefix);
}

test('a zone that is placed during a run gets its step first, and the run goes on', async () => {
  expect(await run((rules) => rules.length === 0)).toEqual(['us/', '']);
});

test('a step that is refused three times ends the run', async () => {
  await expect(run(() => true)).rejects.toThrow('a zone lies below');
});
