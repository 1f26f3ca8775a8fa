import { afterEach, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { getAcl } from '../../../src/state/acl/values.ts';
import type { Command } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { getKv } from '../../../src/state/kv/kv.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import { put } from '../../node/machine.ts';
import type { SimGateway } from '../lib/gateway.ts';
import type { QuietFleet } from '../lib/quiet-fleet.ts';
import { ap, creating, eu, ThreeRegions, us } from '../lib/three-regions.ts';

// The servers of us have a group, and write 1,000 registers a second at most. eu and ap have one gateway each, without a limit.

const [leader, other] = ['00000000-0000-4000-8000-000000000001', '00000000-0000-4000-8000-000000000002'];

let world: ThreeRegions;
let quiet: QuietFleet;
/** What the clients of us have seen: how long each request took, and what went wrong. */
let times: number[];
let problems: unknown[];
afterEach(() => world.close());

async function start(): Promise<void> {
  world = await ThreeRegions.start([false, true, false]);
  ({ quiet } = world);
  [times, problems] = [[], []];
  // They would only make the test slower.
  for (const spare of [3, 5, 6, 8]) quiet.fleet.leave(quiet.at(spare));
  await quiet.pass(3000);
  for (const gateway of world.of(us)) gateway.putMs = 1;
  await quiet.do(quiet.at(us), creating(leader, 'g1'));
  await quiet.do(quiet.at(us), put('us/leader', '', { kind: 'acquire', session: leader }));
  every(100, Infinity, (n) =>
    timed(
      quiet
        .send(must(world.of(us)[n % 3]), put('us/count', `${n}`))
        .then(({ kind }) => kind === 'kv' || kind),
    ),
  );
  every(1000, Infinity, (n) => timed(world.renewing(must(world.of(us)[n % 3]), leader)));
  every(100, Infinity, () => {
    for (const { process } of world.of(us)) {
      const doubted = world
        .of(us)
        .filter(({ nodeId }) => process.machine.swim.memberById(nodeId)?.state !== 'alive');
      problems.push(...doubted.map(({ name }) => `${name} is suspected`), ...process.machine.clock.wrong);
    }
  });
}

function every(ms: number, count: number, work: (n: number) => void, n = 0): void {
  if (n < count)
    quiet.fleet.queue.after(ms, () => {
      work(n);
      every(ms, count, work, n + 1);
    });
}

function timed(request: Promise<unknown>): void {
  const startMs = quiet.fleet.nowMs;
  void request.then((result) => {
    times.push(quiet.fleet.nowMs - startMs);
    if (result !== true) problems.push(result);
  });
}

function setting(prefix: string, count: number): Command {
  const op = {
    kind: 'kv',
    verb: 'set',
    value: new Uint8Array(600),
    flags: 0n,
    index: 0n,
    session: '',
  } as const;
  return { kind: 'txn', ops: Array.from({ length: count }, (_, i) => ({ ...op, key: `${prefix}/${i}` })) };
}

/** 4,000 keys a second. */
function burst(region: number, seconds: number): void {
  const prefix = region === eu ? 'job' : 'ap/job';
  every(10, 100 * seconds, (n) => void quiet.send(quiet.at(region), setting(`${prefix}/${n}`, 40)));
}

const bulkKeys = ({ store }: SimGateway): number =>
  [...store.live(Kind.kv)].filter(({ key }) => !key.startsWith('us/')).length;

/** Waits until us has as many keys as eu. Returns what its clients have suffered. */
async function harm(keys: number): Promise<readonly unknown[]> {
  const isEqual = (): boolean => quiet.fleet.up.every((each) => bulkKeys(each) === keys);
  for (let round = 0; round < 60 && !isEqual(); round++) await quiet.pass(2000);
  return [
    ...new Set(problems),
    ...quiet.fleet.observer.problems,
    ...times
      .filter((ms) => ms > 2000)
      .map((ms) => `a request took ${ms} ms`)
      .slice(0, 3),
    ...(isEqual() ? [] : ['the copies differ']),
    ...(getKv(quiet.at(us).store, 'us/leader')?.ix === leader ? [] : ['the lock is lost']),
  ];
}

test('a burst in eu only makes the copy in us lag: its memory is bounded, and it is equal in the end', async () => {
  await start();
  burst(eu, 3);
  await quiet.pass(3100);
  const backlogs = world.of(us).map(({ process }) => process.loop.copyBacklog);
  await quiet.pass(3000);
  const { machine } = quiet.at(us).process;
  // In 6.1 s, us can have stored 6,100 keys, which are the first 1.6 s of the burst at most.
  expect(machine.ageMs(quiet.at(eu).nodeId, quiet.at(us).now)).toBeGreaterThan(4500);
  expect(Math.max(...backlogs.map(({ length }) => length))).toBeLessThan(150);
  expect(Math.max(...backlogs.map(({ dropped }) => dropped))).toBeGreaterThan(0);
  expect(await harm(12_000)).toEqual([]);
}, 120_000);

test('bursts in two regions take turns', async () => {
  await start();
  burst(eu, 2);
  await quiet.pass(1000);
  burst(ap, 0.25);
  await quiet.pass(5000);
  const count = (prefix: string): number =>
    [...quiet.at(us).store.live(Kind.kv)].filter(({ key }) => key.startsWith(prefix)).length;
  expect([count('ap/'), count('job/') < 6000]).toEqual([1000, true]);
  expect(await harm(9000)).toEqual([]);
}, 120_000);

test('a revocation, a session and a grant pass a burst in their log within a second', async () => {
  await start();
  const root = quiet.at(eu);
  await quiet.do(root, {
    kind: 'acl-bootstrap',
    accessorId: other,
    secretId: 's',
    createTime: '',
    resetIndex: 0,
    by: 'request',
  });
  await quiet.until(() => getAcl(quiet.at(us).store, 'token', other) !== undefined, 1000);
  burst(eu, 3);
  await quiet.pass(2000);
  const everywhere = (holds: (gateway: SimGateway) => boolean): Promise<number> =>
    quiet.until(() => world.of(us).every(holds), 1000);
  await quiet.do(root, { kind: 'acl-delete', table: 'token', id: other });
  await everywhere(({ store }) => getAcl(store, 'token', other) === undefined);
  await quiet.do(root, creating(other, 'g0'));
  await everywhere(({ store }) => getSession(store, other) !== undefined);
  await world.delegate('new/', us);
  await everywhere(({ process }) => process.machine.replica.zones.some(({ prefix }) => prefix === 'new/'));
  // These need all of the log, and are refused.
  const confirmation = new Promise((resolve) =>
    quiet.at(us).process.loop.ask({ kind: 'confirm', scope: { kind: 'key', key: 'job/1/1' } }, resolve),
  );
  expect(await quiet.do(quiet.at(us), put('new/key', 'v'))).toMatchObject({ kind: 'not-owned' });
  expect(await quiet.result(confirmation)).toMatchObject({ confirmation: { kind: 'unconfirmed' } });
  expect(await harm(12_000)).toEqual([]);
}, 120_000);

test('the deletion of a large tree, and its restore, harm no client of us', async () => {
  await start();
  const root = quiet.at(eu);
  for (const gateway of world.of(us)) gateway.putMs = 0;
  burst(eu, 2);
  await quiet.pass(3000);
  for (const gateway of world.of(us)) gateway.putMs = 1;
  const archive = root.store.restoredTo(root.store.mark);
  await quiet.do(root, { kind: 'kv-delete-tree', prefix: 'job/' });
  expect(await harm(0)).toEqual([]);
  const { nodeId } = root;
  const part = { stage: 'keys', ownerId: nodeId, zones: [''], owners: [nodeId] } as const;
  await quiet.do(root, { kind: 'restore', archive, ownNode: 'g0', archiveNode: 'g0', part });
  expect(await harm(8000)).toEqual([]);
}, 120_000);

test('the end of a long cut harms no client of us', async () => {
  await start();
  const repair = world.cutOff(us);
  await quiet.pass(30_000);
  burst(eu, 2);
  burst(ap, 1);
  await quiet.pass(30_000);
  times = [];
  repair();
  expect(await harm(12_000)).toEqual([]);
}, 120_000);
