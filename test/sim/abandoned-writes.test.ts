import { afterEach, describe, expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import type { AuthoredCommand } from '../../src/state/command.ts';
import { put } from '../node/machine.ts';
import { readReplica } from './lib/clients.ts';
import type { SimGateway } from './lib/gateway.ts';
import { QuietFleet } from './lib/quiet-fleet.ts';
import { eu, ThreeRegions, us, withhold } from './lib/three-regions.ts';

/** A write has to wait when it is sent to `at`, until `resume` is called or some seconds have passed. */
interface Obstacle {
  readonly quiet: QuietFleet;
  readonly at: SimGateway;
  readonly resume?: () => void;
}

let world: ThreeRegions | undefined;
afterEach(() => world?.close());

/** One of three gateways is dead, so a gateway that restarts waits five seconds for it. Gateway 0 is the owner. */
async function restarted(index: number, at: number): Promise<Obstacle> {
  const quiet = await QuietFleet.start(3, 2);
  for (const each of [index, 2]) quiet.at(each).crash('killed');
  quiet.fleet.restart(quiet.at(index));
  await quiet.pass(500);
  return { quiet, at: quiet.at(at) };
}

const obstacles: Readonly<Record<string, () => Promise<Obstacle>>> = {
  'at a restarted gateway': () => restarted(1, 1),
  'at a restarted owner': () => restarted(0, 0),
  'at a restarted owner that got it from another gateway': () => restarted(0, 1),
  'for a leader': async () => {
    world = await ThreeRegions.start([true, false, false]);
    const { quiet } = world;
    const leader = world.actor(eu);
    const [at, other] = world.of(eu).filter((each) => each !== leader);
    leader.crash('killed');
    must(other).pausedUntilMs = quiet.fleet.nowMs + 3000;
    await quiet.pass(1500);
    return { quiet, at: must(at) };
  },
  'behind a batch that the slow disks of the standbys hold up': async () => {
    world = await ThreeRegions.start([true, false, false]);
    const { quiet } = world;
    const leader = world.actor(eu);
    // A flush that is already under way would not be slow.
    await quiet.pass(100);
    for (const each of world.of(eu)) if (each !== leader) quiet.fleet.slowDown(each, Infinity, 1500);
    void quiet.send(leader, put('app/earlier', ''));
    await quiet.pass(50);
    expect(readReplica(leader, 'app/earlier').value ?? undefined).toBeUndefined();
    return { quiet, at: world.quiet.at(us) };
  },
  "for the handoff of its zone to another region's group": async () => {
    world = await ThreeRegions.start([true, true, false]);
    const { quiet } = world;
    const resume = withhold(world.of(us), 'app/earlier');
    await quiet.do(world.actor(eu), put('app/earlier', ''));
    await quiet.pass(300);
    await world.delegate('app/', us);
    await quiet.pass(300);
    return { quiet, at: must(world.of(us).find((each) => each !== world?.actor(us))), resume };
  },
};

describe.each(Object.entries(obstacles))('a write that waits %s', (_, obstacle) => {
  test.each([
    ['is dropped if its client leaves', true, ['refused', undefined]],
    ['is carried out if its client stays', false, ['kv', 'older']],
  ])('%s', async (__, leaves, expected) => {
    const { quiet, at, resume } = await obstacle();
    let hasLeft = false;
    const write: AuthoredCommand = { ...put('app/mode', 'older'), isAbandoned: () => hasLeft };
    const outcome = quiet.send(at, write);
    await quiet.pass(500);
    hasLeft = leaves;
    await quiet.pass(400);
    resume?.();
    const { kind } = await quiet.result(outcome);
    await quiet.pass(10_000);
    expect([kind, readReplica(at, 'app/mode').value ?? undefined]).toEqual(expected);
  });
});
