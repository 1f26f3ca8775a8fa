import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import type { Message } from '../../src/node/message.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { RestorePart } from '../../src/state/restore/parts.ts';
import { kvOp, register } from '../node/machine.ts';
import type { SimGateway } from './lib/gateway.ts';
import { creating, eu, ThreeRegions, us, withhold } from './lib/three-regions.ts';

// The owner in eu changes 2,000 keys with one command, which takes several log entries, and at a group several batches.

const count = 2000;
const session = '00000000-0000-4000-8000-000000000001';
const other = '00000000-0000-4000-8000-000000000002';
let world: ThreeRegions;

async function start(hasGroup: boolean): Promise<void> {
  world = await ThreeRegions.start([hasGroup, false, false]);
  const { quiet } = world;
  await quiet.do(world.actor(eu), register('n1'));
  await quiet.do(world.actor(eu), creating(session, 'n1', { ttl: '', behavior: 'delete' }));
  for (let from = 0; from < count; from += 100) {
    const ops = Array.from({ length: 100 }, (_, n) => ({
      ...kvOp('lock', `routes/old${from + n}`),
      session,
    }));
    await quiet.do(world.actor(eu), { kind: 'txn', ops });
  }
  await quiet.pass(2000);
}
afterEach(() => world.close());

const countOf = (text: string): number => (text === '' ? 0 : (JSON.parse(text) as unknown[]).length);
const left = ({ store }: SimGateway): number => [...store.live(Kind.kv)].length;

/** Collects the lengths of a list that a watcher and a polling reader get at a gateway, until `isOver`. */
function observe(
  gateway: SimGateway,
  mode: string,
  isOver: () => boolean,
  list = 'kv/routes/?keys',
): Set<number> {
  const http = world.httpAt(gateway);
  const seen = new Set<number>();
  const read = (index: string, isWatch: boolean): void =>
    void http('GET', `/v1/${list}&${mode}&wait=1s&index=${index}`).then(({ status, text, headers }) => {
      if (status !== 500) seen.add(countOf(text));
      const shown = isWatch ? (headers['x-consul-index'] ?? '0') : '0';
      if (!isOver()) world.quiet.fleet.queue.after(2, () => read(shown, isWatch));
    });
  read('0', true);
  read('0', false);
  return seen;
}

/** The log entry with this key reaches the gateway later than the others. */
function delayEntry(gateway: SimGateway, key: string, ms: number): void {
  const receive = gateway.receive.bind(gateway);
  gateway.receive = (from, payload) => {
    const parcel = payload as { readonly messages: readonly Message[] };
    const messages = parcel.messages.flatMap((message): Message[] => {
      if (message.family !== 'replication' || message.body.kind !== 'dots') return [message];
      const { body } = message;
      const dots = body.dots.filter(({ records }) => records.every((each) => each.key !== key));
      if (dots.length === body.dots.length) return [message];
      world.quiet.fleet.queue.after(ms, () => receive(from, { ...parcel, messages: [message] }));
      return dots.length === 0 ? [] : [{ ...message, body: { ...body, dots } }];
    });
    receive(from, { ...parcel, messages });
  };
}

/** The command by which the owner of a region returns to its present state, for one stage of a restore. */
function restoreToNow(region: number, stage: RestorePart['stage']): Command {
  const { store, name } = world.actor(region);
  const { owners } = world;
  const part = { stage, ownerId: must(owners[region]), zones: [region === eu ? '' : 'us/'], owners };
  return { kind: 'restore', archive: store.restoredTo(store.mark), ownNode: name, archiveNode: name, part };
}

const replacement: Command = {
  kind: 'txn',
  ops: [kvOp('delete-tree', 'routes/'), kvOp('set', 'routes/new')],
};

describe.each([
  ['a group', true],
  ['a single gateway', false],
])('when %s owns the keys', (_owner, hasGroup) => {
  beforeEach(() => start(hasGroup));

  test.each<[string, Command, number]>([
    ['a transaction that replaces a tree', replacement, 1],
    ['the deletion of a tree', { kind: 'kv-delete-tree', prefix: 'routes/' }, 0],
    ['the end of a session', { kind: 'session-destroy', id: session }, 0],
  ])(
    'readers in the region see the state before or after %s, and none between',
    async (_, command, after) => {
      let isOver = false;
      const seen = world.of(eu).map((gateway, at) => observe(gateway, at === 1 ? 'stale' : '', () => isOver));
      await world.quiet.pass(20);
      await world.quiet.do(world.actor(eu), command);
      await world.quiet.until(() => seen.every((each) => each.has(after)));
      isOver = true;
      expect(seen).toEqual(seen.map(() => new Set([count, after])));
    },
  );

  test('so do readers in another region', async () => {
    let isOver = false;
    const seen = observe(must(world.of(us)[0]), '', () => isOver);
    await world.quiet.pass(20);
    await world.quiet.do(world.actor(eu), replacement);
    await world.quiet.until(() => seen.has(1));
    isOver = true;
    expect(seen).toEqual(new Set([count, 1]));
  });

  test.each<[string, Command]>([
    ['a tree of 300 keys', { kind: 'kv-delete-tree', prefix: 'few/' }],
    ['300 keys by a transaction', { kind: 'txn', ops: [kvOp('delete-tree', 'few/')] }],
    ['the 300 locks of a session', { kind: 'session-destroy', id: other }],
    [
      'the 300 locks of a deregistered node',
      { kind: 'catalog-deregister', node: 'n2', serviceId: '', checkId: '' },
    ],
  ])('another region waits for the last entry of the deletion of %s', async (_, command) => {
    const { quiet } = world;
    await quiet.do(world.actor(eu), register('n2'));
    await quiet.do(world.actor(eu), creating(other, 'n2', { ttl: '', behavior: 'delete' }));
    for (let from = 100; from < 400; from += 100) {
      const ops = Array.from({ length: 100 }, (__, n) => ({
        ...kvOp('lock', `few/${from + n}`),
        session: other,
      }));
      await quiet.do(world.actor(eu), { kind: 'txn', ops });
    }
    await quiet.pass(2000);
    const far = must(world.of(us)[0]);
    const http = world.httpAt(far);
    delayEntry(far, 'few/399', 1000);
    await quiet.do(world.actor(eu), command);
    await quiet.pass(300);
    const isPartial = left(far) > count && left(far) < count + 300;
    const { status } = await quiet.result(http('GET', '/v1/kv/few/?keys'));
    expect([isPartial, status]).toEqual([true, 404]);
  });

  test.each([0, 200])('it also waits if a second large deletion follows %i ms later', async (afterMs) => {
    const { quiet } = world;
    for (const folder of ['few', 'more'])
      for (let from = 100; from < 400; from += 100) {
        const ops = Array.from({ length: 100 }, (__, n) => kvOp('set', `${folder}/${from + n}`));
        await quiet.do(world.actor(eu), { kind: 'txn', ops });
      }
    await quiet.pass(2000);
    const far = must(world.of(us)[0]);
    const http = world.httpAt(far);
    delayEntry(far, 'few/399', 1000);
    void quiet.send(world.actor(eu), { kind: 'kv-delete-tree', prefix: 'few/' });
    if (afterMs > 0) await quiet.pass(afterMs);
    await quiet.do(world.actor(eu), { kind: 'kv-delete-tree', prefix: 'more/' });
    await quiet.pass(300);
    const few = [...far.store.live(Kind.kv)].filter(({ key }) => key.startsWith('few/')).length;
    const isPartial = few > 0 && few < 300;
    const { status } = await quiet.result(http('GET', '/v1/kv/few/?keys'));
    expect([isPartial, status]).toEqual([true, 404]);
  });

  test('other keys do not wait meanwhile, and a part that never arrives stops no read in another region', async () => {
    const far = must(world.of(us)[0]);
    const http = world.httpAt(far);
    withhold([far], 'routes/old999');
    await world.quiet.do(world.actor(eu), replacement);
    await world.quiet.pass(100);
    const served: string[] = [];
    for (const path of ['routes/?keys', 'other'])
      void http('GET', `/v1/kv/${path}`).then(() => served.push(path));
    await world.quiet.until(() => served.length === 2);
    expect([served, left(far) > 1 && left(far) < count]).toEqual([['other', 'routes/?keys'], true]);
  });

  test('readers see the keys from before or after a restore, and none between', async () => {
    const { quiet } = world;
    const owner = world.actor(eu);
    const restore = restoreToNow(eu, 'keys');
    await quiet.do(owner, replacement);
    await quiet.pass(2000);
    let isOver = false;
    const readers = [...world.of(eu), must(world.of(us)[0])];
    const seen = readers.map((gateway, at) => observe(gateway, at === 1 ? 'stale' : '', () => isOver));
    for (const gateway of readers) if (gateway !== owner) delayEntry(gateway, 'routes/old1500', 200);
    await quiet.pass(20);
    await quiet.do(owner, restore);
    await quiet.until(() => seen.every((each) => each.has(count)));
    isOver = true;
    expect(seen).toEqual(seen.map(() => new Set([1, count])));
  });

  const lostNodes = 700;
  const nodesOfRestore = 'catalog/nodes?node-meta=of:restore';

  /** Returns the command that brings deregistered nodes back. */
  async function loseNodes(): Promise<Command> {
    const { quiet } = world;
    const owner = world.actor(eu);
    const names = Array.from({ length: lostNodes }, (_, n) => `lost${n}`);
    const send = (command: (name: string) => Command): Promise<unknown> =>
      quiet.result(Promise.all(names.map((name) => quiet.send(owner, command(name)))));
    await send((name) => ({ ...register(name), node: { ...register(name).node, meta: { of: 'restore' } } }));
    await quiet.pass(2000);
    const restore = restoreToNow(eu, 'catalog');
    await send((node) => ({ kind: 'catalog-deregister', node, serviceId: '', checkId: '' }));
    await quiet.pass(2000);
    return restore;
  }

  test('readers see the catalog from before or after a restore, and none between', async () => {
    const restore = await loseNodes();
    const owner = world.actor(eu);
    let isOver = false;
    const seen = world
      .of(eu)
      .map((gateway, at) => observe(gateway, at === 1 ? 'stale' : '', () => isOver, nodesOfRestore));
    for (const gateway of world.of(eu)) if (gateway !== owner) delayEntry(gateway, 'lost300', 200);
    await world.quiet.pass(20);
    await world.quiet.do(owner, restore);
    await world.quiet.until(() => seen.every((each) => each.has(lostNodes)));
    isOver = true;
    expect(seen).toEqual(seen.map(() => new Set([0, lostNodes])));
  });

  test('readers see the sessions of another owner from before or after a restore, and none between', async () => {
    const { quiet } = world;
    const owner = world.actor(us);
    await quiet.do(world.actor(eu), register('n2'));
    await quiet.pass(2000);
    const restore = restoreToNow(us, 'sessions');
    const ids = Array.from({ length: 300 }, (_, n) => `00000000-0000-4000-8000-000000001${100 + n}`);
    await quiet.result(Promise.all(ids.map((id) => quiet.send(owner, creating(id, 'n2', { ttl: '' })))));
    await quiet.pass(2000);
    let isOver = false;
    const reader = must(world.of(us).find((each) => each !== owner));
    const seen = observe(reader, 'stale', () => isOver, 'session/node/n2?pretty');
    delayEntry(reader, must(ids[200]), 200);
    await quiet.pass(20);
    await quiet.do(owner, restore);
    await quiet.until(() => seen.has(0), 5000);
    isOver = true;
    expect(seen).toEqual(new Set([ids.length, 0]));
  });

  test('stale reads of the catalog and of keys go on if the owner fails while it restores the catalog', async () => {
    const restore = await loseNodes();
    const owner = world.actor(eu);
    const survivor = must(world.of(eu).find((each) => each !== owner));
    withhold([survivor], 'lost99');
    void world.quiet.send(owner, restore);
    const restored = (): number =>
      [...survivor.store.live(Kind.node)].filter(({ key }) => key.startsWith('lost')).length;
    while (restored() === 0) await world.quiet.pass(1);
    for (const each of world.of(eu)) if (each !== survivor) each.crash('killed');
    const http = world.httpAt(survivor);
    const statuses: number[] = [];
    void http('GET', `/v1/${nodesOfRestore}&stale`).then(({ status }) => statuses.push(status));
    await world.quiet.pass(2100);
    expect([restored() < lostNodes, statuses]).toEqual([true, [200]]);
    await world.quiet.pass(10_000);
    expect((await world.quiet.result(http('GET', '/v1/kv/routes/?keys&stale'))).status).toBe(200);
  });

  test('the catalog does not wait for a large deletion of keys that have no common prefix', async () => {
    const owner = world.actor(eu);
    const neighbour = must(world.of(eu).find((each) => each !== owner));
    await world.quiet.do(owner, { kind: 'txn', ops: [kvOp('set', 'other')] });
    withhold([neighbour], 'routes/old999');
    void world.quiet.send(owner, {
      kind: 'txn',
      ops: [kvOp('delete', 'other'), kvOp('delete-tree', 'routes/')],
    });
    await world.quiet.until(() => left(neighbour) < count);
    const statuses: number[] = [];
    void world
      .httpAt(neighbour)('GET', '/v1/catalog/nodes?stale')
      .then(({ status }) => statuses.push(status));
    await world.quiet.pass(1);
    expect([left(neighbour) > 0, statuses]).toEqual([true, [200]]);
  });
});

describe('a group', () => {
  beforeEach(() => start(true));

  test('a failover in the middle shows no part either', async () => {
    const leader = world.actor(eu);
    const standby = must(world.of(eu).find((each) => each !== leader));
    let isOver = false;
    const seen = observe(standby, 'stale', () => isOver);
    await world.quiet.pass(20);
    void world.quiet.send(leader, replacement);
    while (left(standby) === count) await world.quiet.pass(1);
    leader.crash('killed');
    expect(left(standby)).toBeGreaterThan(1);
    await world.quiet.until(() => seen.has(1));
    isOver = true;
    expect(seen).toEqual(new Set([count, 1]));
  });

  test('a query that waits when the group fails in the middle is refused', async () => {
    const leader = world.actor(eu);
    const survivor = must(world.of(eu).find((each) => each !== leader));
    const http = world.httpAt(survivor);
    const { headers } = await world.quiet.result(http('GET', '/v1/kv/routes/?keys&stale'));
    const statuses: number[] = [];
    const path = `/v1/kv/routes/?keys&stale&wait=20s&index=${headers['x-consul-index']}`;
    void http('GET', path).then(({ status }) => statuses.push(status));
    await world.quiet.pass(20);
    void world.quiet.send(leader, replacement);
    while (left(survivor) === count) await world.quiet.pass(1);
    for (const each of world.of(eu)) if (each !== survivor) each.crash('killed');
    await world.quiet.pass(22_000);
    expect(statuses).toEqual([500]);
  });

  test('if the group fails in the middle, reads of its keys are refused, and served again after a takeover', async () => {
    const leader = world.actor(eu);
    const survivor = must(world.of(eu).find((each) => each !== leader));
    const http = world.httpAt(survivor);
    const statuses: number[] = [];
    const read = async (): Promise<void> => {
      void http('GET', '/v1/kv/routes/?keys&stale').then(({ status }) => statuses.push(status));
      await world.quiet.pass(15_000);
    };
    void world.quiet.send(leader, replacement);
    while (left(survivor) === count) await world.quiet.pass(1);
    for (const each of world.of(eu)) if (each !== survivor) each.crash('killed');
    await read();
    await world.quiet.do(must(world.of(us)[0]), { kind: 'zone-takeover', prefix: '', reason: 'test' });
    await world.quiet.pass(2000);
    await read();
    expect(statuses).toEqual([500, 200]);
  });
});

describe('a single gateway', () => {
  beforeEach(() => start(false));

  /** The owner's neighbour gets only a part of the replacement. Returns a function that reads the folder there with `?stale`. */
  async function leaveHalfDone(): Promise<() => Promise<number>> {
    const owner = world.actor(eu);
    const neighbour = must(world.of(eu).find((each) => each !== owner));
    withhold(world.quiet.fleet.up, 'routes/old999');
    await world.quiet.do(owner, replacement);
    await world.quiet.pass(100);
    owner.crash('killed');
    const http = world.httpAt(neighbour);
    return async () => (await world.quiet.result(http('GET', '/v1/kv/routes/?keys&stale'))).status;
  }

  test.each([
    ['first', 'old0'],
    ['last', 'old999'],
  ])('a neighbour shows no part if the %s entry is late', async (_, key) => {
    const owner = world.actor(eu);
    const neighbour = must(world.of(eu).find((each) => each !== owner));
    let isOver = false;
    const seen = observe(neighbour, 'stale', () => isOver);
    delayEntry(neighbour, `routes/${key}`, 300);
    await world.quiet.pass(20);
    await world.quiet.do(owner, replacement);
    await world.quiet.until(() => seen.has(1));
    isOver = true;
    expect(seen).toEqual(new Set([count, 1]));
  });

  test('if it dies before all entries have arrived, reads of those keys are refused, and served again after a takeover', async () => {
    const read = await leaveHalfDone();
    const before = await read();
    await world.quiet.pass(30_000);
    await world.quiet.do(must(world.of(us)[0]), { kind: 'zone-takeover', prefix: '', reason: 'test' });
    await world.quiet.pass(2000);
    expect([before, await read()]).toEqual([500, 200]);
  });

  test('a neighbour that restarts with a part still refuses those reads', async () => {
    await leaveHalfDone();
    const neighbour = must(world.of(eu)[0]);
    neighbour.crash('killed');
    world.restart(neighbour);
    await world.quiet.pass(10_000);
    const read = world.httpAt(neighbour)('GET', '/v1/kv/routes/?keys&stale');
    expect((await world.quiet.result(read)).status).toBe(500);
  });

  test('a neighbour with a slow disk shows no part either', async () => {
    const owner = world.actor(eu);
    const neighbour = must(world.of(eu).find((each) => each !== owner));
    let isOver = false;
    const seen = observe(neighbour, 'stale', () => isOver);
    await world.quiet.pass(20);
    world.quiet.fleet.slowDown(neighbour, 300, 20_000);
    await world.quiet.do(owner, replacement);
    await world.quiet.until(() => seen.has(1));
    isOver = true;
    expect(seen).toEqual(new Set([count, 1]));
  });

  test('a write that has arrived whole does not wait for earlier entries', async () => {
    const owner = world.actor(eu);
    const neighbour = must(world.of(eu).find((each) => each !== owner));
    withhold([neighbour], 'unrelated');
    await world.quiet.do(owner, { kind: 'txn', ops: [kvOp('set', 'unrelated')] });
    const ops = [kvOp('delete-tree', 'routes/old2'), kvOp('delete-tree', 'routes/old3')];
    await world.quiet.pass(20);
    await world.quiet.do(owner, { kind: 'txn', ops });
    await world.quiet.pass(500);
    const { text } = await world.quiet.result(world.httpAt(neighbour)('GET', '/v1/kv/routes/?keys&stale'));
    expect(countOf(text)).toBe(count - 222);
  });

  test('the holder of a lock sees its loss within the lock-delay, although a part never arrives', async () => {
    const owner = world.actor(eu);
    const neighbour = must(world.of(eu).find((each) => each !== owner));
    const http = world.httpAt(neighbour);
    const { headers } = await world.quiet.result(http('GET', '/v1/kv/routes/old999?stale'));
    const statuses: number[] = [];
    const watch = http('GET', `/v1/kv/routes/old999?stale&wait=60s&index=${headers['x-consul-index']}`);
    void watch.then(({ status }) => statuses.push(status));
    withhold([neighbour], 'routes/old1500');
    await world.quiet.do(owner, { kind: 'session-destroy', id: session });
    await world.quiet.pass(6500);
    expect(statuses).toEqual([404]);
  });

  test('a transaction that reads two keys never shows half of a write, although a part never arrives', async () => {
    const owner = world.actor(eu);
    const neighbour = must(world.of(eu).find((each) => each !== owner));
    withhold([neighbour], 'routes/old1500');
    await world.quiet.do(owner, { kind: 'session-destroy', id: session });
    await world.quiet.pass(6500);
    const ops = ['old0', 'old1500'].map((name) => ({ KV: { Verb: 'get-or-empty', Key: `routes/${name}` } }));
    const read = world.httpAt(neighbour)('PUT', '/v1/txn?stale', JSON.stringify(ops));
    const statuses: number[] = [];
    void read.then(({ status }) => statuses.push(status));
    await world.quiet.pass(3000);
    expect(statuses).not.toContain(200);
  });

  test('a transaction of 128 keys stays one log entry, without a mark', async () => {
    const owner = world.actor(eu);
    const { replica } = owner.process.machine;
    const before = replica.headSeq;
    const ops = Array.from({ length: 128 }, (_, n) => kvOp('set', `few/${n}`));
    await world.quiet.do(owner, { kind: 'txn', ops });
    expect([replica.headSeq - before, owner.store.tableIndex(Kind.entryMark)]).toEqual([1, 0]);
  });
});
