import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import { Replica } from '../../src/node/replica/replica.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Store } from '../../src/state/store.ts';
import { instantAt } from '../support/instant-at.ts';
import { raiseIndexFloor } from '../../src/state/catalog/catalog.ts';

const origin = 'ab'.repeat(16) as OriginId;

class Machine {
  readonly store: Store;
  replica: Replica;

  constructor(store: Store) {
    this.store = store;
    this.replica = new Replica({ store, origin, nodeId: 'me' });
    store.transact(() => this.replica.found(instantAt(1000)));
  }

  step(command: Command, nowUs: number): CommandOutcome {
    return this.store.transact(() => this.replica.step(command, instantAt(nowUs)).outcome);
  }

  put(key: string, nowUs: number): void {
    this.step({ kind: 'kv-put', key, flags: 0n, value: new Uint8Array([1]), mode: { kind: 'plain' } }, nowUs);
  }

  delete(key: string, nowUs: number): void {
    this.step({ kind: 'kv-delete', key }, nowUs);
  }
}

let directory = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'grapevine-collect-'));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

const stores: readonly (readonly [string, () => Store])[] = [
  ['memory', () => new MemoryStore()],
  ['SQLite', () => new SqliteStore({ file: join(directory, 'state.db') })],
];

describe.each(stores)('collecting tombstones in %s', (_name, open) => {
  test('removes old index floors', () => {
    const machine = new Machine(open());
    const { store, replica } = machine;
    store.transact(() => {
      replica.writeLocally(instantAt(2000), (scope) => raiseIndexFloor(scope, 'old'));
      replica.writeLocally(instantAt(5000), (scope) => raiseIndexFloor(scope, 'young'));
    });
    machine.step({ kind: 'collect-tombstones', belowIndex: 4000, limit: 10 }, 6000);
    expect([...store.range(Kind.indexFloor, '', undefined)].map(({ key }) => key)).toEqual(['young']);
    store.close();
  });

  test('old tombstones are removed, young ones and live keys stay', () => {
    const machine = new Machine(open());
    for (const key of ['old', 'young', 'live']) machine.put(key, 2000);
    machine.delete('old', 3000);
    machine.delete('young', 5000);
    const outcome = machine.step({ kind: 'collect-tombstones', belowIndex: 4000, limit: 10 }, 6000);
    expect(outcome).toEqual({ kind: 'collected', count: 1 });
    const keys = [...machine.store.range(Kind.kv, '', undefined)].map((row) => [row.key, row.value !== null]);
    expect(keys).toEqual([
      ['live', true],
      ['young', false],
    ]);
  });

  test('the oldest tombstones are removed first, up to the limit', () => {
    const machine = new Machine(open());
    for (const key of ['a', 'b', 'c']) machine.put(key, 2000);
    machine.delete('c', 3000);
    machine.delete('a', 3001);
    machine.delete('b', 3002);
    machine.step({ kind: 'collect-tombstones', belowIndex: 9000, limit: 2 }, 9000);
    expect([...machine.store.range(Kind.kv, '', undefined)].map((row) => row.key)).toEqual(['b']);
  });

  test("removing the newest row lowers neither the table's index nor the head of the log", () => {
    const machine = new Machine(open());
    machine.put('only', 2000);
    machine.delete('only', 3000);
    const before = [machine.store.tableIndex(Kind.kv), machine.store.headSeq(1)];
    machine.step({ kind: 'collect-tombstones', belowIndex: 9000, limit: 10 }, 9000);
    expect(machine.store.get(Kind.kv, 'only')).toBeUndefined();
    expect([machine.store.tableIndex(Kind.kv), machine.store.headSeq(1)]).toEqual(before);
    expect(machine.replica.headSeq).toBe(before[1]);
  });

  test('ended lock-delays are removed, running ones stay', () => {
    const machine = new Machine(open());
    machine.step(
      {
        kind: 'catalog-register',
        node: { id: '', node: 'n', address: '10.0.0.1', taggedAddresses: null, meta: null },
        skipNodeUpdate: false,
        checks: [],
      },
      2000,
    );
    const session = (id: string, lockDelayNs: number): Command => ({
      kind: 'session-create',
      session: {
        id,
        name: '',
        node: 'n',
        lockDelayNs,
        behavior: 'release',
        ttl: '',
        nodeChecks: [],
        serviceChecks: [],
      },
    });
    const ids = ['11111111-1111-1111-1111-111111111111', '22222222-2222-2222-2222-222222222222'] as const;
    machine.step(session(ids[0], 1e9), 2000);
    machine.step(session(ids[1], 30e9), 2000);
    for (const id of ids) {
      const mode = { kind: 'acquire', session: id } as const;
      machine.step({ kind: 'kv-put', key: id, flags: 0n, value: new Uint8Array(), mode }, 3000);
      machine.step({ kind: 'session-destroy', id }, 3000);
    }
    machine.step({ kind: 'collect-tombstones', belowIndex: 0, limit: 10 }, 5_000_000);
    expect([...machine.store.range(Kind.lockDelay, '', undefined)].map((row) => row.key)).toEqual([ids[1]]);
  });
});

test('after a restart the head of the log is known, though the row that carried it was removed', () => {
  const file = join(directory, 'state.db');
  const machine = new Machine(new SqliteStore({ file }));
  machine.put('only', 2000);
  machine.delete('only', 3000);
  machine.step({ kind: 'collect-tombstones', belowIndex: 9000, limit: 10 }, 9000);
  const head = machine.replica.headSeq;
  machine.store.close();
  const reopened = new SqliteStore({ file });
  expect(new Replica({ store: reopened, origin, nodeId: 'me' }).headSeq).toBe(head);
  reopened.close();
});
