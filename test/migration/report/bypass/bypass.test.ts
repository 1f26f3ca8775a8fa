import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { bypassLines } from '../../../../cli/migrate/bypass-text.ts';
import { openBypass, type BypassPart } from '../../../../migration/report/bypass/bypass.ts';
import { OwnWrites } from '../../../../migration/dual-write/own-writes.ts';
import { kvAbsence, kvRecord } from '../../../../migration/consul/rules/kv-record.ts';
import type { GatewayPort } from '../../../../migration/ports/gateway-port.ts';
import type { StatusBody } from '../../../../migration/status.ts';
import type { OriginId } from '../../../../src/crdt/log-entry.ts';
import type { MirrorRecord } from '../../../../src/state/migration/mirror.ts';
import {
  consulOver,
  FakePhases,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../../support/live-gateway.ts';
import { MigratingGateway } from '../../migrating-gateway.ts';
import { FakeServer } from '../../fake-consul/server.ts';

let source: FakeServer;
let gateways: readonly MigratingGateway[];
let marks: string[] = [];
let parts: readonly BypassPart[];
/** Opens the part of each gateway. */
let openParts: readonly ((as: {
  readonly isThisGateway: boolean;
  readonly patienceMs: number;
}) => BypassPart)[];
const names = ['a', 'b', 'c'];
/** Does not answer. */
let silent: string | undefined;
/** Has left the list of gateways while it is started again. */
let away: string | undefined;
/** Was started again: it knows from its store alone what it wrote before. */
let forgetful: string | undefined;
/** How often gateways were asked whose write it was. */
let asked = 0;
/** How often a gateway has sent its findings. */
let told = 0;

const until = async (holds: () => boolean): Promise<void> => {
  while (!holds()) await new Promise((resolve) => setTimeout(resolve, 2));
};
const copier = (): BypassPart => parts[0] as BypassPart;
const status = (): {
  readonly looksAt: readonly string[];
  readonly waiting: number;
  readonly total: number;
} => copier().status();
const found = (): readonly string[] =>
  copier()
    .bypass('')
    .some.map(({ key, deleted }) => `${deleted ? '-' : '+'}${key}`)
    .toSorted();

/** Three gateways in one process, each with its own store, before one source. The first one copies. */
beforeEach(async () => {
  silent = undefined;
  away = undefined;
  asked = 0;
  forgetful = undefined;
  source = await new FakeServer().open();
  source.set('app/before', 'x');
  const made = names.map(
    () => new MigratingGateway(source.address, new FakePhases(ruleOf('kv', 'app/', 'dual', { term: 3 }))),
  );
  gateways = made;
  for (const each of gateways) await each.open();
  openParts = gateways.map((migrating, at) => {
    migrating.gateway.base.serve('acting', () => Promise.resolve({}));
    const gateway = Object.assign(Object.create(migrating.gateway) as GatewayPort, {
      nodeId: names[at],
      nodeName: names[at],
      gateways: () =>
        names
          .filter((nodeName) => nodeName !== away)
          .map((nodeName) => ({ nodeId: nodeName, nodeName, region: '', alive: true })),
      call: (nodeName: string, topic: string, body: unknown) => {
        if (topic === 'bypass-known') asked += 1;
        if (topic === 'bypass-found') told += 1;
        if (nodeName === silent) return Promise.reject(new Error('it does not answer'));
        return made[names.indexOf(nodeName)]?.gateway.base.call('gateway', topic, body);
      },
    });
    const context = partContext(gateway, migrating.phases, sourceSettings(source.address));
    return ({ isThisGateway, patienceMs }) =>
      openBypass(
        {
          ...context,
          proxy: migrating.proxy,
          consul: migrating.proxy && consulOver(migrating.proxy),
          copier: { isThisGateway, nodeName: isThisGateway ? names[at] : 'a', onChange: () => () => {} },
          evidence: { ...context.evidence, mark: (_what, detail) => void marks.push(detail) },
        },
        {
          own: {
            latest: (key, index) =>
              names[at] === forgetful ? undefined : migrating.requests.dual?.ownWrites.latest(key, index),
            mayBeOwn: (key, index) => migrating.requests.dual?.ownWrites.mayBeOwn(key, index) === true,
          },
          isOpen: (key) => migrating.requests.intents.isOpen(key),
          graceMs: 20,
          patienceMs,
        },
      );
  });
  parts = openParts.map((open, at) => open({ isThisGateway: at === 0, patienceMs: 30_000 }));
  marks = [];
  for (const part of parts) part.start();
  await until(() => status().looksAt.length === 1);
});
afterEach(async () => {
  for (const part of parts) await part.stop();
  for (const each of gateways) await each.close();
  await source.close();
});

/** Copies what has changed at Consul since the last look. */
class Replication {
  #seen = new Map<string, number>();

  look(): void {
    const records: MirrorRecord[] = [];
    const now = new Map([...source.entries].map(([key, { modifyIndex }]) => [key, modifyIndex]));
    for (const [key, entry] of source.entries) {
      if (this.#seen.get(key) !== entry.modifyIndex) records.push(kvRecord(entry));
    }
    for (const key of this.#seen.keys()) if (!now.has(key)) records.push(kvAbsence(key, source.index));
    this.#seen = now;
    copier().applying(records);
  }
}

const write = async (at: number, method: string, path: string, body?: string): Promise<void> => {
  const init = body === undefined ? { method } : { method, body };
  const answer = await (gateways[at] as MigratingGateway).http.request(path, init);
  expect([path, answer.status]).toEqual([path, 200]);
};

test('finds writes past three gateways, and none of those that the gateways make', async () => {
  const replication = new Replication();
  replication.look();
  const injected = new Set<string>();
  for (let round = 0; round < 12; round += 1) {
    await Promise.all(
      names.map(async (name, at) => {
        await write(at, 'PUT', `/v1/kv/app/${name}/${round}`, `value ${round}`);
        await write(at, 'PUT', `/v1/kv/app/shared`, `${name} ${round}`);
        if (round % 3 === 0) await write(at, 'DELETE', `/v1/kv/app/${name}/${round}`);
        if (round % 4 === 3) await write(at, 'DELETE', `/v1/kv/app/${name}/?recurse`);
        const ops = [{ KV: { Verb: 'set', Key: `app/${name}/txn`, Value: 'eA==' } }];
        await write(at, 'PUT', '/v1/txn', JSON.stringify(ops));
        // Too large for a transaction: it goes the plain way.
        if (round === 5) await write(at, 'PUT', `/v1/kv/app/${name}/large`, 'l'.repeat(400_000));
        replication.look();
      }),
    );
    if (round % 5 === 2) {
      source.set(`app/past/${round}`, 'past');
      injected.add(`+app/past/${round}`);
    }
    if (round === 8) {
      source.delete('app/past/2');
      injected.add('-app/past/2');
    }
    replication.look();
  }
  await until(() => status().waiting === 0);
  expect(found()).toEqual([...injected].toSorted());
  expect(copier().bypass('app/past/').count).toBe(injected.size);
  // Reports name no keys.
  expect(marks).toHaveLength(injected.size);
  expect(
    marks.every((mark) => /^a key below "app\/" was (written|deleted) directly at Consul/.test(mark)),
  ).toBe(true);
  expect(copier().bypass('other/').count).toBe(0);
  await until(() => parts.every((part) => part.bypass('').count === injected.size));
  expect(gateways[0]?.gateway.counts.get('bypass.writes')).toBe(injected.size);
}, 30_000);

test("another gateway's writes are explained before the copier stores them and sends them to all", async () => {
  const [replication, before] = [new Replication(), told];
  for (let round = 0; round < 5; round += 1) {
    await write(1, 'PUT', `/v1/kv/app/${round}`, 'ours');
    replication.look();
    await until(() => status().waiting === 0);
  }
  expect(told).toBe(before);
});

test('finds a write and a deletion directly at Consul between writes of the same key through the gateways', async () => {
  const replication = new Replication();
  replication.look();
  await write(1, 'PUT', '/v1/kv/app/k', 'ours');
  source.set('app/k', 'theirs');
  replication.look();
  await until(() => found().length === 1);
  await write(2, 'DELETE', '/v1/kv/app/k');
  replication.look();
  await until(() => status().waiting === 0);
  await write(1, 'PUT', '/v1/kv/app/k', 'again');
  replication.look();
  source.delete('app/k');
  replication.look();
  await until(() => status().waiting === 0);
  expect(found()).toEqual(['+app/k', '-app/k']);
});

test.each([
  ['frees the key, is no', { ends: 'release', stored: 10 }, []],
  ['deletes the key, is no', { ends: 'delete', stored: 10 }, []],
  ['frees a new key, is no', { ends: 'release', stored: 0 }, []],
  ['is read for the second time, is no', { ends: 'release', stored: 30 }, []],
  ['was copied already, does not hide a later', { ends: 'release', stored: 21 }, ['+app/k']],
  ['has not come, does not hide a', { ends: 'never', stored: 10 }, ['+app/k']],
] as const)(
  'the end of a lock that was taken through a gateway, if it %s write directly at Consul',
  async (_title, { ends, stored }, expected) => {
    const version = (modifyIndex: number, session = ''): MirrorRecord =>
      kvRecord({
        key: 'app/k',
        createIndex: 1,
        modifyIndex,
        flags: 0n,
        lockIndex: 1,
        session,
        value: Buffer.from('v'),
      });
    await gateways[0]?.gateway.propose({
      kind: 'mirror-apply',
      source: 'dc1:test',
      timeline: 0,
      cursors: {},
      records: stored === 0 ? [] : [version(stored)],
    });
    gateways[1]?.requests.dual?.ownWrites.note('app/k', { index: 20, deleted: false, locked: true });
    const holder = ends === 'never' ? '01ede220-cf41-5007-db9e-cd7563f669b9' : '';
    copier().applying([ends === 'delete' ? kvAbsence('app/k', 30) : version(30, holder)]);
    expect(status().waiting).toBe(1);
    await until(() => status().waiting === 0);
    expect(found()).toEqual(expected);
  },
);

test('a write directly at Consul that the copier has stored is not taken for its own, and is still shown after a restart', async () => {
  const { store } = (gateways[0] as MigratingGateway).http.machine;
  const id = '0123456789abcdef0123456789abcdef' as OriginId;
  store.transact(() => store.putOrigin({ ref: 1, id, nodeId: 'a', seen: [] }));
  const replication = new Replication();
  replication.look();
  source.set('app/past', 'theirs');
  replication.look();
  const { modifyIndex: modify = 0 } = source.entries.get('app/past') ?? {};
  const entry = { key: 'app/past', modifyIndex: modify, createIndex: modify, flags: 0n, lockIndex: 0 };
  await gateways[0]?.gateway.propose({
    kind: 'mirror-apply',
    source: 'dc1:test',
    timeline: 0,
    cursors: {},
    records: [kvRecord({ ...entry, session: '', value: Buffer.from('theirs') })],
  });
  await until(() => status().waiting === 0);
  expect(found()).toEqual(['+app/past']);

  await copier().stop();
  const again = openBypass(
    partContext(
      (gateways[0] as MigratingGateway).gateway,
      new FakePhases(ruleOf('kv', 'app/', 'dual', { term: 3 })),
      sourceSettings(source.address),
    ),
    { own: undefined, isOpen: () => false, graceMs: 20 },
  );
  again.start();
  expect(again.bypass('app/').count).toBe(1);
  await again.stop();
});

test('what the copier found, or had still to explain, is known to the next copier when it is gone', async () => {
  const replication = new Replication();
  source.set('app/found', 'theirs');
  replication.look();
  await until(() => parts.every((part) => part.bypass('').count === 1));
  // Without an answer of all gateways it cannot be told yet whose write it was.
  silent = 'c';
  source.set('app/open', 'theirs');
  replication.look();
  await until(() => asked > 6);
  await copier().stop();
  away = 'a';
  silent = undefined;
  const next = openParts[1]?.({ isThisGateway: true, patienceMs: 100 }) as BypassPart;
  next.start();
  await until(() => next.bypass('').count === 2);
  expect(next.bypass('').some.map(({ key }) => key)).toEqual(['app/open', 'app/found']);
  const bypass = next.status?.();
  const lines = bypassLines({ gateways: [{ status: { parts: { bypass } } }] } as unknown as StatusBody).join(
    '\n',
  );
  expect(lines).toMatch(/origin is not known: \d[^]*app\/open {2}\(origin not known\)/);
  await next.stop();
});

test('waits for a gateway that does not answer', async () => {
  const replication = new Replication();
  silent = 'b';
  await write(1, 'PUT', '/v1/kv/app/k', 'ours');
  replication.look();
  await new Promise((resolve) => setImmediate(resolve));
  expect([status().waiting, found()]).toEqual([1, []]);
  silent = undefined;
  await until(() => status().waiting === 0);
  expect(found()).toEqual([]);
});

test('knows the write of a gateway that is started again just then', async () => {
  const replication = new Replication();
  const { store } = (gateways[1] as MigratingGateway).http.machine;
  store.transact(() =>
    store.putOrigin({
      ref: 1,
      id: '0123456789abcdef0123456789abcdef' as OriginId,
      nodeId: 'b',
      seen: [],
    }),
  );
  await write(1, 'PUT', '/v1/kv/app/k', 'ours');
  await gateways[1]?.settled();
  forgetful = 'b';
  away = 'b';
  source.set('app/past', 'theirs');
  replication.look();
  // The gateways are asked, and none can say whose write it was.
  await until(() => asked > 1);
  expect([status().waiting, found()]).toEqual([2, []]);
  away = undefined;
  await until(() => status().waiting === 0);
  expect(found()).toEqual(['+app/past']);
});

/** Starts the copier anew, with little patience. */
async function impatientCopier(): Promise<void> {
  await copier().stop();
  parts = [openParts[0]?.({ isThisGateway: true, patienceMs: 100 }) as BypassPart, ...parts.slice(1)];
  copier().start();
  await until(() => status().looksAt.length === 1);
}

/** The gateway `b` writes `app/k`, which the copier sees. It is overwritten before `b` can read it back. */
async function overwritten(replication: Replication, value: string, isLost: boolean): Promise<void> {
  await write(1, 'PUT', '/v1/kv/app/k', 'first');
  const busy = { status: 500, body: 'busy' };
  source.bend = ({ method, url }) =>
    method === 'GET' && url.includes('app/k') ? busy : isLost ? 'lost' : undefined;
  await gateways[1]?.http.request('/v1/kv/app/k', { method: 'PUT', body: value });
  replication.look();
  source.bend = ({ method, url }) => (method === 'GET' && url.includes('app/k') ? busy : undefined);
  await write(2, 'PUT', '/v1/kv/app/k', 'later');
  source.bend = () => undefined;
}

test.each<readonly [what: string, act: (replication: Replication) => Promise<void>]>([
  [
    'a plain write that is soon overwritten',
    (replication) => overwritten(replication, 'l'.repeat(400_000), false),
  ],
  ['a write whose response was lost', (replication) => overwritten(replication, 'lost', true)],
  ['a write that its gateway only forwards', () => write(1, 'PUT', '/v1/kv/app/k?flags=many', 'ours')],
  [
    'the write of a gateway that responds too late',
    async () => {
      await impatientCopier();
      silent = 'b';
      await write(1, 'PUT', '/v1/kv/app/k', 'ours');
    },
  ],
  [
    'the write of a gateway that dies and stays away',
    async () => {
      await impatientCopier();
      await write(1, 'PUT', '/v1/kv/app/k', 'ours');
      silent = 'b';
      void until(() => asked > 0).then(() => (away = 'b'));
    },
  ],
])(
  'accuses no client of %s',
  async (_, act) => {
    const replication = new Replication();
    replication.look();
    await act(replication);
    replication.look();
    await until(() => status().waiting === 0);
    expect([found(), gateways[0]?.gateway.counts.get('bypass.not_looked_at')]).toEqual([[], 1]);
  },
  30_000,
);

test('does not look at writes from before all gateways wrote to both sides, nor at keys of no rule', async () => {
  const replication = new Replication();
  source.set('elsewhere', 'x');
  replication.look();
  expect(status().waiting).toBe(0);
});

test('a gateway knows its latest write of a key at each index', () => {
  const own = new OwnWrites(() => 0);
  own.note('k', { index: 5, deleted: false });
  own.note('k', { index: 9, deleted: true });
  own.noteTree('k', 7);
  own.noteTree('t/', 12);
  own.note('t/again', { index: 12, deleted: false });
  expect([own.latest('k', 4), own.latest('k', 6), own.latest('k', 8), own.latest('k', 99)]).toEqual([
    undefined,
    { index: 5, deleted: false },
    { index: 7, deleted: true },
    { index: 9, deleted: true },
  ]);
  expect([own.latest('t/x', 20)?.deleted, own.latest('t/again', 20)?.deleted]).toEqual([true, false]);
});

test('a gateway that writes nothing else forgets after some minutes that its last write of a key was a lock', () => {
  let nowMs = 0;
  const own = new OwnWrites(() => nowMs);
  own.note('k', { index: 5, deleted: false, locked: true });
  expect(own.latest('k', 9)?.locked).toBe(true);
  nowMs = 180_000;
  expect(own.latest('k', 9)).toEqual({ index: 5, deleted: false });
});

test('the next copier does not blame a client for the end of a short lock that was still unexplained', async () => {
  gateways[1]?.requests.dual?.ownWrites.note('app/k', { index: 20, deleted: false, locked: true });
  silent = 'b';
  copier().applying([kvAbsence('app/k', 30)]);
  await until(() => asked > 6);
  await copier().stop();
  away = 'a';
  silent = undefined;
  const next = openParts[2]?.({ isThisGateway: true, patienceMs: 100 }) as BypassPart;
  next.start();
  expect(next.status().waiting).toBe(1);
  await until(() => next.status().waiting === 0);
  expect(next.bypass('').count).toBe(0);
  await next.stop();
});

test('a gateway finds its latest write of a key among many, in whichever order it has noted them', () => {
  const own = new OwnWrites(() => 0);
  for (let nth = 0; nth < 100; nth++) own.note('k', { index: 10 + ((nth * 37) % 100) * 10, deleted: false });
  expect([9, 10, 559, 560, 5000].map((index) => own.latest('k', index)?.index)).toEqual([
    undefined,
    10,
    550,
    560,
    1000,
  ]);
});

test('a gateway knows its writes of a key that is written all the time, and forgets them after some minutes', () => {
  let nowMs = 0;
  const own = new OwnWrites(() => nowMs);
  const writeUntil = (endMs: number): void => {
    while (nowMs < endMs) own.note('k', { index: (nowMs += 10), deleted: false });
  };
  writeUntil(130_000);
  expect(own.latest('k', 20_000)?.index).toBe(20_000);
  writeUntil(250_000);
  expect(own.latest('k', 20_000)).toBeUndefined();
});
