import { expect, test } from '@jest/globals';
import { CreationOrder } from '../../../../migration/reverse/keys/creation-order.ts';
import { transactionsOf } from '../../../../migration/reverse/keys/source-writes.ts';
import { LiveGateway } from '../../../support/live-gateway.ts';

test('the order is given up after a minute of backlog, or after ten seconds with 500 keys, and returns with an empty queue', () => {
  const order = new CreationOrder(new LiveGateway().view, 100);
  const after = (tookMs: number, hasLeftKeys: boolean): boolean[] => {
    order.noteBatch(tookMs, hasLeftKeys);
    return [order.isAffordable(499), order.isAffordable(500)];
  };
  expect([after(9900, true), after(100, true), after(50_000, true), after(100, false)]).toEqual([
    [true, true],
    [true, false],
    [false, false],
    [true, true],
  ]);
});

test('no key is deleted before the new keys of its batch exist, so Consul never lacks an item that a client has moved', () => {
  const content = { value: Buffer.from('job'), flags: 0n };
  const writes = [
    { key: 'todo/1', content: null, index: 5 },
    { key: 'done/1', content, index: 0, born: 20 },
    { key: 'todo/2', content, index: 0, born: 10 },
    { key: 'changed', content, index: 6 },
  ];
  expect(transactionsOf(writes).map((some) => some.map(({ key }) => key))).toEqual([
    ['changed', 'todo/2'],
    ['done/1', 'todo/1'],
  ]);
});
