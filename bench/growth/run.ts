import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { cpuSecondsOf } from '../../migration/init/cpu-room.ts';
import { must } from '../../src/kernel/assert.ts';
import { phases } from '../../src/state/migration/phases.ts';
import { consulVersion } from '../../test/support/real-consul.ts';
import { CostSite } from '../migration/cost-site.ts';
import { sizesOf, type Size } from './sizes.ts';

// `npm run bench -- growth`: makes one size of a site ten times as large, and prints the CPU of a server that is migrated in place,
// beside that of Consul alone. A phase takes about four minutes.
//
//   --phase shadow,final       default: all phases
//   --only tags,sessions       default: all sizes of sizes.ts

const { values } = parseArgs({ options: { phase: { type: 'string' }, only: { type: 'string' } } });

const [idleMs, idleWindowsMax, changes] = [2000, 15, 20];
/** Replication and the copy of an agent's files gather changes for up to a second, and that work is part of their cost. */
const settleMs = 1500;
/** Smaller differences are within the noise of such short measurements. */
const noise = { idlePercent: 5, changeMs: 5 };

type Used = Readonly<Record<'cpuMs' | 'tookMs', number>>;
type Cost = Readonly<Record<keyof typeof noise, number>>;
type Growth = readonly [small: Cost, large: Cost];

const site = new CostSite('plain', {
  servers: 1,
  config: { limits: { http_max_conns_per_client: 5000 }, performance: { raft_multiplier: 1 } },
  gatewayHcl: 'grapevine { small_index_prefixes = ["config/"] }\n',
});
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.once(signal, () => void site.close().finally(() => process.exit(130)));

try {
  await site.start();
  const url = must(site.urls[0]);
  const sizes = sizesOf({ url, token: site.rootToken, api: site.client(url) });
  const names = chosen('only', Object.keys(sizes));
  const measured = chosen('phase', phases);
  console.log(`Beside Consul ${consulVersion()}. CPU is that of Consul and the gateway together.\n`);
  console.log('| size | phase | idle, % of a core | one change, ms |\n| --- | --- | --- | --- |');
  const alone = new Map<string, Growth>();
  for (const name of names) alone.set(name, await row(name, must(sizes[name])(), 'Consul alone'));
  await site.swap();
  for (const phase of measured) {
    await site.stepTo(phase);
    for (const name of names) await row(name, must(sizes[name])(), phase, alone.get(name));
  }
} finally {
  await site.close();
}

function chosen<T extends string>(flag: keyof typeof values, all: readonly T[]): readonly T[] {
  const named = values[flag]?.split(',') ?? all;
  if (named.some((name) => !all.includes(name as T)))
    throw new Error(`--${flag} takes some of ${all.join(',')}`);
  return all.filter((name) => named.includes(name));
}

async function row(name: string, size: Size, stage: string, ofConsul?: Growth): Promise<Growth> {
  const numbers = [...Array.from({ length: 10 * size.count }).keys()];
  await size.grow(numbers.slice(0, size.count));
  const small = await costOf(size, 0);
  await size.grow(numbers.slice(size.count));
  const large = await costOf(size, changes);
  await size.clear(numbers);
  const cell = (of: keyof Cost): string => {
    const factor = ([from, to]: Growth): number => Math.max(to[of], 1) / Math.max(from[of], 1);
    const isFaster =
      ofConsul && large[of] - small[of] > noise[of] && factor([small, large]) > 2 * factor(ofConsul);
    return `${small[of].toFixed(1)} to ${large[of].toFixed(1)}${isFaster ? ", faster than Consul's" : ''}`;
  };
  console.log(
    `| ${size.count} to ${numbers.length} ${name} | ${stage} | ${cell('idlePercent')} | ${cell('changeMs')} |`,
  );
  return [small, large];
}

async function costOf(size: Size, firstTurn: number): Promise<Cost> {
  await sleep(settleMs);
  const idle = await settledIdle();
  const busy = await used(async () => {
    for (let turn = 0; turn < changes; turn++) await Promise.all([size.change(firstTurn + turn), sleep(50)]);
    await sleep(settleMs);
  });
  const idleShare = idle.cpuMs / idle.tookMs;
  return {
    idlePercent: 100 * idleShare,
    changeMs: Math.max(0, busy.cpuMs - idleShare * busy.tookMs) / changes,
  };
}

/** Filling and clearing leave work behind, such as comparisons. It has ended when two windows in a row use the same CPU. */
async function settledIdle(): Promise<Used> {
  const percent = ({ cpuMs, tookMs }: Used): number => (100 * cpuMs) / tookMs;
  let before = await used(() => sleep(idleMs));
  for (let windows = 1; ; windows++) {
    const last = await used(() => sleep(idleMs));
    if (Math.abs(percent(before) - percent(last)) < noise.idlePercent || windows === idleWindowsMax)
      return last;
    before = last;
  }
}

async function used(work: () => Promise<unknown>): Promise<Used> {
  const cpuMs = (): number =>
    [...site.consuls.values(), ...site.fronts].reduce((sum, { pid }) => sum + 1000 * cpuSecondsOf(pid), 0);
  const [before, startMs] = [cpuMs(), performance.now()];
  await work();
  return { cpuMs: cpuMs() - before, tookMs: performance.now() - startMs };
}
