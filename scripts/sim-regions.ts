import { Command } from 'commander';
import { put } from '../test/node/machine.ts';
import type { QuietFleet } from '../test/sim/lib/quiet-fleet.ts';
import { makeRegional, regionsOfThree } from '../test/sim/lib/regions.ts';

// `npm run sim -- regions`: counts messages and bytes. docs/development/benchmarks.md has the bytes.

const command = new Command('npm run sim -- regions')
  .description('Counts the messages and bytes of simulated fleets with a group of three in each region.')
  .argument('[regions...]', 'sizes of the fleets, from 2 to 30; default: 3, 10 and 30')
  .parse();
const sizes = command.args.length === 0 ? [3, 10, 30] : command.args.map(Number);
if (!sizes.every((size) => Number.isInteger(size) && size >= 2 && size <= 30))
  command.error('A fleet has 2 to 30 regions.');

const [seconds, requests] = [20, 100];

/** All messages, those between regions, and the bytes of those. */
function sent({ fleet }: QuietFleet): readonly number[] {
  return (['sentMessages', 'wanMessages', 'wanBytes'] as const).map((name) =>
    fleet.gateways.reduce((sum, gateway) => sum + fleet.network.trafficOf(gateway)[name], 0),
  );
}

const minus = (a: readonly number[], b: readonly number[]): readonly number[] =>
  a.map((each, i) => each - (b[i] ?? 0));
const per = (counts: readonly number[], divisor: number): string =>
  counts.map((each) => Math.max(0, Math.round(each / divisor)).toLocaleString('en')).join('; ');

async function measure(regions: number): Promise<Readonly<Record<string, string>>> {
  const quiet = await regionsOfThree(regions);
  await quiet.pass(30_000);
  const start = sent(quiet);
  await quiet.pass(seconds * 1000);
  const idle = minus(sent(quiet), start);
  /** Requests run one after another, so that none shares a message. The idle traffic of their time is subtracted. */
  const cost = async (
    kind: string,
    request: (n: number) => Promise<{ kind: string }> | { kind: string },
    pauseMs = 0,
  ): Promise<string> => {
    const [before, startMs] = [sent(quiet), quiet.fleet.nowMs];
    for (let n = 0; n < requests; n++) {
      const outcome = await quiet.result(request(n));
      if (outcome.kind !== kind) throw new Error(JSON.stringify(outcome));
      await quiet.pass(pauseMs);
    }
    const share = (quiet.fleet.nowMs - startMs) / (seconds * 1000);
    return per(
      minus(
        minus(sent(quiet), before),
        idle.map((each) => each * share),
      ),
      requests,
    );
  };
  const server = quiet.at(1);
  const { port } = server.process;
  const read = (): Promise<string> =>
    cost('confirmed', () => port.confirm(port.clientScope({ kind: 'catalog' })));
  const everywhere = await read();
  makeRegional(server);
  return {
    'an idle server, each second': per(idle, seconds * 3 * regions),
    'a `?consistent` read of the catalog': everywhere,
    'the same with `regional`': await read(),
    'a write of 100 bytes': await cost(
      'kv',
      (n) => quiet.send(server, put('r1/k', String(n).padEnd(100))),
      300,
    ),
  };
}

const columns: Readonly<Record<string, string>>[] = [];
for (const size of sizes) columns.push(await measure(size));
const print = (...texts: readonly unknown[]): void => console.log(`| ${texts.join(' | ')} |`);
print('messages; those on the WAN; their bytes', ...sizes.map((size) => `${size} regions`));
print('---', ...sizes.map(() => '---'));
for (const name of Object.keys(columns[0] ?? {})) print(name, ...columns.map((column) => column[name]));
