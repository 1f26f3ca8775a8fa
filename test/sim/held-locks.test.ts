import { expect, test } from '@jest/globals';
import { keeperName } from '../../migration/consul/rules/keeper.ts';
import { must } from '../../src/kernel/assert.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { Method } from '../../compat/wire/http.ts';
import type { SimGateway } from './lib/gateway.ts';
import { entryAt } from './lib/leaders.ts';
import { cutOff, loseEntries, play, prefix, type Scene } from './lib/scene.ts';
import { Site } from './lib/site.ts';
import { mostGates } from '../support/skips.ts';

// Held locks cross every step. `npm run planted -- 'held locks'` removes each rule in turn, and one of these tests must fail.

const key = `${prefix}service/leader`;

/** What the scenes do with the lock, through gateways and at Consul. */
function lockOf({ fleet, pass, owner }: Scene) {
  const { migration, queue } = fleet;
  const { source } = migration;
  const through = async (gateway: SimGateway, method: Method, path: string, body = ''): Promise<string> => {
    let text: string | undefined;
    migration.process(gateway)?.request(method, path, body, (answer) => (text = answer.text.trim()));
    for (let ms = 0; ms < 20_000; ms += 20) {
      if (text !== undefined) break;
      await pass(20);
    }
    return must(text);
  };
  const idOf = (text: string): string => (JSON.parse(text) as { ID: string }).ID;
  const bodyOf = (fields: object): string => JSON.stringify({ LockDelay: '0s', NodeChecks: [], ...fields });
  const sessionAtConsul = (fields = {}): string =>
    idOf(source.ask('PUT', '/v1/session/create', bodyOf(fields)));
  const acquireAtConsul = (id: string): boolean =>
    source.ask('PUT', `/v1/kv/${key}?acquire=${id}`, 'at Consul').trim() === 'true';
  return {
    through,
    sessionAtConsul,
    acquireAtConsul,
    session: async (gateway: SimGateway, fields = {}) =>
      idOf(await through(gateway, 'PUT', '/v1/session/create', bodyOf(fields))),
    acquire: (gateway: SimGateway, id: string, at = key) =>
      through(gateway, 'PUT', `/v1/kv/${at}?acquire=${id}`, id),
    release: (gateway: SimGateway, id: string, at = key) =>
      through(gateway, 'PUT', `/v1/kv/${at}?release=${id}`),
    end: (id: string) => source.ask('PUT', `/v1/session/destroy/${id}`),
    isKept: () => source.ask('GET', `/v1/session/info/${source.holder(key) ?? ''}`).includes(keeperName),
    /** A client that still waits at Consul, and tries at each change of the key. Returns whether it ever got the lock. */
    contender: (): (() => boolean) => {
      const id = sessionAtConsul();
      let hasWon = false;
      source.onChange = (changed) => {
        if (changed === key) queue.after(1, () => (hasWon ||= acquireAtConsul(id)));
      };
      return () => hasWon;
    },
    /** As if the copier were too slow to see what happens at Consul from now on. */
    pauseCopying: () => migration.process(owner)?.order('pause', { reason: 'a test' }, () => {}),
    rollBack: async (): Promise<void> => {
      migration.step(owner, prefix, () => {});
      await pass(5000);
    },
    final: async (without: readonly string[] = []): Promise<void> => {
      for (const each of ['', prefix]) {
        const from = migration.phaseOf(owner, each);
        const walk = ['passthrough', 'mirror', 'dual', 'shadow', 'local-reads', 'cutover', 'final'];
        for (const phase of walk.slice(walk.indexOf(from) + 1)) {
          const isLast = each === prefix;
          const order = { prefix: each, phase, skip: [...mostGates, 'all-keys-copied'], reason: 'a test' };
          if (isLast)
            for (const gateway of fleet.up) if (without.includes(gateway.name)) cutOff(fleet, gateway);
          migration.process(owner)?.order('step', { ...order, without: isLast ? without : [] }, () => {});
          await pass(isLast ? 4000 : 2000);
        }
      }
      expect([migration.phaseOf(owner, ''), migration.phaseOf(owner, prefix)]).toEqual(['final', 'final']);
    },
  };
}

test('a lock keeps its holder and LockIndex through a cutover, failovers and a rollback, and no contender at Consul gets it', () =>
  play(async (scene) => {
    const { fleet, owner, other, cutOver, pass } = scene;
    const { source } = fleet.migration;
    const lock = lockOf(scene);
    const first = await lock.session(other, { Behavior: 'delete' });
    expect(await lock.acquire(other, first)).toBe('true');
    const hasWon = lock.contender();
    await cutOver();
    expect([entryAt(other, key), lock.isKept()]).toMatchObject([{ session: first, lockIndex: 1 }, true]);
    await lock.rollBack();
    expect(source.entry(key)).toMatchObject({ session: first, lockIndex: 1 });

    await cutOver();
    lock.end(first);
    await pass(2000);
    expect([entryAt(other, key), lock.isKept()]).toEqual([undefined, true]);
    const second = await lock.session(owner);
    const free = `${prefix}free`;
    // More acquisitions than one transaction counts.
    for (let i = 0; i < 30; i++) {
      for (const at of [key, free])
        expect([await lock.acquire(owner, second, at), await lock.release(owner, second, at)]).toEqual([
          'true',
          'true',
        ]);
    }
    expect(await lock.acquire(owner, second)).toBe('true');
    await lock.rollBack();
    expect(fleet.migration.phaseOf(other, prefix)).toBe('local-reads');
    expect(source.entry(key)).toMatchObject({ session: second, lockIndex: 31 });
    expect(source.entry(free)).toMatchObject({ session: '', lockIndex: 30 });
    expect(hasWon()).toBe(false);
  }));

test.each(['a new key', 'a key that Consul has', 'a contested key'])(
  'no client of Consul gets a lock that is first taken after the cutover, on %s',
  (kind) =>
    play(async (scene) => {
      const { fleet, other, cutOver, pass } = scene;
      const { source } = fleet.migration;
      const lock = lockOf(scene);
      const [ours, late] = [await lock.session(other), lock.sessionAtConsul()];
      if (kind !== 'a new key') await lock.through(other, 'PUT', `/v1/kv/${key}`, 'nobody');
      await cutOver();
      if (kind === 'a contested key') source.put(key, 'bypassed');
      expect(await lock.acquire(other, ours)).toBe('true');
      await pass(1000);
      expect([lock.acquireAtConsul(late), lock.isKept()]).toEqual([false, true]);
    }),
);

test('no client of Consul gets a lock that is first taken in `final`, and a rollback from there restores it', () =>
  play(async (scene) => {
    const { fleet, other, cutOver, pass } = scene;
    const { source } = fleet.migration;
    const [lock, site] = [lockOf(scene), new Site(scene)];
    const [ours, late, old] = [await lock.session(other), lock.sessionAtConsul(), `${prefix}old`];
    // Another rule keeps the sessions at Consul.
    await site.order('step', { prefix: '', phase: 'mirror', skip: mostGates, reason: 'a test' });
    await lock.through(other, 'PUT', `/v1/kv/${old}`, 'before');
    await cutOver();
    await pass(1000);
    await site.step('final');
    for (const each of [key, old]) expect(await lock.acquire(other, ours, each)).toBe('true');
    await pass(1000);
    const atConsul = (): unknown => [key, old].map((each) => [source.get(each), source.holder(each)]);
    const keeper = source.holder(key);
    expect([lock.acquireAtConsul(late), lock.isKept()]).toEqual([false, true]);
    expect(atConsul()).toEqual([
      ['', keeper],
      ['before', keeper],
    ]);
    await site.step('cutover');
    await pass(3000);
    // The keeper's writes cannot be told from those of a client of Consul.
    await site.order('quarantine-drop', { keys: [key, old] });
    await pass(3000);
    await lock.rollBack();
    expect(atConsul()).toEqual([
      [ours, ours],
      [ours, ours],
    ]);
  }));

test('a step back from `final` does not overwrite what was written directly at Consul meanwhile', () =>
  play(async (scene) => {
    const { fleet, other, cutOver, pass } = scene;
    const site = new Site(scene);
    await cutOver();
    await site.step('final');
    await lockOf(scene).through(other, 'PUT', `/v1/kv/${key}`, 'at the gateways');
    fleet.migration.source.put(key, 'direct');
    await site.step('cutover');
    await pass(10_000);
    expect(fleet.migration.source.get(key)).toBe('direct');
  }));

test('a lock from `final` waits for a lock-delay at Consul, and its key leaves there two minutes after its deletion', () =>
  play(async (scene) => {
    const { fleet, other, cutOver, pass } = scene;
    const lock = lockOf(scene);
    await cutOver();
    await new Site(scene).step('final');
    await pass(60_000);
    const earlier = lock.sessionAtConsul({ LockDelay: '2s', Behavior: 'delete' });
    lock.acquireAtConsul(earlier);
    lock.end(earlier);
    expect(await lock.acquire(other, await lock.session(other))).toBe('true');
    await pass(3000);
    await lock.through(other, 'DELETE', `/v1/kv/${key}`);
    await pass(110_000);
    expect(lock.isKept()).toBe(true);
    await pass(20_000);
    expect(fleet.migration.source.get(key)).toBeNull();
  }));

test('a session that Consul ends in the write pause of a rollback costs no other lock, and at most a second attempt', () =>
  play(async (scene) => {
    const { fleet, other, cutOver, pass } = scene;
    const { migration } = fleet;
    const lock = lockOf(scene);
    const [ends, stays, held] = [await lock.session(other), await lock.session(other), `${prefix}held`];
    await lock.acquire(other, ends);
    await lock.acquire(other, stays, held);
    await cutOver();
    migration.onStage = (_, { stage }) => stage === 'hold' && lock.end(ends);
    await lock.rollBack();
    if (migration.phaseOf(other, prefix) === 'cutover') await lock.rollBack();
    await pass(1000);
    const holders = [key, held].map((each) => migration.source.holder(each));
    expect([migration.phaseOf(other, prefix), holders]).toEqual(['local-reads', [null, stays]]);
  }));

test('the keeper takes a lock from a client of Consul once a client of the gateways holds it', () =>
  play(async (scene) => {
    const { other, cutOver, pass } = scene;
    const lock = lockOf(scene);
    await cutOver();
    expect(lock.acquireAtConsul(lock.sessionAtConsul())).toBe(true);
    expect(await lock.acquire(other, await lock.session(other))).toBe('true');
    await pass(1000);
    expect(lock.isKept()).toBe(true);
  }));

test('a later lock appears at Consul with its keeper, stays through a failover, and leaves two minutes after its deletion', () =>
  play(async (scene) => {
    const { fleet, owner, other, cutOver, pass } = scene;
    const { source } = fleet.migration;
    const lock = lockOf(scene);
    const [id, early, lost] = [await lock.session(other), `${prefix}early`, `${prefix}lost`];
    await lock.acquire(other, id, early);
    await cutOver();
    await lock.acquire(other, id, lost);
    await pass(1000);
    await lock.through(other, 'DELETE', `/v1/kv/${lost}`);
    await pass(1000);
    owner.crash('killed');
    fleet.restart(owner);
    await pass(10_000);
    const hasWon = lock.contender();
    for (let term = 0; term < 2; term++) {
      expect(await lock.acquire(other, id)).toBe('true');
      await pass(1000);
      await lock.through(other, 'DELETE', `/v1/kv/${key}`);
      await pass(70_000);
    }
    expect([hasWon(), lock.isKept(), source.get(lost)]).toEqual([false, true, null]);
    source.onChange = () => {};
    await lock.through(other, 'DELETE', `/v1/kv/${early}`);
    await pass(130_000);
    expect([source.get(key), source.get(early)]).toEqual([null, id]);
  }));

/** Rolls back, and returns how to restore a backup of the cutover. Its holder has ended since, and the next one is not in it. */
async function backUpCutover(scene: Scene): Promise<() => void> {
  const { source } = scene.fleet.migration;
  const lock = lockOf(scene);
  const first = await lock.session(scene.other);
  await lock.acquire(scene.other, first);
  await scene.cutOver();
  const backup = source.snapshot();
  await lock.rollBack();
  await lock.release(scene.other, first);
  expect(await lock.acquire(scene.other, await lock.session(scene.other))).toBe('true');
  await scene.pass(1000);
  return () => source.restore(backup);
}

test('after the restore of a backup from a cutover, the next cutover waits until the keeper holds no lock', () =>
  play(async (scene) => {
    const { fleet, owner, other, pass } = scene;
    const lock = lockOf(scene);
    (await backUpCutover(scene))();
    await pass(6000);
    const answers: unknown[] = [];
    const order = { prefix, phase: 'cutover', skip: [...mostGates, 'all-keys-copied'], reason: 'a test' };
    fleet.migration.process(owner)?.order('step', order, (_, body) => answers.push(body));
    await pass(4000);
    expect(JSON.stringify(answers)).toContain('as after the restore of a backup from a cutover');
    expect([fleet.migration.phaseOf(owner, prefix), lock.isKept()]).toEqual(['local-reads', true]);
    await pass(35_000);
    await scene.cutOver();
    expect(await lock.acquire(other, await lock.session(other))).toBe('true');
  }));

test.each([
  [{}, 30_000],
  [{ LockDelay: '45s' }, 45_000],
  [{ TTL: '50s' }, 50_000],
  [{ Behavior: 'delete' }, 30_000],
])('a restored lock never goes to its last holder %j, and is freed after %d ms', (fields, waitMs) =>
  play(async (scene) => {
    const { fleet, other, pass } = scene;
    const { source } = fleet.migration;
    const lock = lockOf(scene);
    const [first, last] = [await lock.session(other), await lock.session(other, fields)];
    await lock.acquire(other, first);
    await scene.cutOver();
    const backup = source.snapshot();
    await lock.release(other, first);
    expect(await lock.acquire(other, last)).toBe('true');
    await lock.rollBack();
    await pass(5000);
    expect(source.holder(key)).toBe(last);
    source.restore(backup);
    await pass(waitMs);
    expect(lock.isKept()).toBe(true);
    await pass(15_000);
    expect([source.holder(key), source.get(key)]).toEqual([null, 'Behavior' in fields ? null : first]);
  }),
);

test('in `passthrough`, a lock that such a restore gives to the keeper is freed after 30 s', () =>
  play(async (scene) => {
    const { fleet, owner, pass } = scene;
    const lock = lockOf(scene);
    const restore = await backUpCutover(scene);
    fleet.migration
      .process(owner)
      ?.order('step', { prefix, phase: 'passthrough', reason: 'a test' }, () => {});
    await pass(3000);
    expect(fleet.migration.phaseOf(owner, prefix)).toBe('passthrough');
    restore();
    await pass(29_000);
    expect(lock.isKept()).toBe(true);
    await pass(45_000);
    expect(fleet.migration.source.entry(key)).toMatchObject({ session: '' });
  }));

test('a rollback deletes a kept key that a client has deleted, and one that is called off returns the locks to the keeper', () =>
  play(async (scene) => {
    const { fleet, owner, other, cutOver } = scene;
    const { migration } = fleet;
    const lock = lockOf(scene);
    const id = await lock.session(owner);
    await lock.acquire(owner, id);
    await cutOver();
    const holders: (string | null)[] = [];
    migration.onStage = (_, { stage }) => {
      if (stage !== 'heads') return;
      holders.push(migration.source.holder(key));
      other.crash('killed in the write pause');
      fleet.restart(other);
    };
    await lock.rollBack();
    migration.onStage = () => {};
    await scene.pass(5000);
    expect([holders, migration.phaseOf(owner, prefix), lock.isKept()]).toEqual([[id], 'cutover', true]);
    await lock.through(owner, 'DELETE', `/v1/kv/${key}`);
    await lock.rollBack();
    expect([migration.phaseOf(owner, prefix), migration.source.entry(key)]).toEqual([
      'local-reads',
      undefined,
    ]);
  }));

test.each(['heads', 'step'])(
  'a lock is freed whose session has no twin yet, and ends at the stage %s of a cutover',
  (at) =>
    play(async (scene) => {
      const { fleet, owner, cutOver } = scene;
      const { migration } = fleet;
      const lock = lockOf(scene);
      // The copier makes no twin of a session with this name, as if it were late.
      const id = lock.sessionAtConsul({ Name: 'grapevine canary' });
      lock.acquireAtConsul(id);
      let isCompared = false;
      migration.onStage = (_, { stage }) => {
        if (stage === at && isCompared) lock.end(id);
        isCompared ||= stage === 'compare';
      };
      await cutOver();
      expect(entryAt(owner, key)).toMatchObject({ session: '' });
    }),
);

test.each(['a gateway', 'Consul'])(
  'a key is deleted, not released, if its session asks for that and ends at %s in the write pause of a cutover',
  (side) =>
    play(async (scene) => {
      const { fleet, owner, other, cutOver } = scene;
      const { migration } = fleet;
      const lock = lockOf(scene);
      const id = await lock.session(other, { Behavior: 'delete' });
      await lock.acquire(other, id);
      migration.onStage = (_, { stage }) => {
        if (stage !== 'fence') return;
        lock.pauseCopying();
        migration.links.cut(owner, 300);
        if (side === 'Consul') migration.source.ask('PUT', `/v1/session/destroy/${id}`);
        // Either request tells that gateway of the end.
        const action = side === 'Consul' ? 'renew' : 'destroy';
        migration.process(other)?.request('PUT', `/v1/session/${action}/${id}`, '', () => {});
      };
      await cutOver();
      expect(entryAt(owner, key)).toBeUndefined();
    }),
);

test("a holder whose gateway hears late of the cutover never reads the keeper's id", () =>
  play(async (scene) => {
    const { fleet, other, cutOver } = scene;
    const { migration, queue } = fleet;
    const lock = lockOf(scene);
    const id = await lock.session(other);
    await lock.acquire(other, id);
    const holders = new Set<string | undefined>();
    migration.onStage = (_, { stage }) => {
      if (stage !== 'step') return;
      loseEntries(fleet, other, 2000);
      for (let ms = 0; ms < 4000; ms += 100) {
        queue.after(ms, () =>
          migration.process(other)?.request('GET', `/v1/kv/${key}`, undefined, ({ text }) => {
            holders.add((JSON.parse(text) as { Session?: string }[])[0]?.Session);
          }),
        );
      }
    };
    await cutOver();
    await scene.pass(5000);
    expect([[...holders], lock.isKept()]).toEqual([[id], true]);
  }));

test('a contender at Consul that wins a lock before the keeper has it is never a second holder', () =>
  play(async (scene) => {
    const { fleet, owner, other } = scene;
    const { migration } = fleet;
    const lock = lockOf(scene);
    const [first, second] = [await lock.session(owner), await lock.session(owner)];
    await lock.acquire(owner, first);
    const hasWon = lock.contender();
    migration.onStage = (_, { stage }) => {
      // The keeper waits for this gateway.
      if (stage === 'step') loseEntries(fleet, other, 5000);
      if (stage === 'done') lock.end(first);
    };
    migration.step(owner, prefix, () => {});
    await scene.pass(2500);
    expect([migration.phaseOf(owner, prefix), entryAt(owner, key)?.session, hasWon()]).toEqual([
      'cutover',
      '',
      true,
    ]);
    expect(await lock.acquire(owner, second)).toContain('a client of Consul could still take it too');
    await scene.pass(10_000);
    expect([lock.isKept(), await lock.acquire(owner, second)]).toEqual([true, 'true']);
  }));

test('a rival for a held lock gets `false` before the keeper has the lock, as it would from Consul', () =>
  play(async (scene) => {
    const { fleet, owner, other } = scene;
    const { migration } = fleet;
    const lock = lockOf(scene);
    const [holder, rival] = [await lock.session(owner), await lock.session(owner)];
    await lock.acquire(owner, holder);
    migration.onStage = (_, { stage }) => {
      // The keeper waits for this gateway.
      if (stage === 'step') loseEntries(fleet, other, 5000);
    };
    migration.step(owner, prefix, () => {});
    await scene.pass(2500);
    expect([migration.phaseOf(owner, prefix), lock.isKept()]).toEqual(['cutover', false]);
    expect([await lock.acquire(owner, rival), entryAt(owner, key)?.session]).toEqual(['false', holder]);
    const handOver = [
      { KV: { Verb: 'unlock', Key: key, Session: holder } },
      { KV: { Verb: 'lock', Key: key, Session: rival } },
    ];
    expect(await lock.through(owner, 'PUT', '/v1/txn', JSON.stringify(handOver))).toContain('try again');
  }));

test('a gateway that has missed the release of a lock does not call it taken while Consul is silent', () =>
  play(async (scene) => {
    const { fleet, owner, other } = scene;
    const lock = lockOf(scene);
    const [holder, rival] = [await lock.session(owner), await lock.session(other)];
    await lock.acquire(owner, holder);
    await scene.cutOver();
    fleet.migration.links.cut(other, 10_000);
    expect(await lock.acquire(other, rival)).toBe('false');
    loseEntries(fleet, other, 5000);
    expect([await lock.release(owner, holder), entryAt(other, key)?.session]).toEqual(['true', holder]);
    expect(await lock.acquire(other, rival)).toContain('try again');
  }));

test('a lock-delay that runs at Consul goes on after the cutover, also for a deleted key and after a restart', () =>
  play(async (scene) => {
    const { fleet, owner, other, cutOver, pass } = scene;
    const lock = lockOf(scene);
    const dead = lock.sessionAtConsul({ LockDelay: '20s', Behavior: 'delete' });
    lock.acquireAtConsul(dead);
    const id = await lock.session(owner);
    lock.end(dead);
    await cutOver();
    expect(await lock.acquire(other, id)).toBe('false');
    other.crash('killed');
    fleet.restart(other);
    await pass(5000);
    expect(await lock.acquire(other, id)).toBe('false');
    await pass(10_000);
    expect(await lock.acquire(other, id)).toBe('true');
  }));

test('while Consul does not respond after a cutover, a free lock is granted or gets an error, and never `false`', () =>
  play(async (scene) => {
    const { fleet, other, cutOver, pass } = scene;
    const lock = lockOf(scene);
    const [id, unasked] = [await lock.session(other), `${prefix}unasked`];
    await cutOver();
    expect([await lock.acquire(other, id), await lock.release(other, id)]).toEqual(['true', 'true']);
    for (const gateway of fleet.gateways) fleet.migration.links.cut(gateway, 10_000);
    const txn = JSON.stringify([{ KV: { Verb: 'lock', Key: unasked, Session: id } }]);
    const error = expect.stringContaining('Consul does not say whether a lock-delay');
    expect([
      await lock.acquire(other, id),
      await lock.acquire(other, id, unasked),
      await lock.through(other, 'PUT', '/v1/txn', txn),
      entryAt(other, unasked),
    ]).toEqual(['true', error, error, undefined]);
    await pass(15_000);
    expect(await lock.acquire(other, id, unasked)).toBe('true');
  }));

test('a server whose clock is an hour ahead honours a lock-delay that runs at Consul', () =>
  play(async (scene) => {
    const { other, cutOver } = scene;
    const lock = lockOf(scene);
    other.clock.step(3600e6);
    const dead = lock.sessionAtConsul({ LockDelay: '20s', Behavior: 'delete' });
    lock.acquireAtConsul(dead);
    const id = await lock.session(other);
    lock.end(dead);
    await cutOver();
    expect(await lock.acquire(other, id)).toBe('false');
  }));

test('a lock whose gateway leaves passes on only after Consul has ended its session, and after its lock-delay', () =>
  play(async (scene) => {
    const { fleet, owner, other, cutOver, pass } = scene;
    const lock = lockOf(scene);
    const [first, second] = [await lock.session(other, { LockDelay: '5s' }), await lock.session(owner)];
    await lock.acquire(other, first);
    await cutOver();
    // The simulator has no agent, which would remove the node.
    fleet.clients.command(
      other,
      { kind: 'catalog-deregister', node: other.name, serviceId: '', checkId: '' },
      () => {},
    );
    await pass(500);
    expect(fleet.leave(other)).toBe(true);
    for (let i = 0; i < 60 && (await lock.acquire(owner, second)) !== 'true'; i++) await pass(500);
    expect(entryAt(owner, key)).toMatchObject({ session: second, lockIndex: 2 });
    expect(fleet.nowMs - must(fleet.migration.source.endedMs.get(first))).toBeGreaterThanOrEqual(5000);
    fleet.restart(other);
  }));

test('a keeper that has ended is replaced', () =>
  play(async (scene) => {
    const { fleet, owner, cutOver, pass } = scene;
    const lock = lockOf(scene);
    const id = await lock.session(owner);
    await lock.acquire(owner, id);
    await cutOver();
    lock.end(must(fleet.migration.source.holder(key) ?? undefined));
    await lock.through(owner, 'PUT', `/v1/kv/${key}?acquire=${id}`, 'another value');
    await pass(2000);
    expect([lock.isKept(), fleet.migration.source.get(key)]).toEqual([true, 'another value']);
  }));

test('the TTL of a moved session starts only when a gateway that is cut off cannot renew it at Consul any more', () =>
  play(async (scene) => {
    const { fleet, owner, other, cutOver, pass } = scene;
    const { migration } = fleet;
    const lock = lockOf(scene);
    const id = await lock.session(owner, { TTL: '60s' });
    await lock.acquire(owner, id);
    await cutOver();
    const session = () => sessionValue(must(getSession(owner.store, id)));
    await lock.final([other.name]);
    migration.links.cut(owner, 20_000);
    await pass(19_000);
    expect(session()).toMatchObject({ ttl: '60s', ttlStoppedBy: owner.nodeId });
    owner.crash('killed');
    fleet.restart(owner);
    await pass(30_000);
    expect([session().ttlStoppedBy, migration.source.endedMs.has(id)]).toEqual([undefined, true]);
    expect([entryAt(owner, key)?.session, lock.isKept()]).toEqual([id, true]);
  }));

test('a cutover wakes the watchers of many locks in few transactions, also beside a lock that is released meanwhile', async () => {
  await play(async (scene) => {
    const { source } = scene.fleet.migration;
    const holder = lockOf(scene).sessionAtConsul();
    const keys = Array.from({ length: 100 }, (_, n) => `${prefix}jobs/${100 + n}`);
    for (const each of keys) source.ask('PUT', `/v1/kv/${each}?acquire=${holder}&flags=7`, each);
    await scene.pass(3000);
    const released = must(keys.pop());
    const wokenAt = new Map<string, number>();
    source.onChange = (changed) => {
      if (!keys.includes(changed) || source.holder(changed) !== holder) return;
      if (wokenAt.set(changed, source.index).size === 1)
        scene.fleet.queue.after(0, () => source.ask('PUT', `/v1/kv/${released}?release=${holder}`));
    };
    await scene.cutOver();
    expect(wokenAt.size).toBe(keys.length);
    // Six transactions of 16, and the other three locks of the last one.
    expect(new Set(wokenAt.values()).size).toBe(9);
    expect(keys.filter((each) => source.get(each) !== each)).toEqual([]);
    expect(source.holder(released)).toBeNull();
  });
});

test('a key that Consul denies in `final` keeps no other lock from the keeper, and gets the keeper once it is allowed', () =>
  play(async (scene) => {
    const { fleet, other, cutOver, pass } = scene;
    const { source, links } = fleet.migration;
    const lock = lockOf(scene);
    const [id, denied] = [await lock.session(other), `${prefix}denied`];
    await cutOver();
    await new Site(scene).step('final');
    const body = Buffer.from('{"Results":null,"Errors":[{"OpIndex":1,"What":"Permission denied"}]}');
    const { proxy } = links;
    links.proxy = (name, request) =>
      request.includes(`"Verb":"lock","Key":"${denied}"`) && request.includes('_gw/')
        ? { status: 409, headers: {}, body }
        : proxy(name, request);
    for (const each of [denied, key]) expect(await lock.acquire(other, id, each)).toBe('true');
    await pass(1000);
    expect([source.holder(denied), lock.isKept()]).toEqual([null, true]);
    links.proxy = proxy;
    await pass(6000);
    expect(source.holder(denied)).toBe(source.holder(key));
  }));

test('a gateway that hears of the cutover only after the keeper has stopped waiting for it grants no held lock', () =>
  play(async (scene) => {
    const { fleet, owner, other, pass } = scene;
    const { migration } = fleet;
    const lock = lockOf(scene);
    const [first, second] = [await lock.session(owner), await lock.session(other)];
    await lock.acquire(owner, first);
    const hasWon = lock.contender();
    migration.onStage = (_, { stage }) => stage === 'step' && loseEntries(fleet, other, 40_000);
    migration.step(owner, prefix, () => {});
    const responses: string[] = [];
    let lateSeconds = 0;
    for (let seconds = 0; seconds < 60; seconds++) {
      const path = `/v1/kv/${key}?acquire=${second}`;
      migration.process(other)?.request('PUT', path, '', ({ text }) => responses.push(text.trim()));
      await pass(1000);
      if (lock.isKept() && migration.phaseOf(other, prefix) === 'local-reads') lateSeconds += 1;
    }
    expect(lateSeconds).toBeGreaterThan(10);
    expect([responses.includes('true'), responses.at(-1), hasWon()]).toEqual([false, 'false', false]);
    expect([entryAt(other, key)?.session, lock.isKept()]).toEqual([first, true]);
  }));
