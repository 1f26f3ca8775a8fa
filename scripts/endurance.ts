import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { Clients, type Story } from '../test/endurance/clients.ts';
import {
  type Product,
  Service,
  setLine,
  startFarServer,
  watchdogMs,
  wire,
} from '../test/endurance/machine.ts';
import { TestAuthority } from '../test/support/certificates.ts';
import { gatewayCommand } from '../test/support/gateway-process.ts';
import { consulBinary } from '../test/support/real-consul.ts';

// `npm run chaos -- endurance`: a gateway and a real Consul as services of one machine, on which much goes wrong. Clients of both must
// see the same.

const options = new Command('npm run chaos -- endurance')
  .description(
    'Runs a gateway and a real Consul as services of a stand-in for systemd, each with a second agent on another host, and ' +
      "clients at both. The gateway's clock is set an hour ahead, then an hour back; the certificate is renewed; the network is " +
      'taken away and given back. Fails when clients see other things at the gateway than at Consul. It needs Linux, and makes ' +
      'networks and mounts of its own.',
  )
  .option('--minutes <n>', 'how long at least', Number, 10)
  .option('--inside', 'the networks are made already')
  .parse()
  .opts<{ minutes: number; inside?: true }>();

const hourMs = 3_600_000;

/** How long clients may take to see a change, on a busy machine. */
const seenMs = 120_000;

if (options.inside !== true) {
  const place = ['--map-root-user', '--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  const again = [process.execPath, ...process.execArgv, ...process.argv.slice(1), '--inside'];
  const { status } = spawnSync('unshare', [...place, ...again], { stdio: 'inherit' });
  process.exit(status ?? 1);
}

const products: readonly Product[] = [
  { name: 'consul', command: [consulBinary()], net: 1 },
  { name: 'grapevine', command: gatewayCommand(), net: 2 },
];
const place = mkdtempSync(join(tmpdir(), 'grapevine-endurance-'));
const authority = new TestAuthority();
const startMs = performance.now();
const problems: string[] = [];

wire(products);
const farServer = startFarServer();
const services = await Promise.all(
  products.map((product) => {
    mkdirSync(join(place, product.name));
    return Service.start(product, join(place, product.name), authority);
  }),
);
const clients = products.map((product) => new Clients(product, authority.caFile));
await Promise.all(clients.map((each) => each.start()));
const all = (subject: string, state: string): Promise<unknown> =>
  Promise.all(clients.map((each) => each.see(subject, state, seenMs)));

/** What happens on this machine, and what clients see of it. */
const events: readonly (readonly [string, () => Promise<unknown>])[] = [
  [
    'all is well',
    async () => {
      await all('the far member', 'alive');
      await all('the far node', 'passing');
      await all('the HTTP check', 'passing');
      await all('the certificate', 'first');
      for (const each of clients) each.forget();
    },
  ],
  ['the clock is an hour ahead', async () => services.forEach((service) => service.stepClock(hourMs))],
  ['the clock is an hour behind', async () => services.forEach((service) => service.stepClock(-hourMs))],
  [
    'the certificate is renewed',
    async () => {
      for (const service of services) service.renewCertificate(authority);
      await all('the certificate', 'second');
    },
  ],
  [
    'the network is taken away',
    async () => {
      setLine('down');
      await all('the HTTP check', 'critical');
      await all('the far member', 'failed');
      await all('the far node', 'critical');
    },
  ],
  [
    'the network is back',
    async () => {
      setLine('up');
      await all('the far member', 'alive');
      await all('the far node', 'passing');
      await all('the HTTP check', 'passing');
    },
  ],
  ['the clock is right again', async () => services.forEach((service) => service.stepClock(0))],
];

try {
  for (const [name, happen] of events) {
    const beganMs = performance.now();
    console.log(`${Math.round((beganMs - startMs) / 1000)} s: ${name}`);
    const beats = services.map((service) => service.beats);
    await happen();
    // Long enough for a session, a TTL check and the watchdog to run out.
    const lastsMs = Math.max((options.minutes * 60_000) / events.length, watchdogMs);
    await new Promise((resolve) => setTimeout(resolve, Math.max(0, lastsMs - (performance.now() - beganMs))));
    if (services[1]?.beats === beats[1]) problems.push(`systemd heard nothing while ${name}`);
  }
} catch (error) {
  problems.push(error instanceof Error ? error.message : String(error));
}
const [theirs = {}, ours = {}]: readonly Story[] = await Promise.all(clients.map((each) => each.stop()));
for (const [subject, states] of Object.entries(theirs)) {
  const [there, here] = [states.join(', '), ours[subject]?.join(', ')];
  console.log(`${subject}: ${there}`);
  if (there !== here) problems.push(`${subject} at the gateway: ${here}`);
}
for (const service of services) {
  const code = await service.stop();
  // Consul itself ends with 1 where it has not left its cluster.
  if (code !== 0 && service.product.name === 'grapevine')
    problems.push(`${service.product.name} ended with ${code}`);
}
farServer.kill();
authority.remove();
for (const problem of problems) console.error(problem);
if (problems.length === 0) rmSync(place, { recursive: true, force: true });
else console.error(`logs are in ${place}`);
console.log(
  `${problems.length === 0 ? 'Clients of both saw the same' : 'It failed'}, in ${Math.round((performance.now() - startMs) / 1000)} s.`,
);
process.exit(problems.length === 0 ? 0 : 1);
