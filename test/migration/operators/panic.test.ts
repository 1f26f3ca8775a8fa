import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { PanickedRules } from '../../../migration/fleet/panicked-rules.ts';
import { ReplicaPhases } from '../../../migration/fleet/replica-phases.ts';
import { finishPanics, panicLocally } from '../../../migration/operators/panic.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import { phaseRules } from '../../../src/state/migration/rules.ts';
import { FakePhases, LiveGateway, ruleOf } from '../../support/live-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

const local = ruleOf('kv', 'app/', 'local-reads', { step: 5, term: 1 });

/** The rules as a gateway acts on them whose registers have `local`, after an operator's panic and a restart. */
function afterPanic(register: PhaseRule = local): readonly PhaseRule[] {
  const gateway = new LiveGateway();
  const open = (rule: PhaseRule): readonly [ReplicaPhases, PanickedRules] => {
    const panicked = new PanickedRules(gateway);
    return [new ReplicaPhases(() => panicked.over({ rules: [rule], source: undefined })), panicked];
  };
  const [phases, panicked] = open(local);
  expect(panicLocally(phases, panicked, '')).toEqual([local]);
  expect(phases.ofKey('app/x')?.phase).toBe('passthrough');
  return open(register)[0].rules;
}

let source: FakeServer;
let migrating: MigratingGateway;

beforeEach(async () => {
  source = await new FakeServer().open();
  source.set('app/a', 'old');
  migrating = await new MigratingGateway(source.address, new FakePhases(...afterPanic())).open();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});
const put = () => migrating.http.request('/v1/kv/app/a', { method: 'PUT', body: 'new' });

test('a panic counts after a restart, until the next step of its rule is heard of', () => {
  expect(afterPanic()[0]?.phase).toBe('passthrough');
  expect(afterPanic({ ...local, step: 6, phase: 'cutover' })[0]?.phase).toBe('cutover');
});

test('a gateway that was told of a panic makes its step, where nobody else did', async () => {
  const gateway = new LiveGateway();
  const step = { kind: 'migration-step', of: 'kv', prefix: 'app/', phase: 'mirror', expectStep: 0 } as const;
  await gateway.propose({ ...step, reason: '', overridden: [], fences: [] });
  const panicked = new PanickedRules(gateway);
  const phases = new ReplicaPhases(() =>
    panicked.over({ rules: phaseRules(gateway.view), source: undefined }),
  );
  panicLocally(phases, panicked, '');
  jest.useFakeTimers();
  const stop = finishPanics(gateway, phases, panicked);
  await jest.advanceTimersByTimeAsync(10_000);
  stop();
  jest.useRealTimers();
  expect(phaseRules(gateway.view)).toMatchObject([{ phase: 'passthrough', step: 2 }]);
});

test('after a panic writes go to Consul, and are not stored here', async () => {
  expect(await put()).toMatchObject({ status: 200, text: 'true' });
  expect(source.text('app/a')).toBe('new');
  expect(migrating.gateway.view.get(Kind.kv, 'app/a')).toBeUndefined();
});

test('after a panic a gateway that missed a cutover writes nothing at Consul', async () => {
  source.set('_gw/term/app/', '2');
  expect(await put()).toMatchObject({ status: 500, text: expect.stringContaining('made a step') });
  const ops = [{ KV: { Verb: 'set', Key: 'app/a', Value: 'eA==' } }];
  const txn = await migrating.http.request('/v1/txn', { method: 'PUT', body: JSON.stringify(ops) });
  expect(txn.status).toBe(500);
  expect(source.text('app/a')).toBe('old');
});
