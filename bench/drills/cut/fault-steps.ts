import { setTimeout as delay } from 'node:timers/promises';
import { Rng } from '../../../test/sim/lib/rng.ts';
import { seed } from '../../../test/support/seed.ts';
import type { Machine } from '../../../test/site/site.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { runLoad, storeFiles, storeLargePrefix } from '../run-load.ts';
import type { Step } from './day.ts';
import { requestsWith } from './losses.ts';

const rng = new Rng(`faults ${seed}`);

/** The gateway is in one of these units, by its layout and by whether the site has finished. */
function signalGateway({ system }: Machine, signal: string): Promise<string> {
  return system.run(`for unit in grapevine grapevine-agent consul; do ! systemctl is-active --quiet $unit || break; done
    kill -${signal} $(systemctl show -p MainPID --value $unit)`);
}

const faults: readonly Omit<Step, 'name'>[] = [
  {
    claim: 'A gateway in eu is killed, which costs only requests',
    mayLose: () => requestsWith(/./),
    async run({ gateways }) {
      const killed = rng.pick(gateways.eu);
      await signalGateway(killed, 'KILL');
      await delay(1000);
      await eventually(async () => (await killed.api.get('/v1/grapevine/ready')).status === 200);
    },
  },
  {
    claim: 'All gateways in eu stand still for 5 s, which is longer than a resolver waits',
    // A resolver that tries twice gives up after 5 to 7 s. The hosts take refuge in us, whose indexes may not match in eu.
    mayLose: () => ({ ...requestsWith(/^DNS/), lookUps: true, indexes: true }),
    async run({ gateways }) {
      await Promise.all(gateways.eu.map((each) => signalGateway(each, 'STOP')));
      await delay(5000);
      await Promise.all(gateways.eu.map((each) => signalGateway(each, 'CONT')));
      // A query that began in the stall times out after it.
      await delay(3000);
    },
  },
  {
    claim: '40 clients of a host in eu list 10,000 keys',
    async run({ hosts: { inEu } }) {
      await storeLargePrefix(inEu.api);
      await runLoad({ load: 'lists', url: inEu.url });
    },
  },
  {
    claim: '24 clients of a host in eu fetch 12 MB over slow links',
    async run({ hosts: { inEu } }) {
      await storeFiles(inEu.api);
      await runLoad({ load: 'slow-readers', url: inEu.url });
    },
  },
];

/** A step with the fault that the seed chooses. */
export function fault(name: string): Step {
  return { name, isFor: ({ isSmall }) => !isSmall, ...rng.pick(faults) };
}
