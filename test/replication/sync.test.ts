import { describe, expect, jest, test } from '@jest/globals';
import type { ReplicatedLog } from '../../src/replication/log.ts';
import { zoneKind } from './fake-log.ts';
import { World, type Machine } from './world.ts';

const value = (i: number, bytes = 60): Uint8Array => new Uint8Array(bytes).fill(i & 255);

describe('superseded entries of a log', () => {
  test('close the gaps of a gateway that never saw them, without their records', () => {
    const world = new World({ seed: 1, regions: [2], encode: true });
    world.run(1000);
    const [writer, reader] = [world.at(0), world.at(1)];
    world.crash(reader);
    for (let i = 0; i < 5000; i++) world.write(writer, 'same', value(i));
    world.run(5000);
    const before = reader.receivedBytes;
    world.restart(reader);
    expect(world.runUntil(() => world.alike(), 5000)).toBeDefined();
    expect(reader.replication.seenUpTo(writer.log.origin, 5000)).toBe(true);
    expect(reader.receivedBytes - before).toBeLessThan(20_000);
  });
});

test('no page of a sync has more than 256 records, however small they are', () => {
  const world = new World({ seed: 1, regions: [1, 1], encode: true });
  world.run(1000);
  const [writer, reader] = [world.at(0), world.at(1)];
  world.crash(reader);
  for (let i = 0; i < 3000; i++) world.write(writer, `${i}`, value(i, 1));
  world.run(5000);
  const pages: number[] = [];
  world.onReceived = (_, message) => {
    if (message.kind === 'sync-page') pages.push(message.groups.flatMap(({ dots }) => dots).length);
  };
  world.restart(reader);
  expect(world.runUntil(() => world.alike(), 5000)).toBeDefined();
  expect(Math.max(...pages)).toBe(256);
});

describe('an entry that a sync brings before the broadcast does', () => {
  test('is forwarded to the children in the tree, which would otherwise wait for the next write', () => {
    const world = new World({ seed: 5, regions: [30] });
    world.run(1000);
    const writer = world.at(0);
    const { origin } = writer.log;
    const forwarders = new Set<Machine>();
    world.onSent = (from, _to, _bytes, message) => {
      if (message.kind === 'dots' && message.origin === origin && from !== writer) forwarders.add(from);
    };
    world.write(writer, 'first', value(1));
    world.run(100);
    const [inner] = [...forwarders] as [Machine, ...Machine[]];
    forwarders.clear();
    world.crash(inner);
    world.loss = 1;
    world.write(writer, 'second', value(2));
    world.loss = 0;
    world.restart(inner);
    let pages = 0;
    world.onReceived = (machine, { kind }) => {
      if (machine === inner && kind === 'sync-page') pages += 1;
    };
    world.step(inner, (now) => {
      const { by, digest } = { by: writer.id, digest: 1 };
      inner.replication.receive(writer.endpoint, { kind: 'sync-hint', by, digest, root: by }, now);
    });
    world.run(15);
    expect(pages).toBe(1);
    expect(inner.log.get('second')).toBeDefined();
    expect([...forwarders]).toContain(inner);
  });
});

describe('a newcomer', () => {
  test('takes over whole state when there is much of it, and then what was written meanwhile', () => {
    const world = new World({ seed: 2, regions: [2, 2], encode: true });
    world.run(1000);
    for (let i = 0; i < 6000; i++) world.write(world.at(i % 4), `key-${i}`, value(i));
    world.run(3000);
    const newcomer = world.join(1);
    const join = jest.spyOn(newcomer.log, 'join');
    for (let i = 0; i < 50; i++) {
      world.write(world.at(i % 4), `late-${i}`, value(i));
      world.run(20);
    }
    expect(world.runUntil(() => world.alike(), 10_000)).toBeDefined();
    expect(newcomer.replication.status(world.now(newcomer)).stats.transfers).toBe(1);
    expect(Math.max(...join.mock.calls.map(([{ rows }]) => rows.length))).toBe(128);
  });

  test.each([
    ['all pages arrive', 0, 25, 0],
    ['some are lost', 150, 45, 18 * 128],
  ])(
    'gets 20,000 rows in small pages that fill a long link, where %s',
    (_, cutMs, roundTripsMax, twiceMax) => {
      const world = new World({ seed: 2, regions: [1], wanMs: () => 100, encode: true });
      for (let i = 0; i < 20_000; i++) world.write(world.at(0), `key-${i}`, value(i));
      const newcomer = world.join(1);
      const pages: number[] = [];
      world.onReceived = (__, message) => {
        if (message.kind !== 'state-page' || pages.push(message.rows.length) !== 30 || cutMs === 0) return;
        world.partition(() => true);
        world.later(cutMs, () => world.heal());
      };
      expect(world.runUntil(() => world.alike(), 200 * roundTripsMax)).toBeDefined();
      expect(Math.max(...pages)).toBe(512);
      expect(pages.reduce((sum, rows) => sum + rows)).toBeLessThanOrEqual(20_000 + twiceMax);
      expect(newcomer.replication.status(world.now(newcomer)).stats.transfers).toBe(1);
    },
  );

  test('fetches transactions in small pages, and the grant that they wait for first', () => {
    const world = new World({ seed: 2, regions: [1] });
    const writer = world.at(0);
    world.step(writer, (now) => {
      writer.log.write([{ kind: zoneKind, key: 'zone', value: Uint8Array.of(2) }], now, 2);
      writer.log.knownTerm = 2;
      for (let txn = 0; txn < 300; txn++) {
        writer.log.write(
          Array.from({ length: 64 }, (_, i) => ({ key: `${txn}/${i}`, value: value(i) })),
          now,
        );
      }
      writer.replication.committed({ from: 1, to: 301 }, now);
    });
    const newcomer = world.join(0);
    const pages: number[] = [];
    world.onReceived = (_, message) => {
      if (message.kind === 'sync-page') pages.push(message.groups.flatMap(({ dots }) => dots).length);
      if (newcomer.log.knownTerm === 2) newcomer.replication.zonesChanged(world.now(newcomer));
    };
    world.run(5000);
    expect(world.alike()).toBe(true);
    const [first = 0, ...later] = pages;
    expect(Math.max(...later)).toBeLessThanOrEqual(6);
    expect(newcomer.replication.status(world.now(newcomer)).stats.deferred).toBeLessThan(first + 6);
  });

  test('merges what waited for a grant 128 records at a time, and asks for none of it again', () => {
    const world = new World({ seed: 2, regions: [2] });
    world.run(1000);
    const [writer, reader] = [world.at(0), world.at(1)];
    writer.log.knownTerm = 2;
    for (let i = 0; i < 2000; i++) world.write(writer, `key-${i}`, value(i));
    world.run(3000);
    const status = () => reader.replication.status(world.now(reader));
    const { wantsSent } = status().stats;
    expect(status().deferredEntries).toBe(2000);
    const merge = jest.spyOn(reader.log as ReplicatedLog, 'merge');
    reader.log.knownTerm = 2;
    world.step(reader, (now) => reader.replication.zonesChanged(now));
    world.run(50);
    expect(world.alike()).toBe(true);
    const times = merge.mock.calls.map(([, now]) => now.monoMs);
    const steps = [...new Set(times)].map((time) => times.filter((each) => each === time).length);
    expect(steps).toEqual([...Array.from({ length: 15 }, () => 128), 80]);
    expect(status()).toMatchObject({ deferredEntries: 0, stats: { wantsSent } });
  });

  test('fetches log entries when there are few', () => {
    const world = new World({ seed: 3, regions: [2, 2] });
    world.run(1000);
    for (let i = 0; i < 100; i++) world.write(world.at(i % 4), `key-${i}`, value(i));
    world.run(1000);
    const newcomer = world.join(1);
    expect(world.runUntil(() => world.alike(), 5000)).toBeDefined();
    expect(newcomer.replication.status(world.now(newcomer)).stats.transfers).toBe(0);
  });

  test('fetches large entries page by page in one sync', () => {
    const world = new World({ seed: 4, regions: [2, 1] });
    world.run(1000);
    for (let i = 0; i < 200; i++) world.write(world.at(0), `key-${i}`, value(i, 50_000));
    world.run(10_000);
    const newcomer = world.join(1);
    expect(world.runUntil(() => world.alike(), 20_000)).toBeDefined();
    expect(newcomer.replication.status(world.now(newcomer)).stats.syncs).toBeLessThan(5);
  });
});

describe('a gateway that was away while tombstones were collected', () => {
  function deletedWhileAway(world: World, away: Machine, deleted = 10): void {
    world.run(3000);
    const writer = world.at(0);
    for (let i = 0; i < deleted + 10; i++) world.write(writer, `key-${i}`, value(i));
    world.run(3000);
    world.crash(away);
    world.run(4000);
    world.machines.splice(world.machines.indexOf(away), 1);
    world.announce();
    for (let i = 0; i < deleted; i++) world.write(writer, `key-${i}`, null);
    world.run(3000);
    for (const machine of world.machines) machine.log.collect(world.now(machine).wallUs);
    world.machines.push(away);
  }

  test('takes over whole state, and nothing deleted comes back', () => {
    const world = new World({ seed: 4, regions: [2, 2], encode: true });
    const away = world.at(3);
    deletedWhileAway(world, away);
    expect(away.log.state().size).toBe(20);
    world.restart(away);
    expect(world.runUntil(() => world.alike(), 10_000)).toBeDefined();
    expect(away.log.state().size).toBe(10);
    expect(away.replication.status(world.now(away)).stats.transfers).toBe(1);
  });

  test('drops a deleted tree 256 keys at a time', () => {
    const world = new World({ seed: 4, regions: [2] });
    const away = world.at(1);
    deletedWhileAway(world, away, 3000);
    const join = jest.spyOn(away.log, 'join');
    world.restart(away);
    expect(world.runUntil(() => world.alike(), 10_000)).toBeDefined();
    expect(away.log.state().size).toBe(10);
    expect(Math.max(...join.mock.results.map((result) => Number(result.value)))).toBe(256);
  });

  test('fetches log entries only, if it had seen everything up to the collected tombstones', () => {
    const world = new World({ seed: 5, regions: [2, 2] });
    world.run(30_000);
    const away = world.at(3);
    world.write(world.at(0), 'early', null);
    world.run(20_000);
    for (const machine of world.machines) machine.log.collect(world.now(machine).wallUs);
    world.crash(away);
    world.write(world.at(0), 'late', value(2));
    world.run(5000);
    world.restart(away);
    expect(world.runUntil(() => world.alike(), 5000)).toBeDefined();
    expect(away.replication.status(world.now(away)).stats.transfers).toBe(0);
  });
});

describe('entries with a term that is not known yet', () => {
  test('wait, are not asked for again, and are merged when zones change', () => {
    const world = new World({ seed: 6, regions: [2, 2] });
    world.run(3000);
    const writer = world.at(0);
    // Another gateway logs the grant, and its message comes late.
    world.step(writer, (now) => {
      writer.log.knownTerm = 2;
      const entries = Array.from({ length: 20 }, (_, i) =>
        writer.log.write([{ key: `key-${i}`, value: value(i) }], now),
      );
      writer.replication.committed(entries, now);
    });
    world.run(3000);
    for (const machine of world.machines.slice(1)) {
      const needs = machine.replication.status(world.now(machine));
      expect(needs.deferredEntries).toBe(20);
      expect(needs.stats.wantsSent).toBe(0);
      expect(machine.log.get('key-0')).toBeUndefined();
    }
    const granter = world.at(3);
    world.step(granter, (now) => {
      const entry = granter.log.write([{ key: '', value: Uint8Array.of(2), kind: zoneKind }], now, 2);
      granter.replication.committed([entry], now);
      granter.replication.zonesChanged(now);
    });
    world.onReceived = (machine) => {
      if (machine.log.knownTerm === 2) machine.replication.zonesChanged(world.now(machine));
    };
    expect(world.runUntil(() => world.alike(), 1000)).toBeDefined();
    expect(world.at(2).log.get('key-19')).toBeDefined();
  });
});

describe('a restored backup', () => {
  test('is noticed, since peers have more of its log than its database does', () => {
    const world = new World({ seed: 7, regions: [2, 2] });
    world.run(2000);
    const machine = world.at(1);
    world.write(machine, 'before', value(1));
    world.run(500);
    const backup = machine.log.copy();
    world.write(machine, 'after', value(2));
    world.run(500);
    world.crash(machine);
    world.restart(machine, backup);
    world.run(3000);
    expect(machine.behind).toEqual([machine.log.origin]);
  });
});

test('a gap of few entries with many bytes is closed within two seconds of virtual time', () => {
  const world = new World({ seed: 1, regions: [2], encode: true });
  world.run(3000);
  const writer = world.at(0);
  // As after a large command, of which only the newest entries are broadcast.
  for (let i = 0; i < 150; i++)
    writer.log.write([{ key: `k${i}`, value: value(i, 10_000) }], world.now(writer));
  world.write(writer, 'last', value(1));
  expect(world.runUntil(() => world.alike(), 60_000, 200)).toBeLessThan(2000);
});
