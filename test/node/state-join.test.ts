import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { noteLostRows } from '../../src/node/startup/damage.ts';
import { must } from '../../src/kernel/assert.ts';
import { seenOfAll, startCursor } from '../../src/replication/log.ts';
import { StateTransfer } from '../../src/replication/state-transfer.ts';
import { Kind } from '../../src/state/kinds.ts';
import { topic } from '../../src/state/topics.ts';
import { converge, Gateway } from './fleet.ts';
import { put } from './machine.ts';

/** Collects all tombstones. */
function collect(gateway: Gateway, stableStamp = gateway.nowUs + 1e9): void {
  gateway.do({ kind: 'collect-tombstones', belowIndex: gateway.nowUs + 1e9, stableStamp, limit: 1000 });
}

function allKeys(gateway: Gateway): readonly string[] {
  return [...gateway.store.range(Kind.kv, '', undefined)].map((row) => row.key);
}

describe('joining whole state', () => {
  test('gives a newcomer everything, tombstones included, in pages of any size', () => {
    const a = new Gateway('a').found();
    for (const key of ['k1', 'k2', 'k3']) a.do(put(key, '1'));
    a.do({ kind: 'kv-delete', key: 'k2' });
    for (const rowsMax of [1, 2, 100]) {
      const b = new Gateway('b');
      expect(b.join(a, rowsMax)).toBe(4);
      expect(b.state()).toEqual(a.state());
      expect(b.store.get(Kind.kv, 'k2')?.value).toBeNull();
      // All of a's entries count as seen.
      expect(a.entriesFor(b)).toEqual([]);
      expect(b.join(a, rowsMax)).toBe(0);
      b.restarted();
      expect(b.replica.originLog(a.replica.origin)?.seen).toEqual([{ from: 1, to: a.replica.headSeq }]);
    }
  });

  test('deletes what was deleted and collected during an absence, and touches its topics', () => {
    const a = new Gateway('a').found();
    for (const key of ['stays', 'goes']) a.do(put(key, '1'));
    const b = new Gateway('b');
    b.join(a);
    a.do({ kind: 'kv-delete', key: 'goes' });
    collect(a);
    expect(allKeys(a)).toEqual(['stays']);
    const shown = b.replica.highestIndex;
    b.replica.takeTouched();
    expect(b.join(a)).toBe(1);
    expect(b.replica.takeTouched()).toEqual(new Set([topic.key('goes')]));
    expect(b.store.get(Kind.kv, 'goes')).toMatchObject({ value: null, origin: 0 });
    expect(b.store.get(Kind.kv, 'goes')?.modifyIndex).toBeGreaterThan(shown);
    expect(b.state()).toEqual(a.state());
    // Such a tombstone is not replicated.
    expect(b.replica.page({ kind: 0, key: '' }, 100, 1e6).rows.map((row) => row.key)).toEqual(['stays', '']);
  });

  test('lets a newcomer bring back no key that was deleted before it came, from a gateway that was away', () => {
    const a = new Gateway('a').found();
    a.do(put('k', '1'));
    const away = new Gateway('away');
    away.join(a);
    a.do({ kind: 'kv-delete', key: 'k' });
    collect(a);
    const newcomer = new Gateway('newcomer');
    newcomer.join(a);
    newcomer.join(away);
    expect(newcomer.text('k')).toBeUndefined();
    away.join(newcomer);
    expect(away.text('k')).toBeUndefined();
  });

  test('never brings back a deleted key, in whichever direction state is joined', () => {
    const a = new Gateway('a').found();
    a.do(put('k', '1'));
    const [b, c] = [new Gateway('b'), new Gateway('c')];
    for (const each of [b, c]) each.join(a);
    a.do({ kind: 'kv-delete', key: 'k' });
    b.pull(a);
    for (const each of [a, b]) collect(each);
    // c was away all the time. Its state must not win.
    expect(a.join(c)).toBe(0);
    expect(b.join(c)).toBe(0);
    expect(allKeys(a)).toEqual([]);
    c.join(b);
    expect(c.text('k')).toBeUndefined();
    // Nor does a late entry bring it back.
    expect(c.pull(a)).toBe(false);
    expect(c.state()).toEqual(a.state());
  });

  test('restores a register that a replica lost, and does not delete it elsewhere', () => {
    const a = new Gateway('a').found();
    for (const key of ['k1', 'k2']) a.do(put(key, '1'));
    const b = new Gateway('b');
    b.join(a);
    b.transact(() => b.store.remove(Kind.kv, 'k1'));
    expect(a.join(b)).toBe(0);
    expect(a.text('k1')).toBe('1');
    expect(b.join(a)).toBe(1);
    expect(b.state()).toEqual(a.state());
  });

  test('takes no deleted register from a second absent gateway that has a later version of it', () => {
    const a = new Gateway('a').found();
    const [first, second] = [new Gateway('first'), new Gateway('second')];
    for (const away of [first, second]) {
      a.do(put('k', away.name));
      const policy = { id: 'p', name: 'p', description: away.name, rules: '', datacenters: [] };
      a.do({ kind: 'acl-policy-put', isNew: away === first, policy });
      away.join(a);
    }
    a.do({ kind: 'kv-delete', key: 'k' });
    a.do({ kind: 'acl-delete', table: 'policy', id: 'p' });
    collect(a);
    expect([first.join(a), first.join(second)]).toEqual([2, 0]);
    expect(first.state()).toEqual(a.state());
  });

  test('takes no deleted register from an absent gateway over an earlier tombstone', () => {
    const a = new Gateway('a').found();
    const [first, second] = [new Gateway('first'), new Gateway('second')];
    a.do(put('k', '1'));
    a.do({ kind: 'kv-delete', key: 'k' });
    first.join(a);
    a.do(put('k', '2'));
    second.join(a);
    a.do({ kind: 'kv-delete', key: 'k' });
    collect(a);
    first.join(a);
    first.join(second);
    expect(first.text('k')).toBeUndefined();
  });

  test.each([0, 1])('is repeated if old entries come meanwhile, also behind %d superseded ones', (count) => {
    const a = new Gateway('a').found();
    const [first, second] = [new Gateway('first'), new Gateway('second')];
    first.join(a);
    for (let i = 0; i <= count; i++) a.do(put('k', String(i)));
    second.join(a);
    a.do({ kind: 'kv-delete', key: 'k' });
    collect(a);
    const transfer = new StateTransfer(first.replica, seenOfAll(a.replica));
    const { collectedBelow } = a.replica;
    transfer.take({
      kind: 'state-page',
      id: 1,
      from: startCursor,
      to: null,
      collectedBelow,
      origins: [],
      rows: [],
      aside: [],
    });
    expect(transfer.isOvertaken).toBe(false);
    first.pull(second);
    expect(transfer.isOvertaken).toBe(true);
  });

  test('repairs a damaged row from a peer that has missed a deletion, and takes nothing deleted from it', () => {
    const a = new Gateway('a').found();
    for (const key of ['damaged', 'deleted']) a.do(put(key, '1'));
    const away = new Gateway('away');
    away.join(a);
    a.do({ kind: 'kv-delete', key: 'deleted' });
    collect(a);
    a.transact(() => {
      noteLostRows(a.store, [must(a.store.get(Kind.kv, 'damaged'))], '');
      a.store.remove(Kind.kv, 'damaged');
    });
    a.restarted();
    a.join(away);
    expect(allKeys(a)).toEqual(['damaged']);
  });

  test('replaces a deleted register by one that began anew with a lower version, and not the other way round', () => {
    const a = new Gateway('a').found();
    const write = (rules: string): unknown =>
      a.do({
        kind: 'acl-policy-put',
        isNew: true,
        policy: { id: 'p', name: 'p', description: '', rules, datacenters: [] },
      });
    const remove = (): unknown => a.do({ kind: 'acl-delete', table: 'policy', id: 'p' });
    write('first');
    remove();
    write('revoked');
    const away = new Gateway('away');
    away.join(a);
    remove();
    collect(a);
    write('present');
    expect([a.join(away), away.join(a)]).toEqual([0, 2]);
    expect(away.state()).toEqual(a.state());
  });

  test('keeps the mark of a log over a restart', () => {
    const a = new Gateway('a').found();
    a.do(put('k', '1'));
    a.do({ kind: 'kv-delete', key: 'k' });
    const { origin, headSeq } = a.replica;
    a.do(put('later', '1'));
    collect(a);
    expect(a.restarted().originLog(origin)?.collectedSeq).toBe(headSeq);
  });

  test('tells the index below which tombstones may be gone', () => {
    const a = new Gateway('a').found();
    a.do(put('k', '1'));
    expect(a.replica.collectedBelow).toBe(0);
    a.do({ kind: 'kv-delete', key: 'k' });
    const deleted = a.store.get(Kind.kv, 'k')?.modifyIndex ?? 0;
    // A member has not seen the deletion yet.
    collect(a, deleted);
    expect([allKeys(a), a.replica.collectedBelow]).toEqual([['k'], 0]);
    collect(a, deleted + 1);
    expect([allKeys(a), a.replica.collectedBelow]).toEqual([[], deleted + 1]);
    expect(a.restarted().collectedBelow).toBe(deleted + 1);
  });

  test('gives the same state as merging all entries, whatever was written, collected and joined before', async () => {
    const ops = fc.array(
      fc.oneof(
        {
          weight: 5,
          arbitrary: fc.record({ op: fc.constant('put' as const), key: fc.nat(5), text: fc.nat(9) }),
        },
        { weight: 3, arbitrary: fc.record({ op: fc.constant('delete' as const), key: fc.nat(5) }) },
        {
          weight: 3,
          arbitrary: fc.record({ op: fc.constant('join' as const), to: fc.nat(2), from: fc.nat(2) }),
        },
        {
          weight: 3,
          arbitrary: fc.record({ op: fc.constant('pull' as const), to: fc.nat(2), from: fc.nat(2) }),
        },
        { weight: 1, arbitrary: fc.record({ op: fc.constant('collect' as const) }) },
      ),
      { maxLength: 40 },
    );
    await fc.assert(
      fc.property(ops, (list) => {
        const all = ['a', 'b', 'c'].map((name) => new Gateway(name));
        const [a, , away] = all as [Gateway, Gateway, Gateway];
        a.found();
        const model = new Map<string, string>();
        for (const step of list) {
          if (step.op === 'put') {
            a.do(put(`k${step.key}`, String(step.text)));
            model.set(`k${step.key}`, String(step.text));
          } else if (step.op === 'delete') {
            a.do({ kind: 'kv-delete', key: `k${step.key}` });
            model.delete(`k${step.key}`);
          } else if (step.op === 'collect') {
            // Two gateways have everything. The third was forgotten, so it may come back by joining whole state only.
            converge(all.slice(0, 2));
            for (const each of all.slice(0, 2)) collect(each);
          } else if (step.to !== step.from) {
            const [to, from] = [all[step.to], all[step.from]] as [Gateway, Gateway];
            if (step.op === 'join') to.join(from);
            else if (to !== away && from !== away) to.pull(from);
          }
        }
        converge(all.slice(0, 2));
        away.join(a);
        for (const each of all) {
          const held = Object.fromEntries(allKeys(each).map((key) => [key, each.text(key)]));
          const live = Object.fromEntries(Object.entries(held).filter(([, text]) => text !== undefined));
          expect(live).toEqual(Object.fromEntries(model));
        }
      }),
      { numRuns: 150 },
    );
  });
});
