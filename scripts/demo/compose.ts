import { setTimeout as sleep } from 'node:timers/promises';
import { LiveClients } from './clients.ts';
import { fillWithBelievableData } from './data.ts';
import { ask, askJson, until } from './requests.ts';

// The services `seed URL` and `work URL…` of docker-compose.yml. Node runs this file as it is, from a mount of this directory
// alone, so it and its imports use nothing outside of it.

const prefix = 'app/';
const startMsMax = 120_000;
const [job, ...urls] = process.argv.slice(2);
const [first = ''] = urls;
const list = `${first}/v1/kv/${prefix}?keys`;

if (job === 'seed') {
  // Every `docker compose up` runs this, and after a cutover nobody may write at Consul.
  if ((await ask('GET', list)).status === 404) await fillWithBelievableData(first);
  console.log('Consul has the data of the demo.');
} else {
  await until(async () => (await ask('GET', list)).status === 200, startMsMax);
  const clients = new LiveClients({
    clients: urls.map((_, at) => ({
      name: `client-${at}`,
      token: '',
      urls: [...urls.slice(at), ...urls.slice(0, at)],
    })),
    prefix,
    settings: (await askJson<string[]>(list)).filter((key) => !key.startsWith(`${prefix}carts/`)),
    thinkMs: 100,
  });
  clients.start();
  for (let round = 0; ; round += 1) {
    await ask('GET', `${urls[round % urls.length]}/v1/health/service/web?passing`).catch(() => undefined);
    await sleep(500);
    const { writes, reads, failed } = clients.counts;
    if (round % 10 === 0)
      console.log(`${writes} writes acknowledged, ${reads} reads, ${failed} requests failed`);
  }
}
