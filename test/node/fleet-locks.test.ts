import { describe, expect, test } from '@jest/globals';
import { EntryApplier } from '../../src/replication/entry-applier.ts';
import { OriginTable } from '../../src/replication/origin-table.ts';
import { newStats } from '../../src/replication/stats.ts';
import { contextOf } from '../../src/replication/superseded.ts';
import { checkValue, getCheck } from '../../src/state/catalog/catalog.ts';
import { sessionTtlMs } from '../../compat/routes/session/decode.ts';
import { LostSessions } from '../../src/node/sessions/lost-sessions.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Row } from '../../src/state/store.ts';
import { decodeKv, type SessionValue } from '../../src/state/values.ts';
import { externalNodes } from '../../src/state/zones/zones.ts';
import type { Member } from '../../src/swim/member.ts';
import { converge, Gateway } from './fleet.ts';
import { check, health, put, register } from './machine.ts';

const session = '00000000-0000-4000-8000-000000000001';
const other = '00000000-0000-4000-8000-000000000002';

function sessionOf(gateway: Gateway, fields: Partial<SessionValue> = {}): SessionValue {
  return {
    id: session,
    name: '',
    node: gateway.name,
    lockDelayNs: 15e9,
    behavior: 'release',
    ttl: '',
    nodeChecks: ['serfHealth'],
    serviceChecks: [],
    ...fields,
  };
}

/** `a` owns the keys, `b` has the session, and `c` owns the keys under `c/`. */
function fleet(fields: Partial<SessionValue> = {}): readonly [Gateway, Gateway, Gateway] {
  const all = ['a', 'b', 'c'].map((name) => new Gateway(name)) as [Gateway, Gateway, Gateway];
  const [a, b, c] = all;
  a.found();
  a.do({ kind: 'zone-delegate', prefix: 'c/', toNodeId: c.nodeId });
  converge(all);
  for (const each of all) {
    const { node, ...command } = register(each.name);
    each.do({ ...command, node: { ...node, id: each.nodeId } });
  }
  converge(all);
  for (const each of all) for (const { name } of all) each.do(health(name, 'passing'));
  expect(b.do({ kind: 'session-create', session: sessionOf(b, fields) })).toMatchObject({ kind: 'session' });
  converge(all);
  return all;
}

function acquire(at: Gateway, key: string, id = session): unknown {
  return at.do(put(key, 'v', { kind: 'acquire', session: id }));
}

function holder(at: Gateway, key: string): string | undefined {
  const row = at.store.get(Kind.kv, key);
  return row?.value ? decodeKv(row.value).session : undefined;
}

function memberOf({ nodeId: id, name }: Gateway): Member {
  return { facts: { id, name } as Member['facts'], state: 'alive', incarnation: 1, factsIncarnation: 1 };
}

const granted = { kind: 'kv', applied: true };
const denied = { kind: 'kv', applied: false };

describe('a new gateway that gets keys and sessions before it knows any zone', () => {
  test.each(['release', 'delete'] as const)(
    'leaves the lock of a session that ends during its first fetch to the owner: %s',
    (behavior) => {
      const [a, b, c] = fleet({ behavior });
      expect(acquire(a, 'k')).toMatchObject(granted);
      const newcomer = new Gateway('new');
      newcomer.join(a, 1, () => {
        b.do({ kind: 'session-destroy', id: session });
        a.pull(b);
      });
      const all = [a, b, c, newcomer];
      converge(all);
      expect(all.map(({ replica }) => replica.view.setAsideCount('quarantine').ever)).toEqual([0, 0, 0, 0]);
      expect(newcomer.replica.headSeq).toBe(0);
    },
  );

  test('leaves a check that follows a session to the owner of its node', () => {
    const [a, b, c] = fleet();
    const alive = { ...check('external', 'alive', 'critical'), type: 'session' };
    a.do(register('external', [{ ...alive, definition: '{"SessionName":"esm"}' }]));
    converge([a, b, c]);
    const newcomer = new Gateway('new');
    const page = a.replica.page({ kind: Kind.check, key: '' }, 1, Infinity);
    b.do({
      kind: 'session-create',
      session: sessionOf(b, { id: other, name: 'esm', node: 'external', nodeChecks: ['alive'] }),
    });
    newcomer.transact((replica) => {
      for (const { origin, nodeId } of a.replica.origins()) replica.introduce(origin, nodeId);
      replica.join(page, new Map(), newcomer.now);
    });
    for (const entry of b.entriesFor(a)) newcomer.merge(entry, b);
    expect(checkValue(getCheck(newcomer.store, 'external', 'alive') as Row).status).toBe('critical');
    expect(newcomer.replica.headSeq).toBe(0);
  });
});

describe('a check that follows a session of another gateway', () => {
  test.each([false, true])(
    'is set by the owner of its node when that session begins and ends (during handoffs: %s)',
    (handsOff) => {
      const [a, b, c] = fleet();
      const alive = {
        ...check('external', 'alive', 'critical'),
        type: 'session',
        definition: '{"SessionName":"esm"}',
      };
      a.do(register('external', [alive]));
      converge([a, b, c]);
      const statuses = () =>
        [a, b, c].map(({ store }) => checkValue(getCheck(store, 'external', 'alive') as Row).status);
      const created = sessionOf(b, { id: other, name: 'esm', node: 'external', nodeChecks: ['alive'] });
      // The old owner has given the zone away when it learns of the session, and the new one does not know of its zone yet.
      const handOff = (from: Gateway, to: Gateway): void => {
        if (!handsOff) return;
        from.do({ kind: 'zone-delegate', prefix: externalNodes, toNodeId: to.nodeId });
        for (const entry of b.entriesFor(to)) to.merge(entry, b);
      };
      expect(b.do({ kind: 'session-create', session: created })).toMatchObject({ kind: 'session' });
      handOff(a, c);
      converge([a, b, c]);
      expect(statuses()).toEqual(['passing', 'passing', 'passing']);
      b.do({ kind: 'session-destroy', id: other });
      handOff(c, a);
      converge([a, b, c]);
      expect(statuses()).toEqual(['critical', 'critical', 'critical']);

      // A twin of that name belongs to another node at Consul, and so does not concern this check.
      const twin = {
        ...created,
        id: other.replace(/2$/, '3'),
        paired: true,
        sourceNode: 'elsewhere',
      } as const;
      expect(b.do({ kind: 'session-create', session: twin })).toMatchObject({ kind: 'session' });
      handOff(a, c);
      converge([a, b, c]);
      expect(checkValue(getCheck(a.store, 'external', 'alive') as Row).output).toBe(
        `Session '${other}' is invalid`,
      );
    },
  );
});

describe('locks of a session of another gateway', () => {
  test("are granted by the key's owner, and released by it when the session ends at the other gateway", () => {
    const [a, b, c] = fleet();
    expect(acquire(a, 'k')).toMatchObject(granted);
    expect(acquire(c, 'c/k')).toMatchObject(granted);
    converge([a, b, c]);
    // Only the gateway that created the session destroys it.
    expect(a.do({ kind: 'session-destroy', id: session })).toMatchObject({
      kind: 'not-owned',
      owner: b.nodeId,
    });
    b.do({ kind: 'session-destroy', id: session });
    // b does not own the keys, so it leaves the locks alone.
    expect([holder(b, 'k'), holder(b, 'c/k')]).toEqual([session, session]);
    a.pull(b);
    expect([holder(a, 'k'), holder(a, 'c/k')]).toEqual(['', session]);
    c.pull(b);
    expect(holder(c, 'c/k')).toBe('');
    converge([a, b, c]);
    for (const each of [a, b, c]) expect([holder(each, 'k'), holder(each, 'c/k')]).toEqual(['', '']);
    b.do({ kind: 'session-create', session: sessionOf(b, { id: other }) });
    a.pull(b);
    // The lock-delay runs where the key is.
    expect(acquire(a, 'k', other)).toMatchObject(denied);
    a.nowUs += 16_000_000;
    expect(acquire(a, 'k', other)).toMatchObject(granted);
  });

  test('keep their lock-delay when the zone is given to another gateway', () => {
    const [a, b, c] = fleet();
    acquire(a, 'k');
    converge([a, b, c]);
    b.do({ kind: 'session-destroy', id: session });
    b.do({ kind: 'session-create', session: sessionOf(b, { id: other }) });
    converge([a, b, c]);
    a.nowUs += 10_000_000;
    a.do({ kind: 'zone-delegate', prefix: 'k', toNodeId: c.nodeId });
    converge([a, b, c]);
    expect(acquire(c, 'k', other)).toMatchObject(denied);
    c.nowUs += 4_900_000;
    expect(acquire(c, 'k', other)).toMatchObject(denied);
    c.nowUs += 200_000;
    expect(acquire(c, 'k', other)).toMatchObject(granted);
  });

  test("are deleted with their keys when the session's behavior is delete", () => {
    const [a, b] = fleet({ behavior: 'delete' });
    acquire(a, 'k');
    converge([a, b]);
    b.do({ kind: 'session-destroy', id: session });
    a.pull(b);
    expect(a.store.get(Kind.kv, 'k')?.value).toBeNull();
  });

  test.each([
    ['', 10],
    ['15s', 40],
  ])(
    'of a failed gateway stay until a session with the TTL %j can be renewed no more, after %i s',
    (ttl, afterS) => {
      const [a, b, c] = fleet({ ttl });
      acquire(a, 'k');
      converge([a, b, c]);
      const lost = new LostSessions(a.replica, sessionTtlMs);
      lost.zonesChanged(a.now);
      const failed = { ...memberOf(b), state: 'failed' } as const;
      const passS = (seconds: number): void => {
        a.nowUs += seconds * 1e6;
        a.transact(() => lost.tick(a.now));
      };
      a.do(health('b', 'critical'));
      lost.memberChanged(failed, false, a.now);
      passS(afterS - 1);
      expect(holder(a, 'k')).toBe(session);
      // It lives, and fails again: the time begins anew.
      lost.memberChanged({ ...failed, state: 'alive' }, false, a.now);
      lost.memberChanged(failed, false, a.now);
      passS(afterS - 1);
      expect(holder(a, 'k')).toBe(session);
      expect(acquire(a, 'other')).toMatchObject({ kind: 'refused', message: `invalid session "${session}"` });
      passS(1);
      expect(holder(a, 'k')).toBe('');
      expect(a.store.get(Kind.session, session)?.value).not.toBeNull();
      // Only now the lock-delay begins.
      a.do(health('b', 'passing'));
      passS(14);
      expect(acquire(a, 'k')).toMatchObject(denied);
      passS(2);
      a.do({ kind: 'session-create', session: sessionOf(a, { id: other }) });
      expect(acquire(a, 'k', other)).toMatchObject(granted);
    },
  );

  test.each(['release', 'delete'] as const)(
    'that were taken from a session are not granted to it again, before its gateway has ended it: behavior %s',
    (behavior) => {
      const [a, b] = fleet({ behavior, lockDelayNs: 0 });
      acquire(a, 'k');
      const lost = new LostSessions(a.replica, sessionTtlMs);
      lost.memberChanged({ ...memberOf(b), state: 'left' }, false, a.now);
      a.transact(() => lost.tick(a.now));
      expect(a.store.get(Kind.session, session)?.value).not.toBeNull();
      expect(acquire(a, 'k')).toMatchObject({ kind: 'refused', message: `invalid session "${session}"` });
    },
  );

  test('on the node of a gateway that left are released at once', () => {
    const [a, b] = fleet({ ttl: '15s' });
    acquire(a, 'k');
    const lost = new LostSessions(a.replica, sessionTtlMs);
    lost.memberChanged({ ...memberOf(b), state: 'left' }, false, a.now);
    a.transact(() => lost.tick(a.now));
    expect(holder(a, 'k')).toBe('');
  });

  test("on another node stay for their whole time after their gateway has left, since the client's last renewal lasts", () => {
    const [a, b] = fleet({ ttl: '15s', node: 'a', nodeChecks: [] });
    acquire(a, 'k');
    const lost = new LostSessions(a.replica, sessionTtlMs);
    lost.zonesChanged(a.now);
    lost.memberChanged({ ...memberOf(b), state: 'left' }, false, a.now);
    const holderAfter = (seconds: number): unknown => {
      a.nowUs += seconds * 1e6;
      a.transact(() => lost.tick(a.now));
      return holder(a, 'k');
    };
    expect([holderAfter(39), holderAfter(1)]).toEqual([session, '']);
  });

  test.each(['failed', 'left'] as const)(
    'stay where a source Consul renews the session, though the gateway that made its twin has %s',
    (state) => {
      const [a, b] = fleet({ paired: true, nodeChecks: [] });
      acquire(a, 'k');
      if (state === 'left') b.do({ kind: 'catalog-deregister', node: 'b', serviceId: '', checkId: '' });
      converge([a, b]);
      const lost = new LostSessions(a.replica, sessionTtlMs);
      lost.memberChanged({ ...memberOf(b), state }, false, a.now);
      a.nowUs += 3600e6;
      a.transact(() => lost.tick(a.now));
      expect(holder(a, 'k')).toBe(session);
    },
  );

  test('are released when the session ends, also by an owner that never saw it alive', () => {
    const [a, b, c] = fleet();
    acquire(a, 'k');
    const late = new Gateway('late');
    a.do({ kind: 'zone-delegate', prefix: 'k', toNodeId: late.nodeId });
    const entries = a.entriesFor(late);
    for (const entry of entries.toReversed()) if (entry.origin === a.replica.origin) late.merge(entry, a);
    expect(late.store.get(Kind.session, session)).toBeUndefined();
    expect(holder(late, 'k')).toBe(session);
    b.do({ kind: 'session-destroy', id: session });
    for (const entry of b.entriesFor(late)) late.merge(entry, b);
    expect(holder(late, 'k')).toBe('');
    converge([a, b, c, late]);
    expect(a.state()).toEqual(late.state());
  });

  test("are released by the zone's new owner when the session ended before the takeover", () => {
    const [a, b, c] = fleet();
    acquire(a, 'k');
    converge([a, b, c]);
    b.do({ kind: 'session-destroy', id: session });
    // c learns of it before the owner does, and takes over.
    c.pull(b);
    expect(holder(c, 'k')).toBe(session);
    c.do({ kind: 'zone-takeover', prefix: '', reason: 'a is gone' });
    expect(holder(c, 'k')).toBe('');
    converge([a, b, c]);
    expect(a.state()).toEqual(c.state());
  });

  test("keep their session's behavior for a new owner that has only its tombstone, also after a plain write", () => {
    const [a, b, c] = fleet({ behavior: 'delete', lockDelayNs: 0 });
    acquire(a, 'k');
    a.do(put('k', 'written beside the lock'));
    converge([a, b, c]);
    b.do({ kind: 'session-destroy', id: session });
    c.pull(b);
    c.do({ kind: 'zone-takeover', prefix: '', reason: 'a is gone' });
    expect(holder(c, 'k')).toBeUndefined();
    c.do({ kind: 'session-create', session: sessionOf(c, { id: other }) });
    expect(acquire(c, 'k', other)).toMatchObject(granted);
  });
});

describe("a lock that the zone's new owner releases", () => {
  test('has its lock-delay also when the last entry that the new owner lacked was superseded', () => {
    const [a, b, c] = fleet();
    acquire(a, 'k');
    converge([a, b, c]);
    b.do({ kind: 'session-destroy', id: session });
    c.pull(b);
    a.do(put('x', '1'));
    a.do({ kind: 'zone-delegate', prefix: 'k', toNodeId: c.nodeId });
    a.do(put('x', '2'));
    const { origin } = a.replica;
    const entries = a.entriesFor(c).filter((entry) => entry.origin === origin);
    expect(entries.some(({ records }) => records.length === 0)).toBe(true);
    const applier = new EntryApplier(c.replica, new OriginTable(c.replica), newStats());
    c.transact((replica) => {
      applier.apply(origin, entries.toReversed(), contextOf(a.replica, origin, entries), c.now);
      expect(replica.zones.map((zone) => replica.zoneReady(zone))).toEqual([false, true, false]);
      applier.resolveSuperseded(c.now);
    });
    expect(holder(c, 'k')).toBe('');
    c.do({ kind: 'session-create', session: sessionOf(c, { id: other }) });
    expect(acquire(c, 'k', other)).toMatchObject(denied);
    c.nowUs += 16_000_000;
    expect(acquire(c, 'k', other)).toMatchObject(granted);
  });
});

describe('a gateway that may be a restored backup', () => {
  test('makes no follow-up writes until that is known, and then makes them, also after a restart', () => {
    for (const restarts of [false, true]) {
      const [a, b] = fleet();
      acquire(a, 'k');
      converge([a, b]);
      b.do({ kind: 'session-destroy', id: session });
      a.replica.followUpsPaused = true;
      const { headSeq } = a.replica;
      a.pull(b);
      expect([a.replica.headSeq, holder(a, 'k')]).toEqual([headSeq, session]);
      if (restarts) a.restarted();
      a.replica.followUpsPaused = false;
      a.transact((replica) => replica.runFollowUps(a.now));
      expect([a.replica.headSeq, holder(a, 'k')]).toEqual([headSeq + 1, '']);
    }
  });
});

describe('sessions on nodes of other owners', () => {
  test('are destroyed by their own gateway when a check that they depend on turns critical', () => {
    const [a, b] = fleet();
    a.do(register('db', [check('db', 'disk', 'passing')]));
    b.pull(a);
    b.do({ kind: 'session-create', session: sessionOf(b, { id: other, node: 'db', nodeChecks: ['disk'] }) });
    converge([a, b]);
    acquire(a, 'k', other);
    a.do(register('db', [check('db', 'disk', 'critical')]));
    // The owner of the key sees it first. Until the session's gateway does, clients can renew the session there.
    expect(holder(a, 'k')).toBe(other);
    b.pull(a);
    expect(b.store.get(Kind.session, other)?.value).toBeNull();
    a.pull(b);
    expect(holder(a, 'k')).toBe('');
  });

  test('are destroyed by their own gateway when the node is deregistered', () => {
    const [a, b] = fleet();
    a.do(register('db'));
    b.pull(a);
    b.do({ kind: 'session-create', session: sessionOf(b, { id: other, node: 'db', nodeChecks: [] }) });
    converge([a, b]);
    a.do({ kind: 'catalog-deregister', node: 'db', serviceId: '', checkId: '' });
    b.pull(a);
    expect(b.store.get(Kind.session, other)?.value).toBeNull();
  });
});
