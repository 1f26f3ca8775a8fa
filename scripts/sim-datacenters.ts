import { isDeepStrictEqual, parseArgs } from 'node:util';
import { runBadHome, runFaults } from '../test/sim/sharing/run.ts';

// `npm run sim -- datacenters --seeds 20 --from 1 --datacenters 30 --seconds 60`: sharing between datacenters in virtual time.

const text = (byDefault: number) => ({ type: 'string', default: String(byDefault) }) as const;
const { values } = parseArgs({
  options: { seeds: text(5), from: text(1), datacenters: text(30), seconds: text(60) },
});
const [from, seeds] = [Number(values.from), Number(values.seeds)];
const plan = { seed: from, datacenters: Number(values.datacenters), seconds: Number(values.seconds) };

for (let seed = from; seed < from + seeds; seed++) {
  const problems = await runFaults({ ...plan, seed });
  console.log(`seed ${seed}: ${problems.length === 0 ? 'ok' : problems.join('; ')}`);
  if (problems.length > 0) process.exitCode = 1;
}

const well = await runBadHome(plan, 'well');
for (const how of ['well', 'flood', 'poison'] as const) {
  const { arrivalsMs, ageMsMax, copied } = how === 'well' ? well : await runBadHome(plan, how);
  const isSame = isDeepStrictEqual(arrivalsMs, well.arrivalsMs);
  console.log(
    `dc1 ${how}: ${arrivalsMs.length} changes of the others arrived in ${arrivalsMs[arrivalsMs.length >> 1]} ms (median), ` +
      `${arrivalsMs.at(-1)} ms at most${isSame ? '' : ', NOT as without it'}; their oldest copy was ${ageMsMax} ms old; ` +
      `dc0 took ${copied.rows} rows of dc1 and skipped ${copied.skipped}`,
  );
  if (!isSame || copied.foreign > 0) process.exitCode = 1;
}
