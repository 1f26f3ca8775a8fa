import { expect, test } from '@jest/globals';
import type { ReadScope } from '../../../compat/wire/read-scope.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { GroupFleet } from '../../node/group-fleet.ts';
import { put } from '../../node/machine.ts';
import type { SimGateway } from '../../sim/lib/gateway.ts';
import { QuietFleet } from '../../sim/lib/quiet-fleet.ts';

const prefix = (text: string): ReadScope => ({ kind: 'prefix', prefix: text });
const indexAt = ({ store }: SimGateway, key: string): number => must(store.get(Kind.kv, key)).modifyIndex;

/** For a client that came five seconds ago with the index that this gateway shows for the key. */
function isCommon(gateway: SimGateway, key: string, scope: ReadScope = { kind: 'key', key }): boolean {
  return gateway.process.port.isCommonIndex(scope, indexAt(gateway, key), 5000);
}

/** g0 owns the root zone, and g1 the zone us/. */
async function twoOwners(): Promise<QuietFleet> {
  const quiet = await QuietFleet.start(3, 1);
  await quiet.do(quiet.at(0), { kind: 'zone-delegate', prefix: 'us/', toNodeId: quiet.at(1).nodeId });
  await quiet.pass(1000);
  return quiet;
}

test("the stamp of a group's key is common at its servers and at other gateways, but not for the catalog", async () => {
  const { quiet, leader } = await GroupFleet.start(4);
  await quiet.do(leader, put('app/k', 'v'));
  await quiet.pass(5000);
  expect(quiet.fleet.up.map((each) => isCommon(each, 'app/k', prefix('app/')))).toEqual([
    true,
    true,
    true,
    true,
  ]);
  expect(isCommon(leader, 'app/k', { kind: 'catalog' })).toBe(false);
});

test('no index is common for keys of several zones, or while an owner is cut off', async () => {
  const quiet = await twoOwners();
  const reader = quiet.at(2);
  await quiet.do(quiet.at(0), put('k', 'v'));
  await quiet.pass(5000);
  expect([isCommon(reader, 'k'), isCommon(reader, 'k', prefix(''))]).toEqual([true, false]);
  quiet.cut(quiet.at(1), quiet.at(0), reader);
  await quiet.pass(6000);
  expect(isCommon(reader, 'k')).toBe(false);
});

test('a stamp that two owners have used is not common', async () => {
  const quiet = await twoOwners();
  const [first, second] = [quiet.at(0), quiet.at(1)];
  // Both owners are behind the highest index, and so take the next one.
  quiet.at(2).clock.step(2e6);
  await quiet.do(quiet.at(0), { kind: 'zone-delegate', prefix: 'far/', toNodeId: quiet.at(2).nodeId });
  await quiet.do(quiet.at(2), put('far/k', 'v'));
  await quiet.pass(100);
  await quiet.result(Promise.all([quiet.send(first, put('k', 'v')), quiet.send(second, put('us/k', 'v'))]));
  await quiet.pass(5000);
  expect(indexAt(first, 'k')).toBe(indexAt(second, 'us/k'));
  expect([isCommon(first, 'k'), isCommon(second, 'us/k'), isCommon(first, 'us/k')]).toEqual([
    false,
    false,
    false,
  ]);
});

test('the stamp of a write with several log entries is not common, even at its writer', async () => {
  const quiet = await twoOwners();
  const owner = quiet.at(0);
  await quiet.result(
    Promise.all(Array.from({ length: 130 }, (_, i) => quiet.send(owner, put(`tree/${i}`, 'v')))),
  );
  await quiet.do(owner, { kind: 'kv-delete-tree', prefix: 'tree/' });
  await quiet.pass(5000);
  expect(quiet.fleet.up.map((each) => isCommon(each, 'tree/0', prefix('tree/')))).toEqual([
    false,
    false,
    false,
  ]);
});
