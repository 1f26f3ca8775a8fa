import { describe, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import type { LogEntry } from '../../src/crdt/log-entry.ts';
import { highestReusedSeq } from '../../src/replication/seq-reuse.ts';
import { EntryApplier } from '../../src/replication/entry-applier.ts';
import { OriginTable } from '../../src/replication/origin-table.ts';
import { newStats } from '../../src/replication/stats.ts';
import { contextOf } from '../../src/replication/superseded.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Phase } from '../../src/state/migration/phases.ts';
import { Gateway } from './fleet.ts';
import { kvOp, put } from './machine.ts';

// Some registers of a transaction were overwritten since. The others must not show without what overwrote those.

const keys = ['a', 'b', 'c', 'd'];

/** A gateway that asks another one for log entries. */
class Reader {
  readonly gateway = new Gateway('b');
  readonly #applier = new EntryApplier(
    this.gateway.replica,
    new OriginTable(this.gateway.replica),
    newStats(),
  );

  take(entries: readonly LogEntry[], from: Gateway): void {
    const { origin } = from.replica;
    const { gateway } = this;
    gateway.nowUs += 10;
    gateway.transact((replica) => {
      for (const each of from.replica.origins()) replica.introduce(each.origin, each.nodeId);
      this.#applier.apply(origin, entries, contextOf(from.replica, origin, entries), gateway.now);
      for (let again = true; again;) again = this.#applier.resolveSuperseded(gateway.now).length > 0;
    });
  }

  ask(from: Gateway, fromSeq: number, to: number): void {
    this.take(from.replica.read(from.replica.origin, { from: fromSeq, to }, 100, 1e6), from);
  }
}

function pair(): readonly [Gateway, Reader] {
  const a = new Gateway('a').found();
  const b = new Reader();
  b.ask(a, 1, 1);
  return [a, b];
}

const set = (some: readonly string[], text: string) =>
  ({ kind: 'txn', ops: some.map((key) => kvOp('set', key, text)) }) as const;

const stepTo = (phase: Phase, expectStep: number) =>
  ({
    ...({ kind: 'migration-step', of: 'kv', prefix: 'x/', phase, expectStep } as const),
    reason: '',
    overridden: [],
    fences: [],
  }) as const;

describe('a partial entry', () => {
  test('tells how many registers it wrote, also after a transfer of whole state', () => {
    const [a] = pair();
    const b = new Gateway('b');
    const c = new Gateway('c');
    a.do(set(['x', 'y', 'z'], '1'));
    a.do(put('y', '2'));
    while (b.pull(a));
    c.join(b);
    for (const each of [a, b, c]) {
      const [newest, partial] = each.replica.read(a.replica.origin, { from: 2, to: 3 }, 10, 1e6);
      expect(newest).toEqual(expect.not.objectContaining({ size: expect.anything() }));
      expect([partial?.records.length, partial?.size]).toEqual([2, 3]);
    }
  });

  test('tells the same when it was logged again under a new origin', () => {
    const [a] = pair();
    a.do(set(['x', 'y'], '1'));
    a.do(put('y', '2'));
    a.remint(1);
    const [, partial] = a.replica.read(a.replica.origin, { from: 2, to: 3 }, 10, 1e6);
    expect([partial?.records.length, partial?.size]).toEqual([1, 2]);
  });

  test('tells the same at a gateway that never had all of it, and is no sign of a reused seq', () => {
    const [a, b] = pair();
    const whole = new Gateway('c');
    a.do(set(['x', 'y'], '1'));
    while (whole.pull(a));
    a.do(put('y', '2'));
    b.ask(a, 2, 3);
    const entries = b.gateway.replica.read(a.replica.origin, { from: 2, to: 2 }, 10, 1e6);
    expect(entries).toMatchObject([{ records: [{ key: 'x' }], size: 2 }]);
    const seen = [{ from: 1, to: 2 }];
    expect(highestReusedSeq(whole.replica, a.replica.origin, seen, entries)).toBeUndefined();
  });

  test('with a grant is merged at once, since others wait for grants, and is no sign of a reused seq', () => {
    const [a, b] = pair();
    const whole = new Gateway('c');
    a.do(stepTo('mirror', 0));
    while (whole.pull(a));
    a.do(stepTo('dual', 1));
    b.ask(a, 2, 2);
    expect(b.gateway.replica.zones).toMatchObject([{ prefix: '' }, { prefix: 'x/', lent: true }]);
    for (const teller of [a, b.gateway]) {
      const entries = teller.replica.read(a.replica.origin, { from: 2, to: 2 }, 10, 1e6);
      expect(entries).toMatchObject([{ records: [{ kind: Kind.zone }], size: 2 }]);
      const seen = [{ from: 1, to: 2 }];
      expect(highestReusedSeq(whole.replica, a.replica.origin, seen, entries)).toBeUndefined();
    }
  });

  test('that comes without its size is no sign of a reused seq, but one with another stamp is', () => {
    const [a] = pair();
    const whole = new Gateway('c');
    a.do(set(['x', 'y', 'z'], '1'));
    while (whole.pull(a));
    const records = a.replica
      .read(a.replica.origin, { from: 2, to: 2 }, 1, 1e6)
      .flatMap((each) => each.records);
    const reusedBy = (some: typeof records): number | undefined =>
      highestReusedSeq(whole.replica, a.replica.origin, [{ from: 1, to: 2 }], [{ seq: 2, records: some }]);
    // So does a gateway send it that has only conflicts left of it, after a takeover.
    expect(reusedBy(records.slice(1))).toBeUndefined();
    const ofConsul = jest.spyOn(whole.replica, 'hasClockStamp').mockReturnValue(false);
    expect(reusedBy(records.slice(1))).toBe(2);
    ofConsul.mockRestore();
    expect(
      reusedBy(records.map((each) => ({ ...each, key: `other-${each.key}`, stamp: each.stamp + 1 }))),
    ).toBe(2);
    expect(reusedBy(records.map((each) => ({ ...each, stamp: each.stamp + 1 })))).toBe(2);
  });

  test('shows only together with what overwrote it', () => {
    const [a, b] = pair();
    a.do(set(['x', 'y'], '1'));
    a.do(put('y', '2'));
    b.ask(a, 2, 2);
    expect([b.gateway.text('x'), b.gateway.text('y')]).toEqual([undefined, undefined]);
    b.ask(a, 3, 3);
    expect([b.gateway.text('x'), b.gateway.text('y')]).toEqual(['1', '2']);
  });

  test('shows at once when another gateway sends all of it', () => {
    const [a, b] = pair();
    a.do(set(['x', 'y'], '1'));
    const whole = a.replica.read(a.replica.origin, { from: 2, to: 2 }, 1, 1e6);
    a.do(put('y', '2'));
    b.ask(a, 2, 2);
    b.take(whole, a);
    expect([b.gateway.text('x'), b.gateway.text('y')]).toEqual(['1', '1']);
    b.ask(a, 3, 3);
    expect([b.gateway.text('x'), b.gateway.text('y')]).toEqual(['1', '2']);
  });

  test('never shows in part, whatever is written and fetched when', async () => {
    const write = fc.uniqueArray(fc.constantFrom(...keys), { minLength: 1 });
    const ask = fc.tuple(fc.nat(30), fc.nat(3));
    const step = fc.oneof(fc.record({ write }), fc.record({ ask }));
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const [a, b] = pair();
        const written: (readonly string[])[] = [];
        // Values are one letter, in order.
        const letter = (n: number): string => String.fromCodePoint(0x30 + n);
        for (const each of steps) {
          if ('write' in each) {
            a.do(set(each.write, letter(written.length)));
            written.push(each.write);
          } else {
            const [seq, more] = each.ask;
            b.ask(a, 2 + (seq % (written.length + 1)), 2 + seq + more);
          }
          written.forEach((some, n) => {
            const held = some.map((key) => b.gateway.text(key) ?? '');
            if (held.includes(letter(n))) expect(held.every((text) => text >= letter(n))).toBe(true);
          });
        }
        b.ask(a, 1, 100);
        expect(b.gateway.state()).toEqual(a.state());
      }),
      { numRuns: 200 },
    );
  });
});
