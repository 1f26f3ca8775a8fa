import { expect, jest, test } from '@jest/globals';
import { LockedKeys } from '../../../migration/locks/locked-keys.ts';
import type { GatewayPort } from '../../../migration/ports/gateway-port.ts';
import type { Steps } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { Machine, put } from '../../node/machine.ts';

test('locked keys are read one step at a time, and every key counts as locked until all are read', () => {
  const machine = new Machine();
  const session = machine.session();
  for (const key of ['a/1', 'a/2', 'a/3']) machine.do(put(key, 'x', { kind: 'acquire', session }));
  const run = jest.spyOn(scheduler, 'run').mockReturnValue(undefined);
  const locked = new LockedKeys({ view: machine.store, onCommit: () => () => {} } as unknown as GatewayPort);
  locked.start();
  const steps = run.mock.calls[0]?.[1] as Steps<void>;
  run.mockRestore();
  const during = Array.from(steps, () => locked.has('free') && locked.below('b/'));
  expect(during).toEqual([true, true, true]);
  expect([locked.has('a/3'), locked.below('a/'), locked.has('free'), locked.below('b/')]).toEqual([
    true,
    true,
    false,
    false,
  ]);
});
