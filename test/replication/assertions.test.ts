import { expect, jest, test } from '@jest/globals';
import { replicationMessage, type ReplicationMessage } from '../../src/replication/messages.ts';
import { fromBytes, toBytes } from '../../src/wire/schema.ts';
import { chance, World } from './world.ts';

const value = Uint8Array.of(1);

function twoGateways(): World {
  const world = new World({ seed: 1, regions: [2] });
  world.write(world.at(0), 'a', value);
  world.run(1000);
  return world;
}

test('publishing an entry that is not logged violates rule 2', () => {
  const world = twoGateways();
  const publish = (): void => world.at(0).replication.committed({ from: 2, to: 2 }, world.now());
  expect(publish).toThrow('violation of replication, rule 2:');
});

test('a log that drops an entry violates rule 3', () => {
  const world = twoGateways();
  jest.spyOn(world.at(1).log, 'merge').mockReturnValue('applied');
  world.write(world.at(0), 'b', value);
  expect(() => world.run(1000)).toThrow('violation of replication, rule 3:');
});

test('a log that forgets what it has seen violates rule 4', () => {
  const world = twoGateways();
  const { log, replication } = world.at(0);
  jest.spyOn(log, 'originLog').mockReturnValue(undefined);
  expect(() => replication.committed([], world.now())).toThrow('violation of replication, rule 4:');
});

test.each([1, 2, 3])('no message that passes its schema trips an assertion: seed %d', (seed) => {
  const random = chance(seed);
  const pick = <T>(all: readonly T[]): T => all[Math.floor(random() * all.length)] as T;
  const world = new World({ seed, regions: [2, 2], loss: 0.2, noticeMs: 200 });
  const origins: readonly string[] = world.machines.map(({ log }) => log.origin);
  const ids = world.machines.map(({ id }) => id);
  // Logs and gateways are exchanged, also for the receiver's own, and numbers and lists are changed.
  const changed = (part: unknown): unknown => {
    if (Array.isArray(part))
      return (random() < 0.2 ? [...(part as unknown[]), ...(part as unknown[])].toReversed() : part).map(
        changed,
      );
    if (typeof part === 'object' && part !== null && !(part instanceof Uint8Array))
      return Object.fromEntries(
        Object.entries(part).map(([name, each]) => [name, name === 'id' ? each : changed(each)]),
      );
    if (random() < 0.8) return part;
    if (typeof part === 'number') return pick([0, Math.max(0, part - 1), part + 1, part + 100]);
    if (typeof part === 'boolean') return !part;
    const alike = [origins, ids].find((all) => all.includes(part as string));
    return alike === undefined ? part : pick(alike);
  };
  const kinds = new Set<string>();
  let left = 1500;
  world.onSent = (from, to, _, real) => {
    let message: ReplicationMessage;
    try {
      message = fromBytes(
        replicationMessage,
        toBytes(replicationMessage, changed(real) as ReplicationMessage),
        'message',
      );
    } catch {
      return;
    }
    if (random() < 0.5 || left-- <= 0) return;
    kinds.add(message.kind);
    world.later(0, () => world.step(to, (now) => to.replication.receive(from.endpoint, message, now)));
  };
  for (let round = 0; round < 60; round++) {
    if (round % 20 === 5) world.partition((a, b) => a.region !== b.region);
    if (round % 20 === 15) world.heal();
    for (const machine of world.machines) world.write(machine, `${machine.index}/${round % 3}`, value);
    world.run(300);
  }
  expect([...kinds]).toEqual(expect.arrayContaining(['dots', 'heads', 'want', 'sync-vector', 'sync-page']));
});
