import { expect, test } from '@jest/globals';
import { writePauseMsOf, stepRequest } from '../../../migration/steps/step-request.ts';

test('an order may set how long its step delays writes, within what gateways accept', () => {
  const order = { prefix: 'app/', phase: 'cutover' };
  expect(stepRequest.parse({ ...order, hold: '10s' }).hold).toBe('10s');
  expect(writePauseMsOf('1.5s')).toBe(1500);
  for (const hold of ['11s', '99ms', '5', 'long'])
    expect(stepRequest.safeParse({ ...order, hold }).error?.issues[0]?.message).toMatch('100ms to 10s');
});
