import { describe, expect, test } from '@jest/globals';
import { World } from './world.ts';

const value = (i: number): Uint8Array => new Uint8Array(40).fill(i & 255);

describe('the audit', () => {
  test('finds registers that were lost without a log entry, and restores them', () => {
    const world = new World({ seed: 1, regions: [2, 2], timing: { auditEveryMs: 2000 }, encode: true });
    world.run(1000);
    for (let i = 0; i < 1200; i++) world.write(world.at(i % 4), `key-${i}`, value(i));
    world.run(3000);
    expect(world.alike()).toBe(true);
    world.at(2).log.lose('key-7');
    world.at(2).log.lose('key-1100');
    expect(world.at(0).replication.digest).toBe(world.at(2).replication.digest);
    expect(world.alike()).toBe(false);
    expect(world.runUntil(() => world.alike(), 60_000, 200)).toBeDefined();
    const counted = world.machines.map(({ replication }) => replication.status(world.now()).stats);
    expect(counted.reduce((sum, { divergences }) => sum + divergences, 0)).toBeGreaterThanOrEqual(1);
    expect(counted.reduce((sum, { divergencesRepaired }) => sum + divergencesRepaired, 0)).toBe(2);
  });

  test('restores in one round a loss of several pages', () => {
    const world = new World({ seed: 1, regions: [2], timing: { auditEveryMs: 20_000 } });
    for (let i = 0; i < 1500; i++) world.write(world.at(0), `key-${i}`, value(i));
    world.run(3000);
    for (let i = 0; i < 1500; i++) world.at(1).log.lose(`key-${i}`);
    expect(world.runUntil(() => world.at(1).log.state().size > 0, 60_000)).toBeDefined();
    world.run(100);
    expect(world.alike()).toBe(true);
  });

  test('restores a lost register that is older than collected tombstones', () => {
    const world = new World({ seed: 1, regions: [2], timing: { auditEveryMs: 2000 }, encode: true });
    world.write(world.at(0), 'lost', value(1));
    world.write(world.at(0), 'deleted', null);
    world.run(3000);
    for (const machine of world.machines) machine.log.collect(world.now(machine).wallUs);
    world.at(1).log.lose('lost');
    world.run(10_000);
    expect(world.machines.map(({ log }) => log.state().size)).toEqual([1, 1]);
  });

  test('takes no register whose entry has not come', () => {
    const world = new World({ seed: 1, regions: [2], timing: { auditEveryMs: 2000 }, encode: true });
    world.write(world.at(0), 'lost', value(1));
    world.run(3000);
    const { log } = world.at(0);
    const read = log.page.bind(log);
    log.page = (...asked) => {
      const page = read(...asked);
      return { ...page, rows: page.rows.flatMap((row) => [row, { ...row, key: 'unseen', seq: 99 }]) };
    };
    world.at(1).log.lose('lost');
    world.run(10_000);
    expect(world.at(1).log.state().size).toBe(1);
  });

  test('counts no divergence for entries on their way or collected tombstones', () => {
    const world = new World({
      seed: 2,
      regions: [2, 2],
      timing: { auditEveryMs: 300 },
      loss: 0.05,
      jitterMs: 50,
    });
    world.run(15_000);
    for (let i = 0; i < 400; i++) {
      const machine = world.at(i % 4);
      world.write(machine, `key-${Math.floor(world.random() * 60)}`, world.random() < 0.3 ? null : value(i));
      world.run(60);
      if (i % 40 === 0) machine.log.collect(machine.replication.stableStamp(world.now(machine)));
    }
    for (const { replication } of world.machines) {
      const { stats } = replication.status(world.now());
      expect(stats.audits).toBeGreaterThan(20);
      expect(stats.divergences).toBe(0);
    }
  });
});
