import { expect, test } from '@jest/globals';
import { CreationOrder } from '../../../../migration/reverse/keys/creation-order.ts';
import { LiveGateway } from '../../../support/live-gateway.ts';

test('the order is given up after ten seconds of backlog, or one in a write pause, and returns with an empty queue', () => {
  const order = new CreationOrder(new LiveGateway().view, 100);
  const after = (tookMs: number, hasLeftKeys: boolean): boolean[] => {
    order.noteBatch(tookMs, hasLeftKeys);
    return [order.isAffordable(false), order.isAffordable(true)];
  };
  expect([after(900, true), after(9000, true), after(100, true), after(100, false)]).toEqual([
    [true, true],
    [true, false],
    [false, false],
    [true, true],
  ]);
});
