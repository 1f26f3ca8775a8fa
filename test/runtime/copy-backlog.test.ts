import { expect, test } from '@jest/globals';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import type { Input } from '../../src/node/machine-port.ts';
import type { DotsMessage } from '../../src/replication/messages.ts';
import { CopyBacklog } from '../../src/runtime/copy-backlog.ts';
import { Kind } from '../../src/state/kinds.ts';

const ownGroup = 'own group';

/** A backlog whose loop does not get to its inputs. */
class Stuck {
  readonly backlog = new CopyBacklog((origin) => origin === ownGroup);
  readonly passed: Input[] = [];
  #seq = 0;

  /** A message with an entry of 100 kB for each of the kinds. */
  receive(origin: string, kinds: readonly number[] = [Kind.kv], ix: string | null = null): void {
    const record = { key: 'k', term: 1, timeline: 0, stamp: 1, born: 1, ix, value: new Uint8Array(100_000) };
    const dots = kinds.map((kind) => ({ seq: ++this.#seq, records: [{ ...record, kind }] }));
    const body = { kind: 'dots', tag: this.#seq, lead: true, nodeId: null, dots, context: [] } as const;
    const messages = [{ family: 'replication', body: { ...body, origin: origin as OriginId } }] as const;
    const from = { address: '10.0.0.1', port: 8301 };
    this.backlog.sort({ kind: 'received', pool: 'lan', from, cluster: '', messages }, (input) =>
      this.passed.push(input),
    );
  }

  flood(origin: string, kind: number = Kind.kv): void {
    for (let i = 0; i < 100; i++) this.receive(origin, [kind]);
  }

  get passedKinds(): readonly number[] {
    return this.passed.flatMap((input) =>
      bodyOf(input).dots.flatMap(({ records }) => records.map(({ kind }) => kind)),
    );
  }
}

function bodyOf(input: Input | undefined): DotsMessage {
  if (input?.kind !== 'received') throw new Error('no message');
  return input.messages[0]?.body as DotsMessage;
}

test('entries stand among the other inputs while the loop keeps up', () => {
  const stuck = new Stuck();
  for (let i = 0; i < 100; i++) {
    stuck.receive('eu');
    for (const input of stuck.passed) stuck.backlog.stepped(input);
  }
  expect([stuck.passedKinds.length, stuck.backlog.isEmpty]).toEqual([100, true]);
});

test("the log of the region's group never waits", () => {
  const stuck = new Stuck();
  stuck.flood('eu');
  stuck.flood(ownGroup);
  expect(stuck.passedKinds).toHaveLength(101);
});

test('a log keeps 4 MiB, and what is dropped is acknowledged too', () => {
  const stuck = new Stuck();
  stuck.flood('eu');
  expect(stuck.backlog.stats).toEqual({ length: 42, dropped: 57 });
  expect(new Set(stuck.passed.map((input) => bodyOf(input).tag)).size).toBe(100);
});

test('a full queue takes entries again once it is empty', () => {
  const stuck = new Stuck();
  stuck.flood('eu');
  stuck.backlog.next();
  stuck.receive('eu');
  expect(stuck.backlog.stats.length).toBe(41);
  while (stuck.backlog.next() !== undefined);
  stuck.receive('eu');
  expect(stuck.backlog.stats.length).toBe(1);
});

test('thirty logs keep little more than 32 MiB, and take turns', () => {
  const stuck = new Stuck();
  const origins = Array.from({ length: 30 }, (_, i) => `region ${i}`);
  for (const origin of origins) stuck.flood(origin);
  expect(stuck.backlog.stats.length * 100_000).toBeLessThan(36 << 20);
  expect(origins.map(() => bodyOf(stuck.backlog.next()).origin)).toEqual(origins);
});

test.each([
  ['a revocation', Kind.acl, null],
  ['a grant', Kind.zone, null],
  ['a session', Kind.session, null],
  ['a lock', Kind.kv, 'a session'],
  ['a check', Kind.check, null],
])('%s passes the keys of its log, also those of its own message', (_, kind, ix) => {
  const stuck = new Stuck();
  stuck.flood('eu');
  stuck.receive('eu', ix === null ? [Kind.kv, kind] : [kind], ix);
  expect(stuck.passedKinds).toEqual([Kind.kv, kind]);
});

test.each([Kind.session, Kind.service])(
  'a burst of kind %i is bounded, and a revocation passes it',
  (kind) => {
    const stuck = new Stuck();
    stuck.flood('eu', kind);
    stuck.receive('eu', [Kind.acl]);
    expect(stuck.passedKinds).toEqual([kind, kind, Kind.acl]);
    expect(stuck.backlog.stats.length).toBe(42);
  },
);
