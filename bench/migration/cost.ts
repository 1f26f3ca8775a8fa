import { cpus } from 'node:os';
import { cpuSecondsOf } from '../../migration/init/cpu-room.ts';
import { phases, type Phase } from '../../src/state/migration/phases.ts';
import type { AgentProcess } from '../../test/support/agent-process.ts';
import { median } from '../percentiles.ts';
import type { CostClients } from './cost-clients.ts';
import type { CostSite } from './cost-site.ts';

// What a migration in place costs a site in each phase, as ratios to Consul alone. The table is Markdown, for docs/performance.md.

/** `proxy`: Consul behind bare proxies. */
export const stages = ['proxy', ...phases] as const;
export type Stage = (typeof stages)[number];

export interface CostOptions {
  readonly stages: readonly Stage[];
  /** Of the mixed load. A peak takes a quarter of that. */
  readonly seconds: number;
  readonly rate: number;
  readonly hasPeaks: boolean;
}

/** With their units. CPU is a share of one core. */
const columns = {
  'all CPU': ' %',
  "Consul's CPU": ' %',
  'median GET': ' ms',
  'median PUT': ' ms',
  'peak GET': '/s',
  'peak health': '/s',
  'peak PUT': '/s',
};
type Column = keyof typeof columns;
type Figures = Readonly<Record<Column, number>>;
const names = Object.keys(columns) as readonly Column[];

/** For the variant `plain` at 100 requests a second. A peak must be at least its goal, and any other figure at most. */
const goals: readonly (readonly [Phase, Column, number])[] = [
  ['local-reads', 'all CPU', 4],
  ['local-reads', "Consul's CPU", 1.5],
  ['local-reads', 'median PUT', 3],
  ['local-reads', 'peak PUT', 0.3],
  ['shadow', 'peak PUT', 0.45],
  ['shadow', 'peak GET', 0.33],
];

/** With more of the machine taken by other programs, no figure can be believed. */
const othersShareMax = 0.1;

/** Prints a row for each stage, and returns its ratios. */
export async function measureCost(
  site: CostSite,
  clients: CostClients,
  options: CostOptions,
): Promise<ReadonlyMap<Stage, Figures>> {
  printLine('ratio to Consul', names);
  printLine(
    '---',
    names.map(() => '---'),
  );
  const alone = await measure(site, clients, options);
  printLine(
    'Consul alone',
    names.map((name) => shown(alone.figures[name], columns[name])),
    alone.notes,
  );
  const ratios = new Map<Stage, Figures>();
  const take = async (stage: Stage): Promise<void> => {
    const { figures, notes } = await measure(site, clients, options);
    const row = Object.fromEntries(
      names.map((name) => [name, figures[name] / alone.figures[name]]),
    ) as Figures;
    ratios.set(stage, row);
    printLine(
      stage === 'proxy' ? 'bare proxy' : `\`${stage}\``,
      names.map((name) => shown(row[name])),
      notes,
    );
  };
  if (options.stages.includes('proxy')) {
    await site.behindProxies(() => {
      clients.reconnect();
      return take('proxy');
    });
  }
  for (const [at, phase] of phases.filter((each) => options.stages.includes(each)).entries()) {
    if (at === 0) await site.swap();
    await site.stepTo(phase);
    await take(phase);
  }
  return ratios;
}

export function printGoals(ratios: ReadonlyMap<Stage, Figures>): void {
  for (const [phase, name, goal] of goals) {
    const ratio = ratios.get(phase)?.[name] ?? Number.NaN;
    if (Number.isNaN(ratio)) continue;
    const isReached = name.startsWith('peak') ? ratio >= goal : ratio <= goal;
    console.log(
      `${name} in ${phase}: ${ratio.toFixed(2)}, goal ${goal}: ${isReached ? 'reached' : 'missed'}`,
    );
  }
}

async function measure(
  site: CostSite,
  clients: CostClients,
  { seconds, rate, hasPeaks }: CostOptions,
): Promise<{ readonly figures: Figures; readonly notes: readonly string[] }> {
  // A process that has just begun a kind of work is slow at it.
  await clients.mixedLoad(Math.ceil(seconds / 3), 3 * rate);
  await clients.mixedLoad(1, rate);
  const before = usedSeconds(site);
  const tookMs = await clients.mixedLoad(seconds, rate);
  const after = usedSeconds(site);
  const cores = (of: keyof typeof after): number => (after[of] - before[of]) / (after.clock - before.clock);
  const peak = async (kind: 'get' | 'health' | 'put'): Promise<number> => {
    if (!hasPeaks) return Number.NaN;
    await clients.peak(kind, Math.ceil(seconds / 8));
    return clients.peak(kind, Math.ceil(seconds / 4));
  };
  const figures = {
    'all CPU': 100 * (cores('consuls') + cores('fronts')),
    "Consul's CPU": 100 * cores('consuls'),
    'median GET': median(tookMs.get),
    'median PUT': median(tookMs.put),
    'peak GET': await peak('get'),
    'peak health': await peak('health'),
    'peak PUT': await peak('put'),
  };
  const others = (cores('machine') - cores('consuls') - cores('fronts') - cores('clients')) / cpus().length;
  const [failures, lostLocks] = [clients.failures.splice(0), await clients.lostLocks()];
  if (failures.length + lostLocks > 0) process.exitCode = 1;
  const notes = [
    ...(others > othersShareMax
      ? [`not reliable: other programs took ${Math.round(100 * others)} % of the machine`]
      : []),
    ...(failures.length > 0 ? [`${failures.length} failures, such as ${failures[0]}`] : []),
    ...(lostLocks > 0 ? [`${lostLocks} locks are lost`] : []),
  ];
  return { figures, notes };
}

function usedSeconds({
  consuls,
  fronts,
}: CostSite): Record<'clock' | 'consuls' | 'fronts' | 'clients' | 'machine', number> {
  const sum = (all: Iterable<AgentProcess>): number =>
    [...all].reduce((total, { pid }) => total + cpuSecondsOf(pid), 0);
  return {
    clock: performance.now() / 1000,
    consuls: sum(consuls.values()),
    fronts: sum(fronts),
    clients: cpuSecondsOf(process.pid),
    machine: cpus().reduce((total, { times }) => total + (times.user + times.nice + times.sys) / 1000, 0),
  };
}

function shown(value: number, unit = ''): string {
  if (Number.isNaN(value)) return '-';
  return `${value >= 10 ? Math.round(value).toLocaleString('en') : value.toFixed(value >= 1 ? 1 : 2)}${unit}`;
}

function printLine(title: string, cells: readonly string[], notes: readonly string[] = []): void {
  console.log(
    `| ${[title.padEnd(15), ...cells.map((cell) => cell.padStart(12))].join(' | ')} | ${notes.join('; ')}`.trimEnd(),
  );
}
