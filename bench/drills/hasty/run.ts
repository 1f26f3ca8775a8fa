import { Rng } from '../../../test/sim/lib/rng.ts';
import { consulVersion } from '../../../test/support/real-consul.ts';
import { HastyOperator } from './operator.ts';
import { Site } from './site.ts';

// `npm run chaos -- hasty-operator [SEED…]`: a whole migration by an operator who has read nothing. See docs/development/drills.md.

const seeds = process.argv.length > 2 ? process.argv.slice(2) : ['1', '2', '3'];

// The harness waits for its processes without keeping this one alive.
const alive = setInterval(() => undefined, 60_000);

for (const seed of seeds) {
  const [site, startMs] = [new Site(), performance.now()];
  try {
    await site.start();
    await new HastyOperator(site, new Rng(seed)).migrate();
    const harms = await site.turnConsulOff();
    const minutes = Math.round((performance.now() - startMs) / 60_000);
    console.log(
      `seed ${seed}, Consul ${consulVersion()}, ${minutes} min: ${harms.length === 0 ? 'no harm' : `HARM\n  ${harms.join('\n  ')}`}`,
    );
    if (harms.length > 0) process.exitCode = 1;
  } finally {
    await site.close();
  }
}
clearInterval(alive);
