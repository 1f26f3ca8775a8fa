import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { MemoryStore } from '../support/memory-store.ts';
import { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import { must } from '../../src/kernel/assert.ts';
import { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { Message } from '../../src/node/message.ts';
import { protocolMax, protocolMin } from '../../src/node/protocol.ts';
import { DriveLoop } from '../../src/runtime/drive-loop.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { KeyRecorder, ReadView, Store } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import { lanProfile } from '../../src/swim/profile.ts';
import { Gateway, originOf } from '../node/fleet.ts';
import { put } from '../node/machine.ts';

const keys = 3000;
const deleteTree = { kind: 'kv-delete-tree', prefix: 'tree/' } as const;
const op = { kind: 'kv', value: new Uint8Array(), flags: 0n, index: 0n, session: '' } as const;
const txn = { kind: 'txn', ops: [{ ...op, verb: 'delete-tree', key: 'tree/' }] } as const;
const restore: Command = { kind: 'restore', archive: new MemoryStore(), ownNode: 'a', archiveNode: 'a' };

/** A gateway with a large tree. Each look at its clock takes a millisecond. */
class Driven {
  readonly gateway: Gateway;
  readonly loop: DriveLoop;
  readonly sent: Message['body'][] = [];

  constructor(store: Store) {
    const gateway = (this.gateway = new Gateway('a', store).found());
    const { replica, nodeId, now } = gateway;
    gateway.transact(() => {
      for (let key = 0; key < keys; key++) replica.step(put(`tree/${key}`, 'x'), now);
    });
    replica.takeTouched();
    const endpoint = { address: '127.0.0.1', port: 1 };
    const machine = new GatewayMachine({
      self: {
        name: 'a',
        id: nodeId,
        endpoint,
        datacenter: 'dc1',
        region: 'dc1',
        tags: {},
        protocolMin,
        protocolMax,
      },
      replica,
      now,
      cluster: replica.cluster,
      incarnation: 0,
      known: [],
      profile: lanProfile,
      ownerWaitMs: 7000,
      random: () => 0,
      ttlMsOf: () => 0,
      newOrigin: () => originOf('a', 1),
      persist: () => undefined,
      postponesLarge: true,
    });
    this.loop = new DriveLoop({
      machine,
      store,
      now: () => {
        gateway.nowUs += 1000;
        return gateway.now;
      },
      onEffect: (effect) => {
        if (effect.kind === 'send') this.sent.push(effect.message.body);
      },
      onFatal: (error) => {
        throw error;
      },
    });
  }

  receive(message: Message): void {
    const { cluster } = this.gateway.replica;
    this.loop.input({
      kind: 'received',
      pool: 'lan',
      from: { address: '127.0.0.1', port: 2 },
      cluster,
      messages: [message],
    });
  }
}

let dir: string;
let store: SqliteStore;
let driven: Driven;
let written: KeyRecorder;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-large-'));
  store = new SqliteStore({ file: join(dir, 'db') });
  driven = new Driven(store);
  written = store.recordKeys(Kind.kv);
});
afterEach(() => {
  driven.loop.stop();
  store.close();
  rmSync(dir, { recursive: true });
});

function count(view: ReadView = store): number {
  return [...view.range(Kind.kv, 'tree/', 'tree0')].filter(({ value }) => value !== null).length;
}

async function someSlices(): Promise<void> {
  while (written.keys.size < 500) await turn();
}

test.each([deleteTree, restore, txn])(
  'during a large $kind readers see the old tree, writes wait, and listeners hear of the tree at once and of its keys in parts',
  async (command) => {
    const { loop } = driven;
    const events: string[] = [];
    const parts: string[][] = [];
    loop.onCommit((touched, isLate) => {
      parts.push([...touched]);
      if (isLate !== true) events.push(touched.has(topic.keysBelow('tree/')) ? 'the tree' : 'a key');
    });
    loop.propose(command, () => events.push(`done, ${count()} left`));
    await someSlices();
    expect([count(), events]).toEqual([keys, []]);
    await new Promise((resolve) => loop.propose(put('tree/999', 'later'), resolve));
    expect(events).toEqual(['the tree', 'done, 0 left', 'a key']);
    expect(new Set(parts.flat()).size).toBe(keys + 1);
    expect(Math.max(...parts.map(({ length }) => length))).toBeLessThan(keys / 2);
    expect(count()).toBe(1);
  },
);

test('a transaction that fails after it has deleted a large tree changes nothing and wakes nobody', async () => {
  const { loop, gateway } = driven;
  const { headSeq } = gateway.replica;
  const heard: unknown[] = [];
  loop.onCommit((touched) => heard.push(touched));
  const ops = [...txn.ops, { ...op, verb: 'get', key: 'tree/1' }] as const;
  const outcome = await new Promise((resolve) => loop.propose({ kind: 'txn', ops }, resolve));
  expect(outcome).toMatchObject({ errors: [{ opIndex: 1 }] });
  expect([count(), gateway.replica.headSeq, heard]).toEqual([keys, headSeq, []]);
});

test('probes are answered meanwhile', async () => {
  driven.loop.propose(deleteTree, () => undefined);
  await someSlices();
  const ping = {
    seq: 7,
    sender: 'b',
    target: driven.gateway.nodeId,
    stream: false,
    coordinate: null,
    updates: [],
  };
  driven.receive({ family: 'swim', body: { kind: 'ping', ...ping } });
  expect(driven.sent).toMatchObject([{ kind: 'ack', seq: 7 }]);
  expect(count()).toBe(keys);
});

test('a forwarded deletion is answered when all of it is logged, also where the gateway stops', async () => {
  const { origin, headSeq } = driven.gateway.replica;
  const after = { origin, seq: 0 };
  driven.receive({
    family: 'rpc',
    body: { kind: 'forward', id: 1, from: 'b', after, waitMs: 7000, command: deleteTree },
  });
  await someSlices();
  expect([count(), driven.sent]).toEqual([keys, []]);
  driven.loop.stop();
  const position = { seq: headSeq + Math.ceil(keys / 128) };
  expect(driven.sent).toMatchObject([{ kind: 'forward-reply', outcome: { applied: true }, position }]);
});

test('a deletion that has waited for a handoff runs in slices, and in one such transaction only', async () => {
  const { loop, gateway: a } = driven;
  const b = new Gateway('b');
  a.do({ kind: 'zone-delegate', prefix: 'tree/', toNodeId: b.nodeId });
  while (b.pull(a));
  b.do(put('tree/0', 'y'));
  b.do({ kind: 'zone-delegate', prefix: 'tree/', toNodeId: a.nodeId });
  const [grant, write] = b.entriesFor(a);
  a.merge(must(grant), b);
  const beginSliced = jest.spyOn(store, 'beginSliced');
  const deleted = new Promise((resolve) => loop.propose(deleteTree, resolve));
  await new Promise((resolve) => loop.propose(put('other', '1'), resolve));
  expect(beginSliced).not.toHaveBeenCalled();
  a.merge(must(write), b);
  loop.propose(put('other', '2'), () => undefined);
  await someSlices();
  expect(count()).toBe(keys);
  expect(await deleted).toMatchObject({ applied: true });
  expect([count(), beginSliced.mock.calls.length]).toEqual([0, 1]);
}, 30_000);

test('the files that a crash in the middle leaves have the whole tree', async () => {
  driven.loop.propose(deleteTree, () => undefined);
  await someSlices();
  for (const end of ['', '-wal']) cpSync(join(dir, `db${end}`), join(dir, `crashed${end}`));
  const restarted = new SqliteStore({ file: join(dir, 'crashed') });
  expect(count(restarted)).toBe(keys);
  restarted.close();
});

test('a gateway with its state in memory deletes the tree at once', async () => {
  const inMemory = new SqliteStore({ file: ':memory:' });
  const { loop } = new Driven(inMemory);
  await new Promise((resolve) => loop.propose(deleteTree, resolve));
  expect(count(inMemory)).toBe(0);
  loop.stop();
  inMemory.close();
});

test('a tree of few large values is deleted in slices, and stays one log entry', async () => {
  const { gateway, loop } = driven;
  const { replica } = gateway;
  gateway.transact(() => {
    for (let key = 0; key < 40; key++) replica.step(put(`large/${key}`, 'x'.repeat(400_000)), gateway.now);
  });
  const [head, slices] = [replica.headSeq, jest.spyOn(replica, 'stepWithPauses')];
  await new Promise((resolve) => loop.propose({ ...deleteTree, prefix: 'large/' }, resolve));
  expect([slices.mock.calls.length, replica.headSeq - head]).toEqual([1, 1]);
  expect([...store.range(Kind.kv, 'large/', 'large0')].map(({ value }) => value)).toEqual(
    Array(40).fill(null),
  );
});

test('a restore of large values makes log entries of about a megabyte, without gaps and each with its size', async () => {
  const archived = new Gateway('b', new MemoryStore()).found();
  archived.transact(() => {
    for (let key = 10; key < 30; key++)
      archived.replica.step(put(`large/${key}`, 'x'.repeat(400_000)), archived.now);
  });
  const { replica } = driven.gateway;
  const head = replica.headSeq;
  await new Promise((resolve) =>
    driven.loop.propose({ ...restore, archive: archived.replica.view }, resolve),
  );
  const rows = [Kind.kv, Kind.entryMark].flatMap((kind) => [...store.range(kind, '', undefined)]);
  const entries = [...new Set(rows.map(({ seq }) => seq))]
    .toSorted((a, b) => a - b)
    .map((seq) => [seq, rows.filter((row) => row.seq === seq)] as const);
  expect(entries.map(([seq]) => seq - head)).toEqual(entries.map((_, at) => at + 1));
  expect(entries.at(-1)?.[0]).toBe(replica.headSeq);
  expect(Math.max(...entries.map(([, entry]) => entry.filter(({ value }) => value !== null).length))).toBe(3);
  for (const [, entry] of entries)
    expect(entry.map(({ beside }) => beside + 1)).toEqual(entry.map(() => entry.length));
});
