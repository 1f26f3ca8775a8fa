import { setTimeout as sleep } from 'node:timers/promises';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import type { FleetGateway } from '../../support/fleet-process.ts';
import { walk } from './chaos.ts';
import { LockClients } from './lock-clients.ts';
import { Testbed } from './testbed.ts';
import { mostGates } from '../../support/skips.ts';

const prefix = 'app/';
/** Odd, so that cutovers and ways back take turns. */
const killEveryMoves = 3;

type Goal = 'cutover' | 'local-reads';

/**
 * Makes `count` cutovers and as many ways back while clients write and hold locks. In every third move a gateway is killed,
 * each in its turn. The record of what clients were told judges after every move. Answers what is wrong.
 */
export async function runCutovers(
  seed: string,
  count: number,
  log: (text: string) => void,
): Promise<readonly string[]> {
  const clients = { clients: 6, thinkMs: 20, patienceMs: 15_000, readsBeforeWrites: true };
  const testbed = await Testbed.start({ seed, log, ...clients });
  const locks = new LockClients(testbed, prefix);
  try {
    testbed.clients.start();
    await walk(testbed, prefix, 'local-reads');
    await locks.start(3);
    for (let move = 0; move < 2 * count && testbed.problems.length === 0; move++) {
      const goal = move % 2 === 0 ? 'cutover' : 'local-reads';
      await testbed.closeServers(prefix, goal);
      await testbed.work(20);
      if (move % killEveryMoves === 0) {
        const { gateways } = testbed.fleet;
        await killInMove(testbed, goal, gateways[(move / killEveryMoves) % gateways.length] as FleetGateway);
      }
      await testbed.until(`${prefix} is in ${goal}`, () => order(testbed, goal));
      await testbed.refresh();
      const { granted } = locks;
      await testbed.until('a lock changes hands', () => Promise.resolve(locks.granted > granted));
      await testbed.checkpoint(`move ${move + 1}, to ${goal}; ${locks.granted} locks granted`);
    }
  } catch (error) {
    testbed.problems.push(error instanceof Error ? (error.stack ?? error.message) : String(error));
  } finally {
    await locks.stop();
    await testbed.close();
  }
  return [...testbed.problems, ...testbed.record.problems];
}

/** Rejects unless the prefix is in that phase afterwards. A cutover passes over its gates, since no evidence is gathered; a way back over none. */
async function order(testbed: Testbed, phase: Goal): Promise<true> {
  const body = JSON.stringify({
    prefix,
    phase,
    skip: phase === 'cutover' ? mostGates : [],
    reason: 'a test is short',
  });
  const { status, text } = await (await testbed.coordinator()).put('/v1/grapevine/migration/step', body);
  if (text.includes(`is in phase ${phase}`)) return true;
  if (status !== 200) throw new Error(text);
  const { message, gates } = JSON.parse(text) as StepReport;
  throw new Error(`${message}: ${JSON.stringify(gates.filter(({ state }) => state === 'red'))}`);
}

/** Orders a move, kills a gateway some milliseconds after the hold has begun, and starts it again. */
async function killInMove(testbed: Testbed, goal: Goal, victim: FleetGateway): Promise<void> {
  const { agent } = await testbed.coordinator();
  const lastHold = (): string | undefined =>
    agent
      .output()
      .match(/^.*the authority moves.*hold.*$/gm)
      ?.at(-1);
  const before = lastHold();
  const outcome = order(testbed, goal).then(() => 'made', String);
  while (lastHold() === before && (await Promise.race([outcome, sleep(2)])) === undefined);
  await sleep(testbed.rng.exponential(30));
  await victim.kill();
  await victim.restart();
  testbed.log(`kill -9 of ${victim.name} in the move to ${goal}: ${(await outcome).slice(0, 120)}`);
  await testbed.fleet.untilTogether();
}
