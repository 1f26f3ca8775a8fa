import { authorityOf, type Phase, phases } from '../../../src/state/migration/phases.ts';
import type { Rng } from '../../sim/lib/rng.ts';
import {
  cutLinks,
  deleteMuch,
  freezeServer,
  killCoordinator,
  killLeader,
  killCopier,
  restoreSnapshot,
} from './faults.ts';
import { loseRights } from './lost-rights.ts';
import { Testbed } from './testbed.ts';

export interface MigrationChaosOptions {
  readonly seed: string;
  /** How long faults go on, milliseconds. */
  readonly ms: number;
  readonly log: (text: string) => void;
}

/**
 * Walks two rules to and fro at random, with faults between steps and in the middle of them; then takes rights away.
 * Answers what is wrong.
 */
export async function runMigrationChaos(options: MigrationChaosOptions): Promise<readonly string[]> {
  // Waiting for an agent does not keep this process running.
  const awake = setInterval(() => {}, 60_000);
  try {
    return await run(options);
  } finally {
    clearInterval(awake);
  }
}

async function run({ seed, ms, log }: MigrationChaosOptions): Promise<readonly string[]> {
  const testbed = await Testbed.start({ seed, log, clients: 8, thinkMs: 40, patienceMs: 5000 });
  const rng = testbed.rng.split('nemesis');
  const endMs = Date.now() + ms;
  try {
    testbed.clients.start();
    await testbed.work(50);
    const start = rng.pick(['passthrough', 'dual', 'local-reads', 'cutover'] as const);
    log(`from ${start}`);
    await walk(testbed, 'app/', start);
    while (Date.now() < endMs && testbed.problems.length === 0) {
      await act(testbed, rng);
      await testbed.checkpoint('all was healed');
    }
    if (testbed.problems.length === 0) {
      log('to final');
      await walk(testbed, 'app/', 'final');
      await testbed.work(50);
      await testbed.checkpoint('app/ is final');
    }
  } catch (error) {
    testbed.problems.push(error instanceof Error ? (error.stack ?? error.message) : String(error));
  } finally {
    await testbed.close();
  }
  if (testbed.problems.length > 0) return testbed.problems;
  log('a token that loses its rights');
  return loseRights(log);
}

/** Walks a prefix to a phase, step by step. */
export async function walk(testbed: Testbed, prefix: string, to: Phase): Promise<void> {
  for (let at = ruleAt(testbed, prefix); at !== to; at = ruleAt(testbed, prefix)) {
    const direction = phases.indexOf(to) > phases.indexOf(at) ? 1 : -1;
    await testbed.step(prefix, phases[phases.indexOf(at) + direction] as Phase);
  }
}

function ruleAt(testbed: Testbed, prefix: string): Phase {
  return testbed.phaseOf(prefix);
}

async function act(testbed: Testbed, rng: Rng): Promise<void> {
  const prefix = rng.pick(['app/', 'app/', ''] as const);
  const from = ruleAt(testbed, prefix);
  const to = nextPhase(from, rng);
  const moves = authorityOf(from) !== authorityOf(to);
  const fault = rng.weighted<(stepping: () => Promise<void>) => Promise<void>>([
    [3, (stepping) => stepping()],
    [2, (stepping) => together(stepping, killCopier(testbed))],
    [2, (stepping) => together(stepping, killLeader(testbed))],
    [2, (stepping) => together(stepping, cutLinks(testbed, rng.chance(0.5)))],
    [1, (stepping) => together(stepping, freezeServer(testbed))],
    [moves ? 4 : 0, (stepping) => killCoordinator(testbed, prefix, stepping)],
    [
      2,
      async (stepping) => {
        if (['passthrough', 'mirror', 'dual', 'shadow', 'cutover'].includes(from))
          await restoreSnapshot(testbed);
        await stepping();
      },
    ],
    [
      ['mirror', 'dual', 'shadow', 'local-reads'].includes(from) ? 1 : 0,
      async (stepping) => {
        await deleteMuch(testbed, prefix);
        await stepping();
      },
    ],
  ]);
  await fault(async () => {
    await testbed.step(prefix, to);
  });
  await testbed.work(40);
}

async function together(stepping: () => Promise<void>, fault: Promise<void>): Promise<void> {
  const results = await Promise.allSettled([stepping(), fault]);
  for (const result of results) if (result.status === 'rejected') throw result.reason;
}

/** The next phase, more often on than back, and sometimes passthrough at once. */
function nextPhase(from: Phase, rng: Rng): Phase {
  if (from === 'cutover') return 'local-reads';
  if (from !== 'passthrough' && rng.chance(0.15)) return 'passthrough';
  const back = from === 'passthrough' ? 0 : 0.2;
  return phases[phases.indexOf(from) + (rng.chance(back) ? -1 : 1)] as Phase;
}
