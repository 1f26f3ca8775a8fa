import { describe, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import { atOnce } from '../../src/kernel/steps.ts';
import { ArchiveDiff } from '../../src/state/restore/archive-diff.ts';
import { Kind } from '../../src/state/kinds.ts';
import { kvEntry } from '../../src/state/kv/kv.ts';
import type { Restored } from '../../src/state/restore/restore.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { NodeValue, ServiceValue } from '../../src/state/values.ts';
import { StateFixture } from '../support/state.ts';
import { must } from '../../src/kernel/assert.ts';
import type { OriginRow } from '../../src/state/store.ts';

const text = new TextEncoder();

function put(fixture: StateFixture, key: string, value: string): void {
  fixture.step({ kind: 'kv-put', key, flags: 7n, value: text.encode(value), mode: { kind: 'plain' } });
}

function remove(fixture: StateFixture, key: string): void {
  fixture.step({ kind: 'kv-delete', key });
}

function register(fixture: StateFixture, name: string, service?: string): void {
  const node: NodeValue = { id: '', node: name, address: '10.0.0.1', taggedAddresses: null, meta: null };
  const value: ServiceValue = {
    node: name,
    id: service ?? '',
    service: service ?? '',
    tags: [],
    address: '',
    taggedAddresses: null,
    port: 0,
    meta: null,
    weights: { passing: 1, warning: 1 },
    enableTagOverride: false,
    extra: '',
  };
  fixture.step({
    kind: 'catalog-register',
    node,
    skipNodeUpdate: false,
    ...(service === undefined ? {} : { service: value }),
    checks: [],
  });
}

function lock(fixture: StateFixture, id: string, node: string, key: string): void {
  fixture.step({
    kind: 'session-create',
    session: {
      id,
      name: '',
      node,
      lockDelayNs: 0,
      behavior: 'release',
      ttl: '',
      nodeChecks: [],
      serviceChecks: null,
    },
  });
  fixture.step({
    kind: 'kv-put',
    key,
    flags: 0n,
    value: text.encode('locked'),
    mode: { kind: 'acquire', session: id },
  });
}

function restore(
  fixture: StateFixture,
  archive: StateFixture,
  archiveNode = 'gateway',
  diff?: ArchiveDiff,
): Restored {
  const { outcome } = fixture.step({
    kind: 'restore',
    archive: archive.store,
    ...(diff === undefined ? {} : { diff }),
    ownNode: 'gateway',
    archiveNode,
  });
  if (outcome.kind !== 'restored') throw new Error(`unexpected ${outcome.kind}`);
  return outcome;
}

function keys(fixture: StateFixture): Record<string, string> {
  const entries = [...fixture.store.range(Kind.kv, '', undefined)].flatMap((row) => {
    const entry = kvEntry(row);
    return entry === undefined
      ? []
      : [[entry.key, `${new TextDecoder().decode(entry.value)} ${entry.session}`] as const];
  });
  return Object.fromEntries(entries);
}

const nodes = (fixture: StateFixture): readonly string[] =>
  [...fixture.store.range(Kind.node, '', undefined)].flatMap((row) => (row.value === null ? [] : [row.key]));

describe('restoring an archive', () => {
  test('what was compared before and what was written meanwhile come to the same as comparing it all at once', async () => {
    const writes = fc.array(
      fc.tuple(fc.constantFrom('a', 'b', 'b/c', 'd', 'é', '😀'), fc.option(fc.constantFrom('1', '2'))),
      { maxLength: 8 },
    );
    const write = (fixture: StateFixture, list: readonly (readonly [string, string | null])[]): void => {
      for (const [key, value] of list) {
        if (value === null) remove(fixture, key);
        else put(fixture, key, value);
      }
    };
    await fc.assert(
      fc.property(writes, writes, writes, writes, (archived, held, early, late) => {
        const [archive, fixture, other] = [new StateFixture(), new StateFixture(), new StateFixture()];
        write(archive, archived);
        for (const each of [fixture, other]) write(each, held);
        const diff = new ArchiveDiff(archive.store, fixture.store);
        for (const each of [fixture, other]) write(each, early);
        atOnce(diff.compare());
        for (const each of [fixture, other]) write(each, late);
        expect(restore(fixture, archive, 'gateway', diff)).toEqual(restore(other, archive));
        diff.close();
        expect(keys(fixture)).toEqual(keys(archive));
      }),
    );
  });

  test('restored keys get their CreateIndex back, so a queue keeps its order', () => {
    const [archive, fixture] = [new StateFixture(), new StateFixture()];
    const queue = ['queue/c', 'queue/a', 'queue/b'];
    const created = ({ store }: StateFixture) =>
      queue.map((key) => kvEntry(must(store.get(Kind.kv, key)))?.createIndex);
    for (const key of queue) put(archive, key, 'job');
    fixture.nowUs = archive.nowUs;
    put(fixture, 'queue/c', 'a later job of the same name');
    restore(fixture, archive);
    expect(created(fixture)).toEqual(created(archive));
  });

  test('a key from a clock that was ahead is not ordered after keys that are created after the restore', () => {
    const [archive, fixture] = [new StateFixture(), new StateFixture()];
    const created = (key: string) => must(kvEntry(must(fixture.store.get(Kind.kv, key)))).createIndex;
    archive.nowUs += 60_000_000;
    put(archive, 'queue/old', 'job');
    restore(fixture, archive);
    put(fixture, 'queue/new', 'job');
    expect(created('queue/old')).toBeLessThan(created('queue/new'));
  });

  test('a damaged archive leaves no recording of written keys behind', () => {
    const [archive, fixture] = [new StateFixture(), new StateFixture()];
    jest.spyOn(archive.store, 'snapshot').mockImplementation(() => {
      throw new Error('damaged');
    });
    const recordKeys = jest.spyOn(fixture.store, 'recordKeys');
    expect(() => new ArchiveDiff(archive.store, fixture.store)).toThrow('damaged');
    expect(recordKeys).not.toHaveBeenCalled();
  });

  test('the keys become those of the archive; equal ones keep their index, others get a higher one', async () => {
    const writes = fc.array(
      fc.tuple(fc.constantFrom('a', 'b', 'b/c', 'd', 'é', '😀'), fc.option(fc.constantFrom('1', '2'))),
      { maxLength: 15 },
    );
    await fc.assert(
      fc.property(writes, writes, (archived, present) => {
        const [archive, fixture] = [archived, present].map((list) => {
          const made = new StateFixture();
          for (const [key, value] of list) {
            if (value === null) remove(made, key);
            else put(made, key, value);
          }
          return made;
        }) as [StateFixture, StateFixture];
        const before = new Map([...fixture.store.range(Kind.kv, '', undefined)].map((row) => [row.key, row]));
        const tableIndex = fixture.store.tableIndex(Kind.kv);
        const shown = keys(fixture);
        restore(fixture, archive);
        expect(keys(fixture)).toEqual(keys(archive));
        for (const row of fixture.store.range(Kind.kv, '', undefined)) {
          const held = before.get(row.key);
          const same = shown[row.key] === keys(archive)[row.key];
          const rose = row.modifyIndex > Math.max(tableIndex, held?.modifyIndex ?? 0);
          expect(same ? row.modifyIndex === held?.modifyIndex : rose).toBe(true);
        }
        const again = restore(fixture, archive);
        expect(again).toMatchObject({ written: 0, deleted: 0 });
      }),
    );
  });

  test("the gateway's own node is kept, and that of the gateway that made the archive is not restored", () => {
    const archive = new StateFixture();
    for (const name of ['gateway', 'old-gateway', 'web-1']) register(archive, name, 'archived');
    const fixture = new StateFixture();
    register(fixture, 'gateway', 'present');
    register(fixture, 'web-2', 'present');
    restore(fixture, archive, 'old-gateway');
    expect(nodes(fixture)).toEqual(['gateway', 'web-1']);
    const services = [...fixture.store.range(Kind.service, '', undefined)];
    const live = services.flatMap((row) => (row.value === null ? [] : [row.key]));
    expect(live).toEqual(['gateway\u0001present', 'web-1\u0001archived']);
  });

  test('locks are restored with their sessions, and released when their session cannot be restored', () => {
    const archive = new StateFixture();
    register(archive, 'old-gateway');
    register(archive, 'web-1');
    const [gone, kept] = ['1', '2'].map((digit) => `${digit.repeat(8)}-1111-1111-1111-111111111111`) as [
      string,
      string,
    ];
    lock(archive, gone, 'old-gateway', 'a');
    lock(archive, kept, 'web-1', 'b');
    const fixture = new StateFixture();
    register(fixture, 'gateway');
    restore(fixture, archive, 'old-gateway');
    expect(keys(fixture)).toEqual({ a: 'locked ', b: `locked ${kept}` });
    expect(getSession(fixture.store, gone)).toBeUndefined();
    expect(getSession(fixture.store, kept)).toBeDefined();
  });

  test('a key that a surviving session has locked is left alone and named, and a newer session ends', () => {
    const [archive, fixture] = [new StateFixture(), new StateFixture()];
    const [old, newer] = ['11111111-1111-1111-1111-111111111111', '22222222-1111-1111-1111-111111111111'];
    for (const each of [archive, fixture]) {
      register(each, 'web-1');
      lock(each, old, 'web-1', 'same');
    }
    put(archive, 'changed', 'free');
    for (const key of ['changed', 'new']) lock(fixture, old, 'web-1', key);
    lock(fixture, newer, 'web-1', 'ended');
    expect(restore(fixture, archive).spared).toEqual(['changed', 'new']);
    expect(keys(fixture)).toEqual({ same: `locked ${old}`, changed: `locked ${old}`, new: `locked ${old}` });
    expect(getSession(fixture.store, newer)).toBeUndefined();
  });

  test("an ended session is brought back by its former owner alone, or else by the root zone's", () => {
    const [archive, id] = [new StateFixture(), '11111111-1111-1111-1111-111111111111'];
    register(archive, 'web-1');
    lock(archive, id, 'web-1', 'k');
    const origin = { ref: must(getSession(archive.store, id)).origin, nodeId: 'former' } as OriginRow;
    jest.spyOn(archive.store, 'origins').mockReturnValue([origin]);
    const restorers = (...owners: readonly string[]): readonly string[] =>
      owners.filter((ownerId) => {
        const fixture = new StateFixture();
        register(fixture, 'web-1');
        const part = { stage: 'sessions', ownerId, owners, zones: [''] } as const;
        fixture.step({ kind: 'restore', archive: archive.store, ownNode: 'a', archiveNode: 'a', part });
        return getSession(fixture.store, id) !== undefined;
      });
    expect([restorers('root', 'former', 'other'), restorers('root', 'other')]).toEqual([
      ['former'],
      ['root'],
    ]);
  });

  test('zones are kept, so the gateway can still write its keys', () => {
    const archive = new StateFixture();
    const fixture = new StateFixture();
    put(archive, 'a', '1');
    restore(fixture, archive);
    put(fixture, 'b', '2');
    expect(keys(fixture)).toEqual({ a: '1 ', b: '2 ' });
  });

  test('records copied from a source keep their version, so that copying can continue', () => {
    const archive = new StateFixture();
    const value = (word: string): Uint8Array => text.encode(word);
    archive.step({
      kind: 'mirror-apply',
      source: 's',
      timeline: 3,
      records: [{ kind: Kind.kv, key: 'a', stamp: 41, born: 40, value: value('raw'), ix: null }],
      cursors: { root: '41' },
    });
    const fixture = new StateFixture();
    restore(fixture, archive);
    expect(fixture.store.get(Kind.kv, 'a')).toMatchObject({ term: 0, timeline: 3, stamp: 41 });
    const { outcome } = fixture.step({
      kind: 'mirror-apply',
      source: 's',
      timeline: 3,
      records: [{ kind: Kind.kv, key: 'a', stamp: 42, born: 40, value: value('next'), ix: null }],
      cursors: {},
    });
    expect(outcome).toMatchObject({ applied: 1, conflicts: [] });
  });

  test('only watchers of changed keys are woken', () => {
    const archive = new StateFixture();
    put(archive, 'same', '1');
    put(archive, 'new', '1');
    const fixture = new StateFixture();
    put(fixture, 'same', '1');
    put(fixture, 'gone', '1');
    const { touched } = fixture.step({
      kind: 'restore',
      archive: archive.store,
      ownNode: 'gateway',
      archiveNode: 'gateway',
    });
    expect([...touched].filter((topic) => topic.startsWith('k/')).toSorted()).toEqual(['k/gone', 'k/new']);
  });
});
