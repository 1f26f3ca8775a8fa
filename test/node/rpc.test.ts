import { beforeEach, describe, expect, test } from '@jest/globals';
import { protocolMin } from '../../src/node/protocol.ts';
import type { LogEntry } from '../../src/crdt/log-entry.ts';
import type { Effect } from '../../src/node/machine-port.ts';
import { Rpc } from '../../src/node/requests/rpc.ts';
import type { RpcMessage } from '../../src/node/requests/rpc-messages.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { TxnOp } from '../../src/state/kv/txn.ts';
import type { Member } from '../../src/swim/member.ts';
import type { Endpoint } from '../../src/wire/endpoint.ts';
import { converge, Gateway } from './fleet.ts';
import { check, put, register, serviceOf } from './machine.ts';

// Requests between gateways while zones change hands. Messages arrive at once; the tests carry the log entries.

const ownerWaitMs = 7000;

class Fleet {
  readonly gateways: readonly Gateway[];
  nowMs = 0;
  /** Ids of the gateways that know no prepared queries. */
  readonly older = new Set<string>();
  readonly effects: Effect[] = [];
  readonly #questions = new Map<string, Rpc>();
  readonly #mail: { readonly to: string; readonly from: string; readonly message: RpcMessage }[] = [];
  sent = 0;

  constructor(...names: readonly string[]) {
    this.gateways = names.map((name) => new Gateway(name));
    this.gateways[0]?.found();
    converge(this.gateways);
    for (const gateway of this.gateways) this.#questions.set(gateway.name, this.#open(gateway));
  }

  at(name: string): Gateway {
    return this.gateways.find((gateway) => gateway.name === name) as Gateway;
  }

  converge(): void {
    converge(this.gateways);
  }

  delegate(prefix: string, from: string, to: string): void {
    const outcome = this.at(from).do({ kind: 'zone-delegate', prefix, toNodeId: this.at(to).nodeId });
    expect(outcome.kind).toBe('zone');
  }

  /** The last entries that a gateway logged. */
  last(name: string, count: number): readonly LogEntry[] {
    const { replica } = this.at(name);
    const range = { from: replica.headSeq - count + 1, to: replica.headSeq };
    return replica.read(replica.origin, range, Infinity, Infinity);
  }

  confirm(name: string, key: string): void {
    this.#questions.get(name)?.confirm(1, { kind: 'key', key }, this.#now);
    this.deliver();
  }

  hand(name: string, command: Command): void {
    const outcome = this.at(name).do(command);
    if (outcome.kind !== 'not-owned') throw new Error('it is owned here');
    this.#questions.get(name)?.forwarding.command(1, command, this.#now);
    this.deliver();
  }

  /** Lets time pass. */
  pass(ms: number): void {
    this.nowMs += ms;
    for (const questions of this.#questions.values()) {
      if (questions.nextTickMs <= this.nowMs) questions.tick(this.#now);
    }
    this.deliver();
  }

  /** Delivers messages until there are no more. */
  deliver(): void {
    for (;;) {
      for (const questions of this.#questions.values()) questions.check(this.#now);
      const next = this.#mail.shift();
      if (next === undefined) return;
      this.sent += 1;
      this.#questions.get(next.to)?.receive(endpointOf(next.from), next.message, this.#now);
    }
  }

  get #now() {
    return { wallUs: 1_700_000_000_000_000 + this.nowMs * 1000, monoMs: this.nowMs };
  }

  #open(gateway: Gateway): Rpc {
    const byId = (nodeId: string) => this.gateways.find((each) => each.nodeId === nodeId);
    return new Rpc({
      nodeId: gateway.nodeId,
      replica: gateway.replica,
      ownerWaitMs,
      owner: (nodeId) => {
        const found = byId(nodeId);
        const protocolMax = this.older.has(nodeId) ? protocolMin - 1 : protocolMin;
        return found && { name: found.name, endpoint: endpointOf(found.name), reachable: true, protocolMax };
      },
      nowMs: this.nowMs,
      members: () => this.gateways.map(({ nodeId }) => ({ facts: { id: nodeId }, state: 'alive' }) as Member),
      groups: {
        leadership: () => undefined,
        leaderOf: () => undefined,
        writers: () => [],
        regionOf: () => undefined,
        hasMajority: () => false,
        hasSeat: () => false,
        forSessions: () => undefined,
        askHead: () => {},
        fellowServers: () => [],
        responseMsMax: 2000,
        diskMs: () => 0,
      },
      firstId: 1,
      fetch: () => {},
      provedMs: () => -Infinity,
      isFreeing: () => false,
      isComplete: () => true,
      isStarting: () => false,
      decide: (command) => gateway.do(command),
      send: (to, message) => this.#mail.push({ to: to.address, from: gateway.name, message }),
      emit: (effect) => this.effects.push(effect),
    });
  }
}

function endpointOf(name: string): Endpoint {
  return { address: name, port: 8301 };
}

let fleet: Fleet;
beforeEach(() => {
  fleet = new Fleet('a', 'b', 'c');
});

describe('a compare-and-set that is forwarded', () => {
  test('never confuses two versions because their indexes are equal on different gateways', () => {
    fleet.delegate('b/', 'a', 'b');
    fleet.converge();
    const [a, b] = [fleet.at('a'), fleet.at('b')];
    a.nowUs += 1000;
    b.nowUs = a.nowUs;
    a.do(put('k', '1'));
    // b has written a later stamp before it gets the entry, so it gives that one a fresh index.
    b.nowUs += 1000;
    b.do(put('b/x', '1'));
    fleet.converge();
    const index = b.store.get(Kind.kv, 'k')?.modifyIndex ?? 0;
    expect(index).not.toBe(b.store.get(Kind.kv, 'k')?.stamp);
    // The stamp of the next write comes as close to that index as it can.
    a.nowUs = index - 10;
    a.do(put('k', '2'));
    const cas = { ...put('k', '3'), mode: { kind: 'cas', index: BigInt(index) } } as Command;
    fleet.converge();
    fleet.hand('b', cas);
    fleet.converge();
    expect([a.text('k'), b.text('k')]).toEqual(['2', '2']);
  });

  test('takes the index that a node, service or check has where the client asks, and no older one', () => {
    fleet.delegate('b/', 'a', 'b');
    fleet.converge();
    const [a, b] = [fleet.at('a'), fleet.at('b')];
    const entries = (port: number) => {
      const node = { ...register('n').node, address: `10.0.0.${port}` };
      const service = { ...serviceOf('n'), port };
      return { node, service, check: { ...check('n', 'c', 'passing'), output: String(port) } };
    };
    /** Writes all three at a. They reach b late, which shows them under a fresh index. */
    const writeLate = (port: number): bigint => {
      const { check: one, ...rest } = entries(port);
      a.nowUs = Math.max(a.nowUs, b.nowUs) + 1000;
      a.do({ ...register('n', [one]), ...rest });
      b.nowUs = a.nowUs + 1000;
      b.do(put('b/x', String(port)));
      fleet.converge();
      const row = b.store.get(Kind.node, 'n');
      expect(row?.modifyIndex).not.toBe(row?.stamp);
      return BigInt(row?.modifyIndex ?? 0);
    };
    const older = writeLate(1);
    const shown = writeLate(2);
    const compareAndSet = (index: bigint): void => {
      const { node, service, check: one } = entries(3);
      const op = { verb: 'cas', index } as const;
      const ops: readonly TxnOp[] = [
        { kind: 'node', ...op, node },
        { kind: 'service', ...op, service },
        { kind: 'check', ...op, check: one },
      ];
      fleet.hand('b', { kind: 'txn', ops });
      fleet.converge();
      fleet.deliver();
    };
    compareAndSet(older);
    compareAndSet(shown);
    const stale = { what: expect.stringContaining('index is stale') };
    expect(fleet.effects).toMatchObject([
      { outcome: { kind: 'txn', errors: [stale, stale, stale] } },
      { outcome: { kind: 'txn', errors: [] } },
    ]);
  });
});

test('a write is refused at once where its owner is too old', () => {
  const command: Command = { kind: 'prepared-query-delete', id: '00000000-0000-4000-8000-000000000001' };
  fleet.older.add(fleet.at('a').nodeId);
  fleet.hand('b', command);
  expect(fleet.sent).toBe(0);
  expect(fleet.effects).toMatchObject([
    {
      outcome: {
        kind: 'not-owned',
        reason: expect.stringMatching(/^a is too old: .* to 0\.9 first/),
      },
    },
  ]);
  fleet.older.clear();
  fleet.hand('b', command);
  expect(fleet.effects[1]).toMatchObject({
    outcome: { message: expect.stringContaining('Cannot modify non-existent prepared query') },
  });
});

describe('a consistent read', () => {
  const confirmed = { kind: 'confirmed', token: 1, confirmation: { kind: 'confirmed' } };

  test('waits for what the former owner logged', () => {
    fleet.at('a').do(put('us/k', '1'));
    fleet.delegate('us/', 'a', 'b');
    const [write, grant] = fleet.last('a', 2) as [LogEntry, LogEntry];
    for (const entry of [write, grant]) fleet.at('b').merge(entry, fleet.at('a'));
    fleet.at('c').merge(grant, fleet.at('a'));
    fleet.confirm('c', 'us/k');
    expect(fleet.effects).toEqual([]);
    fleet.at('c').merge(write, fleet.at('a'));
    fleet.deliver();
    expect(fleet.effects).toEqual([confirmed]);
    expect(fleet.at('c').text('us/k')).toBe('1');
  });

  test('waits for the latest grant when an owner got the zone back', () => {
    fleet.delegate('us/', 'a', 'b');
    fleet.converge();
    fleet.delegate('us/', 'b', 'a');
    fleet.at('a').pull(fleet.at('b'));
    fleet.at('a').do(put('us/k', '1'));
    fleet.delegate('us/', 'a', 'b');
    fleet.at('b').pull(fleet.at('a'));
    // c sees only what b logged last.
    for (const entry of fleet.last('b', 1)) fleet.at('c').merge(entry, fleet.at('b'));
    fleet.confirm('c', 'us/k');
    expect(fleet.effects).toEqual([]);
    fleet.converge();
    fleet.deliver();
    fleet.pass(20);
    expect(fleet.effects).toEqual([confirmed]);
  });

  test('asks the owner of a zone that it learns of while it waits', () => {
    fleet.delegate('us/', 'a', 'b');
    fleet.converge();
    fleet.delegate('us/x/', 'b', 'c');
    fleet.at('c').pull(fleet.at('b'));
    fleet.at('c').do(put('us/x/k', '1'));
    fleet.confirm('a', 'us/x/k');
    expect(fleet.effects).toEqual([]);
    fleet.at('a').pull(fleet.at('b'));
    fleet.deliver();
    expect(fleet.effects).toEqual([]);
    fleet.at('a').pull(fleet.at('c'));
    fleet.deliver();
    expect(fleet.effects).toEqual([confirmed]);
  });

  test('waits while the zone changes hands, for `ownerWaitMs` at most', () => {
    fleet.delegate('us/', 'a', 'b');
    fleet.at('c').pull(fleet.at('a'));
    fleet.confirm('c', 'us/k');
    for (let ms = 0; ms < 3000; ms += 50) fleet.pass(50);
    expect(fleet.effects).toEqual([]);
    expect(fleet.sent).toBeLessThan(100);
    fleet.at('b').pull(fleet.at('a'));
    fleet.pass(200);
    expect(fleet.effects).toEqual([confirmed]);

    fleet.delegate('us/', 'b', 'c');
    fleet.confirm('a', 'us/k');
    for (let ms = 0; ms < ownerWaitMs + 200; ms += 50) fleet.pass(50);
    expect(fleet.effects[1]).toMatchObject({
      confirmation: { zone: 'us/', owner: 'b', reason: 'the zone was given to another gateway' },
    });
  });
});

describe('a write for a zone that changes hands', () => {
  const done = { kind: 'answer', token: 1, outcome: { kind: 'kv', applied: true } };

  test('waits until the new owner has its grant', () => {
    fleet.delegate('us/', 'a', 'b');
    fleet.hand('c', put('us/k', '1'));
    for (let ms = 0; ms < 3000; ms += 50) fleet.pass(50);
    expect(fleet.effects).toEqual([]);
    expect(fleet.sent).toBeLessThan(200);
    fleet.at('b').pull(fleet.at('a'));
    fleet.pass(200);
    fleet.converge();
    fleet.deliver();
    expect(fleet.effects).toMatchObject([done]);
    expect(fleet.at('b').text('us/k')).toBe('1');
  });

  test('is carried out by the asked gateway when that is the new owner and gets its grant last', () => {
    fleet.delegate('us/', 'a', 'c');
    fleet.hand('c', put('us/k', '1'));
    fleet.pass(50);
    expect(fleet.effects).toEqual([]);
    fleet.at('c').pull(fleet.at('a'));
    fleet.pass(50);
    expect(fleet.effects).toMatchObject([done]);
    expect(fleet.at('c').text('us/k')).toBe('1');
  });

  test('is refused in the end when the new owner does not get its grant', () => {
    fleet.delegate('us/', 'a', 'b');
    fleet.hand('c', put('us/k', '1'));
    for (let ms = 0; ms <= ownerWaitMs + 200; ms += 50) fleet.pass(50);
    expect(fleet.effects).toMatchObject([{ kind: 'answer', outcome: { kind: 'not-owned' } }]);
    expect(fleet.at('a').text('us/k')).toBeUndefined();
  });
});
