import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { contextOfOrigins } from '../../src/replication/superseded.ts';
import { Kind } from '../../src/state/kinds.ts';
import { encodeKv } from '../../src/state/values.ts';
import { converge, Gateway } from './fleet.ts';
import { bytes, put } from './machine.ts';

// Logs of gateways that are gone, once later writes stand in place of all that they wrote.

/** Logs what a source Consul decided about the key `copied`. */
function relay(by: Gateway, stamp: number, text: string | null): void {
  const value = text === null ? null : encodeKv({ flags: 0n, lockIndex: 0, session: '', value: bytes(text) });
  const records = [{ kind: Kind.kv, key: 'copied', stamp, born: 1, value, ix: null } as const];
  expect(by.do({ kind: 'mirror-apply', source: 's', timeline: 1, records, cursors: {} }).kind).toBe('mirror');
}

function collect(gateway: Gateway): void {
  const stableStamp = gateway.nowUs + 1e9;
  gateway.do({ kind: 'collect-tombstones', belowIndex: stableStamp, stableStamp, limit: 1000 });
}

test('are named in no message about overwritten entries, however many there were', () => {
  const a = new Gateway('a').found();
  const lend = { kind: 'migration-step', of: 'kv', prefix: 'x/', phase: 'mirror', expectStep: 0 } as const;
  expect(a.do({ ...lend, reason: '', overridden: [], fences: [] }).kind).toBe('migration');
  for (let n = 1; n <= 60; n++) {
    const gone = new Gateway(`g${n}`);
    while (gone.pull(a));
    relay(gone, n, `${n}`);
    while (a.pull(gone));
  }
  const named = (): number => contextOfOrigins(a.replica, [a.replica.origin]).length;
  expect(named()).toBe(61);
  collect(a);
  // That of a itself, and that of the last one, whose value stands.
  expect(named()).toBe(2);
  const late = new Gateway('late');
  while (late.pull(a));
  relay(late, 1001, 'late');
  while (a.pull(late));
  expect(named()).toBe(3);
  collect(a);
  expect(named()).toBe(2);
});

test('stay known until their removal, since a gateway that was away would else bring back what was deleted meanwhile', () => {
  const a = new Gateway('a').found();
  const [gone, away] = [new Gateway('gone'), new Gateway('away')];
  converge([a, gone, away]);
  relay(gone, 7, 'x');
  converge([a, gone, away]);
  relay(a, 8, null);
  a.do(put('other', '1'));
  collect(a);
  a.restarted();
  const newcomer = new Gateway('newcomer');
  newcomer.join(a);
  for (const each of [a, newcomer]) {
    expect(each.pull(away)).toBe(false);
    each.join(away);
    expect(each.text('copied')).toBeUndefined();
  }
  away.join(a);
  expect(away.text('copied')).toBeUndefined();

  // This one has the same registers as a, and does not know the log.
  const forgetful = new Gateway('forgetful');
  for (let round = 0; round < 2; round++) {
    for (const entry of a.entriesFor(forgetful)) {
      if (entry.origin !== gone.replica.origin) forgetful.merge(entry, a);
    }
  }
  expect(forgetful.state()).toEqual(a.state());
  forgetful.pull(gone);
  expect(forgetful.text('copied')).toBe('x');
});

test.each(['nothing', 'grant', 'conflicts', 'quarantine'] as const)(
  'are listed for removal only if nothing names them: %s',
  (naming) => {
    const a = new Gateway('a').found();
    const gone = new Gateway('gone');
    const { origin } = gone.replica;
    converge([a, gone]);
    relay(gone, 7, 'x');
    converge([a, gone]);
    if (naming === 'grant') {
      a.do({ kind: 'zone-delegate', prefix: 'z/', toNodeId: gone.nodeId });
      a.do({ kind: 'zone-takeover', prefix: 'z/', reason: 'gone' });
    } else if (naming !== 'nothing') {
      const row = must(a.store.get(Kind.kv, 'copied'));
      const record = { ...row, origin, why: 'over', atUs: 0, zone: '', zoneTerm: 1, replayed: false };
      a.transact(() => a.store.putSetAside(naming, record));
      a.restarted();
    }
    relay(a, 8, null);
    collect(a);
    a.transact(({ unneededLogs }) => unneededLogs.announce(0, new Set(), a.now));
    expect(a.replica.unneededLogs.announced?.logs.has(origin) ?? false).toBe(naming === 'nothing');
  },
);

test('are agreed to by no gateway that holds a record of them, or may still get one', () => {
  const a = new Gateway('a').found();
  const [gone, away, newcomer] = [new Gateway('gone'), new Gateway('away'), new Gateway('newcomer')];
  converge([a, gone, away]);
  relay(gone, 7, 'x');
  converge([a, gone, away]);
  relay(a, 8, null);
  collect(a);
  a.transact(({ unneededLogs }) => unneededLogs.announce(0, new Set(), a.now));
  const removal = must(a.replica.unneededLogs.announced);
  for (const each of [away, newcomer]) {
    expect(each.replica.unneededLogs.isRidOf(removal)).toBe(false);
    each.join(a);
    expect(each.replica.unneededLogs.isRidOf(removal)).toBe(true);
  }
});
