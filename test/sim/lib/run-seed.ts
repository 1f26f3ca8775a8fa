import { Fleet } from './fleet.ts';
import type { Mutation } from './mutation.ts';
import { Nemesis } from './nemesis.ts';
import { planOf, type Plan, type PlanLimits } from './plan.ts';
import { Rng } from './rng.ts';
import { StagedFaults } from './staged/staged-faults.ts';
import { difference, verdict } from './verdict.ts';

export interface RunOptions {
  readonly limits?: PlanLimits;
  readonly mutation?: Mutation;
  readonly verbose?: boolean;
  readonly freeze?: boolean;
  /** Takes the place of the random faults, and of the migration's operator and clients. */
  readonly script?: Script;
}

/** `pass` lets virtual milliseconds go by. */
type Script = (fleet: Fleet, pass: (ms: number) => Promise<void>) => Promise<void>;

export interface RunResult {
  readonly seed: string;
  readonly plan: Plan;
  /** Empty when all checks passed. */
  readonly problems: readonly string[];
  /** See `Fleet.undecided`. They fail no run. */
  readonly undecided: readonly string[];
  /** A hash of everything that happened. Equal seeds give equal digests. */
  readonly digest: string;
  readonly trace: readonly string[];
  readonly events: number;
  readonly operations: number;
  readonly virtualMs: number;
  readonly faults: Readonly<Record<string, number>>;
  /** What happened in the migration, and how often. */
  readonly migration: Readonly<Record<string, number>>;
  /** The last ballot of the group; 0 without one. */
  readonly ballots: number;
  /** See `Leases`. */
  readonly holders: number;
  /** The time from the end of all faults until all replicas were equal; undefined when they never were. */
  readonly settledMs: number | undefined;
}

const inspectEveryMs = 250;
const backUpEveryMs = 3000;
const housekeepingEveryMs = 700;
/** How long the first gateways have to join each other. */
const beginMs = 3000;
/** How long a migration may take up to the phase before its cutover. */
const readyMsMax = 60_000;

/** Runs the simulation of a seed, and checks it. */
export async function runSeed(seed: string, options: RunOptions = {}): Promise<RunResult> {
  const rng = new Rng(seed);
  const faults = options.mutation?.faults;
  const limits = { ...(faults !== undefined && { faults }), ...options.limits };
  // The stored seeds of the mutations are for runs without staged faults.
  const changes = options.mutation && { staged: [], ...options.mutation.plan };
  const plan = { ...planOf(seed, rng.split('plan'), limits), ...changes };
  const mend = options.mutation?.install?.();
  const fleet = new Fleet({
    plan,
    rng,
    ...(options.mutation !== undefined && { mutation: options.mutation }),
    verbose: options.verbose ?? false,
    freeze: options.freeze ?? false,
  });
  let crashed: string | undefined;
  let settledMs: number | undefined;
  const nemesis = new Nemesis(fleet, rng.split('nemesis'));
  const staged = new StagedFaults(fleet, rng.split('staged'));
  const restore = fleet.leases.isOn ? fleet.migration.time.install() : fleet.migration.install();
  try {
    settledMs = await live(fleet, nemesis, staged, options.script);
  } catch (error) {
    // A machine that throws has a defect. The final checks would say nothing after that.
    crashed = error instanceof Error ? (error.stack ?? error.message) : String(error);
    fleet.log(`PROBLEM ${crashed}`);
  } finally {
    restore();
    mend?.();
  }
  const problems = crashed === undefined ? verdict(fleet) : [...fleet.observer.problems, `threw: ${crashed}`];
  return {
    seed,
    plan,
    problems,
    undecided: [...fleet.undecided],
    digest: fleet.trace.digest(),
    trace: fleet.trace.lines,
    events: fleet.queue.happened,
    operations: [...fleet.clients.counts.values()].reduce((sum, count) => sum + count, 0),
    virtualMs: fleet.nowMs,
    faults: {
      ...Object.fromEntries(nemesis.counts),
      ...Object.fromEntries(staged.counts),
      ...(fleet.group.mayLackMajority && { 'wipe beside a leave': 1 }),
    },
    migration: Object.fromEntries(fleet.migration.counts),
    ballots: fleet.group.leader?.machine?.groups.leadership(fleet.group.id)?.ballot ?? 0,
    holders: fleet.leases.count,
    settledMs,
  };
}

async function live(
  fleet: Fleet,
  nemesis: Nemesis,
  staged: StagedFaults,
  script?: Script,
): Promise<number | undefined> {
  const { plan, queue, migration, leases } = fleet;
  const settled = migration.isOn ? () => migration.time.settled() : afterPromises;
  const runUntil = (untilMs: number): Promise<void> => queue.runUntilSettled(untilMs, settled);
  for (let i = 0; i < (fleet.group.isLate ? 1 : plan.gateways); i++) fleet.addGateway();
  every(fleet, inspectEveryMs, () => fleet.observer.inspect());
  every(fleet, housekeepingEveryMs, () => fleet.housekeeping());
  if (plan.faults.includes('restore-backup')) every(fleet, backUpEveryMs, () => fleet.backUp());
  await runUntil(beginMs);
  fleet.group.form();
  while (!fleet.group.isReady && queue.nowMs < readyMsMax) await runUntil(queue.nowMs + 100);
  fleet.placeZones();
  migration.prepare();
  const isReady = (): boolean => migration.isReady || queue.nowMs > readyMsMax;
  do await runUntil(queue.nowMs + 1000);
  while (!isReady());
  const startMs = queue.nowMs;
  Object.assign(fleet.network.faults, plan.links);
  if (script === undefined) {
    nemesis.begin();
    staged.begin();
    migration.begin();
    leases.begin();
    await runUntil(startMs - 1000 + plan.activeMs);
  } else await script(fleet, (ms) => runUntil(queue.nowMs + ms));
  nemesis.stop();
  fleet.clients.stop();
  migration.stop();
  staged.stop();
  while (!staged.isOver) await runUntil(queue.nowMs + 100);
  fleet.heal();
  const healedMs = queue.nowMs;
  fleet.log('healed');
  // Requests from before may still be answered, or be carried out without an answer.
  await runUntil(healedMs + 8000);
  while (queue.nowMs - healedMs < plan.settleMs) {
    const different = difference(fleet);
    if (different === undefined) return queue.nowMs - healedMs;
    fleet.log(`not equal yet: ${different}`);
    await runUntil(queue.nowMs + 1000);
  }
  return undefined;
}

/** Without a migration nothing waits for a turn of the real event loop, which is slower. */
export function afterPromises(): Promise<void> {
  return new Promise((resolve) => process.nextTick(resolve));
}

function every(fleet: Fleet, periodMs: number, work: () => void): void {
  fleet.queue.after(periodMs, () => {
    if (fleet.isHealing) return;
    work();
    every(fleet, periodMs, work);
  });
}
