import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { consulVersion } from '../../test/support/real-consul.ts';
import { onLargeSite, onSmallSite, type Operation } from './operations.ts';
import { clients, range, Site } from './site.ts';

// `npm run bench -- breadth [--only PATTERN] [--seconds 1]`: the CPU that each operation takes at three gateways, and at three servers of
// the Consul of CONSUL_BIN. The sides take turns: a warm-up, and two rounds of so many seconds each. It needs Linux.

const { values } = parseArgs({
  options: { only: { type: 'string', default: '' }, seconds: { type: 'string', default: '1' } },
});
const roundMs = 1000 * Number(values.seconds);

interface Side {
  readonly site: Site;
  /** Rounds that do not count. Node compiles what runs often during its first seconds. */
  readonly warmUps: number;
  /** The share of a core that the servers take when idle. */
  idle: number;
  cpuMs: number;
  count: number;
}

/** Of the commands that have ended. */
function commandsCpuMs(): number {
  const fields = readFileSync('/proc/self/stat', 'latin1').split(') ').at(-1)?.split(' ') ?? [];
  return 10 * (Number(fields[13]) + Number(fields[14]));
}

async function measured(site: Site, work: () => Promise<unknown>): Promise<{ cpuMs: number; ms: number }> {
  const [beforeMs, beganMs] = [site.serversCpuMs() + commandsCpuMs(), performance.now()];
  await work();
  return { cpuMs: site.serversCpuMs() + commandsCpuMs() - beforeMs, ms: performance.now() - beganMs };
}

let calls = 0;

async function round(side: Side, operation: Operation, forMs: number): Promise<void> {
  const endMs = performance.now() + forMs;
  const client = async (at: number): Promise<void> => {
    do {
      await operation(side.site, ++calls, at);
      side.count += 1;
    } while (performance.now() < endMs);
  };
  // The pause lets the standbys finish.
  const all = (): Promise<void> =>
    Promise.all(range(operation.isAlone ? 1 : clients).map(client)).then(() => sleep(60));
  const { cpuMs, ms } = await measured(side.site, all);
  side.cpuMs += Math.max(0, cpuMs - side.idle * ms);
}

const sites = await Promise.all([Site.start('grapevine'), Site.start('consul')]);
const own: Side = { site: sites[0], warmUps: 2, idle: 0, cpuMs: 0, count: 0 };
const consul: Side = { site: sites[1], warmUps: 0.25, idle: 0, cpuMs: 0, count: 0 };
const ratios: number[] = [];
const shown = (figure: number): string => String(Number(figure.toPrecision(2)));
try {
  console.log(
    `| milliseconds of CPU | Grapevine | Consul ${consulVersion()} | ratio |\n| --- | --- | --- | --- |`,
  );
  for (const operations of [onSmallSite, onLargeSite]) {
    const chosen = Object.entries(operations).filter(([name]) => new RegExp(values.only).test(name));
    if (chosen.length === 0) continue;
    if (operations === onLargeSite) await Promise.all(sites.map((site) => site.grow()));
    // Right after their start or growth, servers are not idle.
    await sleep(10_000);
    for (const side of [own, consul]) {
      const { cpuMs, ms } = await measured(side.site, () => sleep(3000));
      side.idle = cpuMs / ms;
    }
    for (const [name, operation] of chosen) {
      for (const side of [consul, own]) {
        await round(side, operation, side.warmUps * roundMs);
        [side.cpuMs, side.count] = [0, 0];
      }
      for (const side of [own, consul, consul, own]) await round(side, operation, roundMs);
      const [ours, theirs] = [shown(own.cpuMs / own.count), shown(consul.cpuMs / consul.count)];
      ratios.push(Number(ours) / Number(theirs));
      console.log(`| ${name} | ${ours} | ${theirs} | ${shown(Number(ours) / Number(theirs))} |`);
    }
  }
  const [below, above] = [ratios.filter((ratio) => ratio < 1), ratios.filter((ratio) => ratio > 2)];
  console.log(
    `\nOf ${ratios.length} operations, ${below.length} take less CPU than at Consul, and ${above.length} more than twice as much.`,
  );
} finally {
  await Promise.all(sites.map(({ fleet }) => fleet.close()));
}
