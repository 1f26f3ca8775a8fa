import { expect, test } from '@jest/globals';
import type { RuleAt } from '../../../migration/operators/run-steps.ts';
import { StepRunner, type RunOptions } from '../../../migration/operators/step-runner.ts';
import { CommandFailure } from '../../../compat/client/failure.ts';

function runnerOf(respond: (path: string, body?: object) => unknown, options: RunOptions = {}): StepRunner {
  return new StepRunner(
    {
      request: <T>(_method: string, path: string, body?: object) => Promise.resolve(respond(path, body) as T),
      say: () => undefined,
      readLine: () => Promise.resolve(''),
      renderRehearsal: () => '',
      renderVerification: () => '',
    },
    options,
  );
}

/** Runs to `mirror` at a gateway that refuses the step of all keys while `isRefused` says so. Returns the prefixes in the order of their steps. */
async function run(isRefused: (rules: readonly RuleAt[]) => boolean): Promise<readonly string[]> {
  const zones = [{ Prefix: '', OwnerID: 'eu' }];
  const rules: RuleAt[] = [];
  const respond = (path: string, body?: object): unknown => {
    if (path.endsWith('/zones')) return zones;
    if (path.endsWith('/status')) return { gateways: [], rules };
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
  await runnerOf(respond).all([{ kind: 'kv', prefix: '' }], 'mirror');
  return rules.map(({ prefix }) => prefix);
}

test('a zone that is placed during a run gets its step first, and the run goes on', async () => {
  expect(await run((rules) => rules.length === 0)).toEqual(['us/', '']);
});

test('a step that is refused three times ends the run', async () => {
  await expect(run(() => true)).rejects.toThrow('a zone lies below');
});

/** Waits for a cutover whose dry runs show these red gates in turn. Returns the last part of each path that was requested. */
async function requestsFor(
  rounds: readonly (readonly string[])[],
  options?: RunOptions,
): Promise<readonly string[]> {
  const requested: string[] = [];
  const left = [...rounds];
  const respond = (path: string): unknown => {
    requested.push(path.split('/').at(-1) ?? '');
    if (path.endsWith('/rehearse')) return { ok: true };
    const gates = (left.shift() ?? []).map((name) => ({
      name,
      state: 'red',
      detail: '',
      // It is over after two pauses between dry runs.
      ...(name === 'source-reachable' && { waitMs: 1900 }),
    }));
    return { gates, overridden: [] };
  };
  await runnerOf(respond, options).untilGreen({ kind: 'kv', prefix: '', phase: 'cutover' });
  return requested;
}

test('a second lost response during a long wait does not end the run', async () => {
  const [lost, lag] = [['source-reachable'], ['mirror-lag']];
  expect(await requestsFor([lost, lag, lost])).toHaveLength(4);
});

test('lost responses are no progress of a gate that is stuck', async () => {
  const [lag, both] = [['mirror-lag'], ['source-reachable', 'mirror-lag']];
  await expect(requestsFor([lag, both, lag], { patience: 1500 })).rejects.toThrow('Nothing has changed');
});

test('the rehearsal waits until Consul responds', async () => {
  const rehearsal = 'rollback-rehearsed';
  expect(await requestsFor([['source-reachable', rehearsal], [rehearsal]])).toEqual([
    'step',
    'step',
    'rehearse',
    'step',
  ]);
});

test.each([
  ['passing', 'any words', true],
  ['lasting', 'no leader: try again', false],
] as const)('a failure that is %s and says %j is tried again: %s', async (kind, words, isRetried) => {
  const failures = [new CommandFailure(words, 1, kind)];
  const respond = (path: string): unknown => {
    if (path.endsWith('/zones')) return [];
    for (const failure of failures.splice(0)) throw failure;
    return { gateways: [], rules: [] };
  };
  const ended = runnerOf(respond).all([{ kind: 'kv', prefix: '' }], 'passthrough');
  expect(
    await ended.then(
      () => true,
      () => false,
    ),
  ).toBe(isRetried);
});

test('a refusal names the gates of all subjects by their questions, each once and with its remedy', async () => {
  const red = {
    kv: ['copying-runs', 'mirror-lag', 'mass-delete-breaker', 'rollback-rehearsed'],
    catalog: ['copying-runs', 'no-service-mesh'],
  };
  const runner = runnerOf((_, body) => ({
    overridden: [],
    gates: red[(body as RuleAt).kind].map((name) => ({ name, state: 'red', detail: 'why' })),
  }));
  const keys = { kind: 'kv', prefix: '', phase: 'cutover' } as const;
  const refusal = await runner.untilGreen(keys, [keys, { ...keys, kind: 'catalog' }]).then(() => '', String);
  expect(refusal).toContain('copying-runs: why\n    Remedy: Run `grapevine migrate resume`.');
  expect(
    refusal
      .replaceAll(/: why\n +Remedy: .*/g, '')
      .split('\n')
      .slice(1, -1),
  ).toEqual([
    'Is everything replicated?',
    '  copying-runs',
    '  mass-delete-breaker',
    'Does replication keep up?',
    '  mirror-lag',
    'Stopped: these gates block the step of the catalog to cutover.',
    'Does anything still need Consul?',
    '  no-service-mesh',
  ]);
});

test.each(['mirror-lag', 'report-tail-lag'])(
  'while %s is red, a run with -evidence compares nothing',
  async (name) => {
    const evidences: unknown[] = [];
    const respond = (_: string, body?: object): unknown => {
      const { evidence } = body as RunOptions;
      const lag = evidences.push(evidence) <= 2 ? [name] : [];
      // Without -evidence this gate is red.
      const red = evidence === undefined ? [...lag, 'report-persistent'] : lag;
      return { gates: red.map((each) => ({ name: each, state: 'red', detail: '' })), overridden: [] };
    };
    await runnerOf(respond, { evidence: '1m' }).untilGreen({ kind: 'kv', prefix: '', phase: 'cutover' });
    expect(evidences).toEqual(['1m', undefined, undefined, '1m']);
  },
);
