import { setTimeout as sleep } from 'node:timers/promises';
import { textOf } from '../swap/processes.ts';

// Whether a server has the CPU for a migration. The factors are from `npm run bench -- migration` (docs/performance.md).

/** In cores, as means over the measurement. */
export interface CpuUse {
  readonly consul: number;
  /** The idle part of the cores on which Consul may run. */
  readonly free: number;
  readonly cores: number;
}

/** Before the cutover, Consul and its gateway take up to these multiples of what Consul takes alone. */
const [consulFactor, gatewayFactor] = [2, 3];
/** What a gateway takes without any client. */
const idleCores = 0.05;

const measuredMs = 3000;
/** Linux reports times in these units on every architecture that Node supports. */
const ticksPerSecond = 100;

/** NaN: the process has ended, or is hidden. */
export function cpuSecondsOf(pid: number): number {
  const fields = textOf(`/proc/${pid}/stat`).split(') ').at(-1)?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}

/** Watches Consul's process and the machine for a few seconds. Undefined: the system does not tell. */
export async function measureCpu(pid: number): Promise<CpuUse | undefined> {
  const allowed = /^Cpus_allowed_list:\s*(\S+)/m.exec(textOf(`/proc/${pid}/status`))?.[1] ?? '';
  const ranges = allowed.split(',').map((range) => range.split('-').map(Number));
  const read = (): CpuUse & { readonly seconds: number } => {
    // A core that waits for the disk is free too.
    const freeTicks = [...textOf('/proc/stat').matchAll(/^cpu(\d+) \d+ \d+ \d+ (\d+) (\d+)/gm)]
      .filter(([, core]) =>
        ranges.some(([first = 0, last = first]) => first <= Number(core) && Number(core) <= last),
      )
      .map(([, , idle, waiting]) => Number(idle) + Number(waiting));
    const free = freeTicks.reduce((sum, ticks) => sum + ticks, 0) / ticksPerSecond;
    return { consul: cpuSecondsOf(pid), free, cores: freeTicks.length, seconds: performance.now() / 1000 };
  };
  const before = read();
  await sleep(measuredMs);
  const after = read();
  const mean = (of: 'consul' | 'free'): number => (after[of] - before[of]) / (after.seconds - before.seconds);
  const use = { consul: mean('consul'), free: mean('free'), cores: after.cores };
  return use.cores > 0 && Number.isFinite(use.consul) ? use : undefined;
}

/** For the operator. `isInPlace`: the gateway will share this machine. */
export function cpuLines(use: CpuUse | undefined, isInPlace: boolean): readonly string[] {
  if (use === undefined)
    return [
      `Consul's CPU was not measured. Until the cutover, Consul and the gateways need about ${consulFactor + gatewayFactor} times what Consul uses today. ` +
        "To check that, run this command on Consul's leader at a busy hour.",
    ];
  const gateway = idleCores + gatewayFactor * use.consul;
  const more = (consulFactor - 1) * use.consul + (isInPlace ? gateway : 0);
  const lines = [
    `CPU over ${measuredMs / 1000} s: Consul used ${use.consul.toFixed(2)} cores, and ${use.free.toFixed(2)} of ${use.cores} were free. ` +
      `At this load the migration needs about ${more.toFixed(2)} more on this machine. The figures of Consul's leader at a busy hour count.`,
  ];
  if (more > use.free)
    lines.push(
      'Warning: this machine has too few free cores for the migration, so clients would wait longer. Add cores, ' +
        `${isInPlace ? 'give the gateways machines of their own with -region, ' : ''}or migrate one prefix at a time, at a quiet hour.`,
    );
  if (gateway > 1)
    lines.push(
      `Warning: at this load a gateway needs about ${gateway.toFixed(1)} cores, and it can use little more than one. Spread the clients over ` +
        'all servers, slow down the busiest writers, or migrate one prefix at a time, at a quiet hour.',
    );
  return lines;
}
