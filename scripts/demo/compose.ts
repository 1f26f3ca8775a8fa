import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { LiveClients } from './clients.ts';
import { fillWithBelievableData } from './data.ts';
import { ask, askJson, operatorToken, until } from './requests.ts';

// The services `seed URL POLICY-FILE` and `work URL…` of docker-compose.yml. Node runs this file as it is, from a mount of this directory
// alone, so it and its imports use nothing outside of it.

const prefix = 'app/';
const startMsMax = 120_000;
const [job, ...urls] = process.argv.slice(2);
const [first = ''] = urls;
const list = `${first}/v1/kv/${prefix}?keys`;

const secretIn = (file: string): string => readFileSync(file, 'utf8').trim();
process.env['CONSUL_HTTP_TOKEN'] = secretIn('root.token');

async function createMigrationToken(policyFile: string): Promise<void> {
  const SecretID = secretIn('migration.token');
  if ((await ask('GET', `${first}/v1/acl/token/self`, undefined, SecretID)).status === 200) return;
  const policy = { Name: 'migration', Rules: readFileSync(policyFile, 'utf8') };
  await ask('PUT', `${first}/v1/acl/policy`, JSON.stringify(policy));
  const token = { SecretID, Policies: [{ Name: policy.Name }] };
  const { status, text } = await ask('PUT', `${first}/v1/acl/token`, JSON.stringify(token));
  if (status !== 200) throw new Error(`Consul refuses the migration token: ${status} ${text}`);
}

if (job === 'seed') {
  await createMigrationToken(urls[1] ?? '');
  // Every `docker compose up` runs this, and after a cutover nobody may write at Consul.
  if ((await ask('GET', list)).status === 404) await fillWithBelievableData(first);
  console.log('Consul has the data of the demo.');
} else {
  await until(async () => (await ask('GET', list)).status === 200, startMsMax);
  const clients = new LiveClients({
    clients: urls.map((_, at) => ({
      name: `client-${at}`,
      token: operatorToken(),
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
