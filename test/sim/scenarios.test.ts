import { expect, test } from '@jest/globals';
import { bytes } from '../node/machine.ts';
import type { SimGateway } from './lib/gateway.ts';
import { Rng } from './lib/rng.ts';
import { cutOff, loseEntries, play, prefix, ttlMs } from './lib/scene.ts';

// Orders of events that random faults hardly ever hit. They run in the simulator's world, and its final checks judge them.

test('a cutover keeps a write that is on its way to Consul when the write pause begins', async () => {
  const counts = await play(async ({ fleet, owner, other, cutOver }) => {
    const { migration } = fleet;
    migration.onStage = (_, { stage }) => {
      if (stage === 'hold') {
        migration.links.cut(other, 400);
        migration.clients.writeOnce(other, prefix);
      }
      if (stage !== 'fence') return;
      // The write arrives before the term key rises, and its log entry after the step.
      migration.links.cut(owner, 600);
      loseEntries(fleet, owner, 800);
      // The copier is busy with another change, and does not find it in time.
      migration.source.put(`${prefix}by/0`, 'past');
    };
    await cutOver();
  });
  expect(counts['write 200']).toBe(1);
});

test('a paused write succeeds at a gateway that hears late of the cutover', async () => {
  const counts = await play(async ({ fleet, other, cutOver }) => {
    fleet.migration.onStage = (_, { stage }) => {
      if (stage !== 'step') return;
      loseEntries(fleet, other, 200);
      fleet.migration.clients.writeOnce(other, prefix);
    };
    await cutOver();
  });
  expect(counts['write 200']).toBe(1);
});

test('a lock whose holder is cut off goes to another session only after its TTL', async () => {
  const holders = new Set<string>();
  await play(async ({ fleet, owner, other, pass, cutOver }) => {
    const { clients, queue } = fleet;
    const key = `${prefix}lock/0`;
    // Each gateway has one session, with its own id.
    const acquire = (gateway: SimGateway): void => {
      const mode = { kind: 'acquire', session: gateway.nodeId } as const;
      const id = clients.locks.invoke(gateway.name, key, mode, fleet.nowMs);
      clients.command(gateway, { kind: 'kv-put', key, flags: 0n, value: bytes('x'), mode }, (outcome) => {
        if (outcome.kind !== 'kv') return;
        clients.locks.complete(id, { applied: outcome.applied }, fleet.nowMs);
        if (outcome.applied) holders.add(gateway.name);
      });
    };
    await cutOver();
    for (const gateway of [owner, other]) {
      const session = {
        id: gateway.nodeId,
        name: '',
        node: gateway.name,
        lockDelayNs: 0,
        ttl: `${ttlMs}ms`,
        ...({ behavior: 'release', nodeChecks: ['serfHealth'], serviceChecks: [] } as const),
      };
      clients.command(gateway, { kind: 'session-create', session }, () => {});
    }
    await pass(500);
    acquire(other);
    await pass(500);
    cutOff(fleet, other);
    for (let ms = 0; ms < 3 * ttlMs; ms += 5000) queue.after(ms, () => acquire(owner));
    await pass(ttlMs);
    owner.process.machine.sessionExpiry.renew(owner.nodeId, owner.now);
    clients.locks.invoke(
      'owner',
      key,
      { kind: 'invalidate', session: other.nodeId, final: false },
      fleet.nowMs,
    );
    await pass(2 * ttlMs);
  });
  expect([...holders]).toEqual(['g2', 'g0']);
});

test('a gateway that starts from a backup loses no write in a zone that it has given away since', async () => {
  const counts = await play(async ({ fleet, owner, other, pass, cutOver }) => {
    await cutOver();
    // A restore takes one of the last four backups.
    for (let i = 0; i < 4; i++) fleet.backUp();
    fleet.clients.command(owner, { kind: 'zone-delegate', prefix, toNodeId: other.nodeId }, () => {});
    await pass(200);
    owner.crash('to be restored');
    fleet.restoreBackup(owner, new Rng('1'));
    fleet.restart(owner);
    loseEntries(fleet, owner, 300);
    for (let ms = 100; ms <= 500; ms += 100)
      fleet.queue.after(ms, () => fleet.migration.clients.writeOnce(owner, prefix));
    await pass(10_000);
    // The others had its whole log, so no loss is excused.
    fleet.excuses.restored.clear();
  });
  expect(counts['write 200']).toBe(5);
});

test('after a panic, a gateway that is cut off and restarts shows what Consul has', async () => {
  const statuses: number[] = [];
  await play(async ({ fleet, other, pass }) => {
    const { migration, clients } = fleet;
    const key = `${prefix}reg/0`;
    cutOff(fleet, other);
    migration.process(other)?.order('panic', { prefix, reason: 'cut off' }, () => {});
    await pass(1000);
    other.crash('killed');
    fleet.restart(other);
    // It first waits for news of the migration.
    await pass(6000);
    const write = clients.registers.invoke('source', key, { kind: 'write', value: 'new' }, fleet.nowMs);
    migration.source.put(key, 'new');
    clients.registers.complete(write, { applied: true }, fleet.nowMs);
    await pass(1);
    const read = clients.registers.invoke(other.name, key, { kind: 'read' }, fleet.nowMs);
    migration.process(other)?.request('GET', `/v1/kv/${key}?raw`, undefined, ({ status, text }) => {
      statuses.push(status);
      clients.registers.complete(read, { value: status === 404 ? null : text }, fleet.nowMs);
    });
    await pass(1000);
  });
  expect(statuses).toEqual([200]);
});
