import { expect, test } from '@jest/globals';
import type { Message } from '../../src/node/message.ts';
import type { Command } from '../../src/state/command.ts';
import { kvOp, put } from '../node/machine.ts';
import { readReplica } from './lib/clients.ts';
import { QuietFleet } from './lib/quiet-fleet.ts';

const both = (value: string, keys = ['x/a', 'x/b']): Command => ({
  kind: 'txn',
  ops: keys.map((key) => kvOp('set', key, value)),
});

test("a takeover of all of an owner's zones sets a transaction over two of them aside as a whole", async () => {
  const world = await QuietFleet.start(3, 3, '1');
  const [heir, old, third] = [world.at(0), world.at(1), world.at(2)];
  const keys = ['orders/1', 'stock/1'];
  for (const prefix of ['orders/', 'stock/'])
    await world.do(heir, { kind: 'zone-delegate', prefix, toNodeId: old.nodeId });
  await world.do(heir, both('old', keys));
  await world.pass(2000);
  const heal = world.cut(old, heir, third);
  await world.pass(30_000);
  expect(await world.do(old, both('new', keys))).toMatchObject({ kind: 'txn', errors: [] });
  await world.result(heir.process.port.zone.takeover('orders/', 'lost', true));
  heal();
  await world.pass(60_000);
  for (const gateway of [heir, old, third]) {
    expect(keys.map((key) => readReplica(gateway, key).value)).toEqual(['old', 'old']);
    expect(
      gateway.store
        .setAside('conflicts', 0, 10)
        .map(({ key }) => key)
        .toSorted(),
    ).toEqual(keys);
  }
});

// A cut-off owner sets two keys in one transaction, and then overwrites one. After a takeover the new owner has both writes as
// conflicts, and sends them on. A third gateway gets the first entry, but for 15 s neither the second one nor the grant.
test.each(['1', '2'])(
  'an entry of which only conflicts are left does not show in part, seed %s',
  async (seed) => {
    const world = await QuietFleet.start(3, 3, seed);
    const [heir, old, third] = [world.at(0), world.at(1), world.at(2)];
    await world.do(heir, { kind: 'zone-delegate', prefix: 'x/', toNodeId: old.nodeId });
    await world.do(heir, both('0'));
    await world.pass(2000);
    const [healOld, healThird] = [world.cut(old, heir), world.cut(third, heir)];
    world.cut(third, old);
    await world.pass(30_000);
    await world.do(old, both('1'));
    await world.do(old, put('x/b', '2'));
    await world.do(heir, { kind: 'zone-takeover', prefix: 'x/', reason: 'test' });
    healOld();
    await world.pass(40_000);

    const receive = third.receive.bind(third);
    third.receive = (from, payload) => {
      const parcel = payload as { readonly messages: readonly Message[] };
      const messages = parcel.messages.flatMap((message): Message[] => {
        if (message.family !== 'replication') return [message];
        const { body } = message;
        if (body.kind !== 'dots') return /^(sync|state)-/.test(body.kind) ? [] : [message];
        const dots = body.dots.filter(({ records }) => records.every(({ key }) => key !== 'x/b'));
        const isLost = body.origin === heir.process.machine.replica.origin || dots.length === 0;
        return isLost ? [] : [{ ...message, body: { ...body, dots } }];
      });
      receive(from, { ...parcel, messages });
    };
    healThird();
    const shown = new Set<string>();
    for (let ms = 0; ms < 15_000; ms += 10) {
      shown.add(`a=${readReplica(third, 'x/a').value} b=${readReplica(third, 'x/b').value}`);
      await world.pass(10);
    }
    expect([...shown].filter((each) => each === 'a=1 b=0')).toEqual([]);
  },
);
