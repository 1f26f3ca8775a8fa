import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import { kvRecord } from '../../../../migration/consul/rules/kv-record.ts';
import type { FakeReplicationReader } from '../../fake-consul/replication-reader.ts';
import { Disk, until, type ReplicationFixture } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(120_000);

const waitMs = 30_000;
const hourMs = 3_600_000;
/** The replication finds no change by itself. */
const limits = { leafNamesMax: 4, waitMs: hourMs, tickMs: hourMs, doubtMs: hourMs };
const digits = ['0', '1', '2', '3'];
/** 16 leaves of four keys. */
const tree = digits.flatMap((a) => digits.flatMap((b) => digits.map((c) => `app/${a}/${b}/${c}`)));
const values = Object.fromEntries(tree.map((key) => [key, 'first']));

let all: Mirrored;
let source: FakeReplicationReader;

function begin(): void {
  all = new Mirrored();
  ({ source } = all);
  source.takesWaits = false;
}

beforeEach(begin);
afterEach(() => all.stop());

async function prepared(disk = new Disk()): Promise<ReplicationFixture> {
  const fixture = await all.mirrored(values, { limits, disk });
  await fixture.replication.compareNow('kv', '', { waitMs });
  return fixture;
}

/** Compares as under a hold, and expects both sides to be equal at once. Answers the prefixes that were listed. */
async function compareStored(fixture: ReplicationFixture): Promise<readonly string[]> {
  const listed = new Set<string>();
  source.beforeList = (prefix) => listed.add(prefix);
  await fixture.replication.compareNow('kv', '', { waitMs, isPaused: true });
  const there = [...source.entries.values()].filter(({ key }) => !key.startsWith('_gw/'));
  expect(fixture.keys()).toEqual(
    Object.fromEntries(there.map(({ key, value }) => [key, Buffer.from(value).toString()])),
  );
  return [...listed].toSorted();
}

/** Writes a key at Consul, and deletes it. Answers how to store the write here, as a late relay does. */
function writtenAndDeleted(key: string): (fixture: ReplicationFixture) => void {
  source.set(key, 'deleted since');
  const records = [...source.entries.values()].filter((entry) => entry.key === key).map(kvRecord);
  source.delete(key);
  return (fixture) => {
    const { id = '', timeline = 0 } = fixture.phases.source ?? {};
    fixture.run({ kind: 'mirror-apply', source: id, timeline, records, cursors: {} });
    expect(fixture.keys()[key]).toBe('deleted since');
  };
}

describe('the comparison under a write pause', () => {
  test('lists only the leaves that changed since the comparison before it', async () => {
    const fixture = await prepared();
    expect(await compareStored(fixture)).toEqual([]);
    source.set('app/1/2/3', 'second');
    source.delete('app/3/0/0');
    expect(await compareStored(fixture)).toEqual(['app/1/2', 'app/3/0']);
  });

  test('finds new keys outside of all leaves', async () => {
    const fixture = await prepared();
    for (const key of ['a', 'app/', 'app/1/7/0', 'app/9', 'other']) source.set(key, 'new');
    expect(await compareStored(fixture)).not.toContain('app/1/2');
  });

  test('finds a leaf emptied by the delete of a tree above it, which leaves its index as it was', async () => {
    writtenAndDeleted('app/1/2/old');
    const fixture = await prepared();
    source.deleteTree('app/1/');
    expect(await compareStored(fixture)).toContain('app/1/2');
  });

  test.each(['app/1/2/late', 'app/7/late'])(
    'deletes %s again, which a late relay brought back',
    async (key) => {
      const relay = writtenAndDeleted(key);
      const fixture = await prepared();
      relay(fixture);
      expect(await compareStored(fixture)).not.toContain('app/3/0');
    },
  );

  test('deletes a key outside of all leaves that came while another gateway copied', async () => {
    const disk = new Disk();
    const first = await prepared(disk);
    await first.replication.stop();
    writtenAndDeleted('app/7/late')(first);
    expect(first.keys()).toHaveProperty(['app/7/late']);
    // The new copier may list the prefix by itself, before the comparison begins.
    const listed: string[] = [];
    source.beforeList = (prefix) => listed.push(prefix);
    const second = all.start({ limits, disk });
    await until(() => second.replication.progress('kv', '') !== undefined);
    const compared = await compareStored(second);
    expect([...listed, ...compared]).toContain('app/7');
    expect(second.keys()).toEqual(values);
  });

  test('lists all leaves after a snapshot was restored, which raises no index', async () => {
    const fixture = await prepared();
    const snapshot = source.snapshot();
    source.set('app/1/2/3', 'lost');
    await compareStored(fixture);
    await compareStored(fixture);
    source.restore(snapshot);
    expect(await compareStored(fixture)).toHaveLength(16);
  });

  test('finds a delete that Consul has forgotten', async () => {
    const fixture = await prepared();
    source.delete('app/1/2/0');
    source.reap();
    expect(await compareStored(fixture)).toEqual(['app/1/2']);
  });

  test('fails where the token may not say at Consul what was copied', async () => {
    source.mayWrite = false;
    await expect(compareStored(await prepared())).rejects.toThrow('may not write the keys below _gw/');
  });

  test.each([{ filtered: true }, { knownLeader: false }, { index: null }])(
    'fails on answers with %j',
    async (meta) => {
      const fixture = await prepared();
      source.meta = meta;
      source.set('app/1/2/3', 'second');
      await expect(fixture.replication.compareNow('kv', '', { waitMs: 200, isPaused: true })).rejects.toThrow(
        /without a leader|hides keys/,
      );
    },
  );

  test('leaves both sides equal after any writes, deletes and restores', async () => {
    const name = fc
      .array(fc.constantFrom('0/', '1/', '1', '7'), { minLength: 1, maxLength: 4 })
      .map((parts) => `app/${parts.join('')}`);
    const verb = fc.constantFrom('set', 'set', 'set', 'set', 'delete', 'delete-tree', 'save', 'restore');
    const rounds = fc.array(fc.array(fc.tuple(verb, name)), { minLength: 4, maxLength: 6 });
    const property = fc.property(rounds, async (steps) => {
      await all.stop();
      begin();
      const fixture = await prepared();
      let snapshot = source.snapshot();
      for (const changes of steps) {
        for (const [what, key] of changes) {
          if (what === 'set') source.set(key, `at ${source.index}`);
          else if (what === 'delete') source.delete(key);
          else if (what === 'delete-tree') source.deleteTree(key);
          else if (what === 'save') snapshot = source.snapshot();
          else source.restore(snapshot);
        }
        await compareStored(fixture);
      }
    });
    await expect(fc.assert(property, { seed: 1, numRuns: 15, endOnFailure: true })).resolves.toBeUndefined();
  });
});

describe('a rule above a tree that is too large for one answer', () => {
  test.each([[[]], [['a', 'api/x', 'b']]])('copies its own keys %j', async (own: string[]) => {
    source.entriesMax = 20;
    for (const key of [...tree, ...own]) source.set(key, 'first');
    const fixture = all.start({ limits });
    fixture.step('kv', '', 'mirror');
    fixture.step('kv', 'app/', 'mirror');
    await all.caughtUp(fixture);
    expect(fixture.replication.progress('kv', '')).toMatchObject({ items: own.length, problem: undefined });
  });

  test('stops listing the tree once that has a rule of its own', async () => {
    const fixture = await all.mirrored({ ...values, b: '' }, { limits: { ...limits, tickMs: 10 } });
    fixture.step('kv', 'app/', 'mirror');
    await until(() => fixture.replication.progress('kv', '')?.items === 1);
    expect(fixture.replication.status()).toMatchObject({
      rules: [{ prefix: '', leaves: 1 }, { prefix: 'app/' }],
    });
  });
});
