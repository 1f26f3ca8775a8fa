import { phases } from '../src/state/migration/phases.ts';
import { startGateway, type GatewayProcess } from '../test/support/gateway-process.ts';
import { startRealConsul, type RealConsul } from '../test/support/real-consul.ts';
import { median } from './percentiles.ts';
import { wrk } from './wrk.ts';
import { mostGates } from '../test/support/skips.ts';

// `GRAPEVINE_BENCH_ONLY=permissions npm run bench`, and a part of `npm run bench`: what it costs to look at permissions. Two gateways have
// taken over all keys, one from a Consul with ACLs, the other from one without, and take turns. The token of the GETs has ten
// policies. Medians over the rounds; the ratio is taken round by round.

const rounds = Number(process.env['GRAPEVINE_BENCH_ROUNDS'] ?? 5);
const seconds = Number(process.env['GRAPEVINE_BENCH_SECONDS'] ?? 4);
const ratioMin = 0.9;
const policiesOfToken = 10;
const stepMsMax = 60_000;
const management = '5b3d5e1c-0000-4000-8000-000000000b0b';

async function put(url: string, path: string, body: object | string): Promise<string> {
  const response = await fetch(`${url}${path}`, {
    method: 'PUT',
    headers: { 'X-Consul-Token': management },
    body: typeof body === 'string' ? body : JSON.stringify(body),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`PUT ${path}: ${response.status} ${text}`);
  return text;
}

/** A token with ten policies, of which one allows to read the key. */
async function makeToken({ url }: RealConsul): Promise<string> {
  const policies: { readonly Name: string }[] = [];
  for (let i = 0; i < policiesOfToken; i++) {
    const prefix = i === 0 ? 'bench/' : `team-${i}/`;
    const rules = `key_prefix "${prefix}" { policy = "read" } service_prefix "team-${i}-" { policy = "write" }`;
    policies.push({ Name: `team-${i}` });
    await put(url, '/v1/acl/policy', { Name: `team-${i}`, Rules: rules });
  }
  const token = JSON.parse(await put(url, '/v1/acl/token', { Policies: policies })) as { SecretID: string };
  return token.SecretID;
}

/** A gateway that has taken over all keys of a Consul. */
async function takeOver(consul: RealConsul): Promise<GatewayProcess> {
  await put(consul.url, '/v1/kv/bench/single', 'hello');
  const gateway = await startGateway({
    args: ['-log-level=warn'],
    config: {
      acl: { tokens: { default: management } },
      migration: { source: consul.url, token: management },
    },
  });
  for (const phase of phases.slice(1)) {
    const order = { prefix: '', phase, skip: mostGates, reason: 'a benchmark' };
    const endMs = Date.now() + stepMsMax;
    for (let said = ''; !said.includes('"result":"done"');) {
      if (Date.now() > endMs) throw new Error(`no step to ${phase}: ${said}`);
      said = await put(gateway.url, '/v1/grapevine/migration/step', order).catch(String);
    }
  }
  return gateway;
}

const acl = { enabled: true, default_policy: 'deny', tokens: { master: management, default: management } };
const consuls = [await startRealConsul({ config: { acl } }), await startRealConsul()] as const;
const gateways: GatewayProcess[] = [];
try {
  const token = await makeToken(consuls[0]);
  for (const consul of consuls) gateways.push(await takeOver(consul));
  const measured = gateways.map(() => [] as number[]);
  for (let round = 0; round < rounds; round++) {
    for (const i of round % 2 === 0 ? [0, 1] : [1, 0]) {
      const options = { url: `${gateways[i]?.url}/v1/kv/bench/single`, connections: 64, seconds };
      measured[i]?.push((await wrk({ ...options, headers: { 'X-Consul-Token': token } })).perSecond);
    }
  }
  const [withAcls = [], without = []] = measured;
  const ratio = median(withAcls.map((value, i) => value / (without[i] ?? Number.NaN)));
  const verdict = ratio >= ratioMin ? 'reached' : `missed by ${Math.round((1 - ratio / ratioMin) * 100)} %`;
  console.log(
    `\nGET one key, 64 connections, a token with ${policiesOfToken} policies: ${Math.round(median(withAcls))} /s; ` +
      `without ACLs: ${Math.round(median(without))} /s; ratio ${ratio.toFixed(2)}, goal ${ratioMin}: ${verdict}`,
  );
  if (ratio < ratioMin) process.exitCode = 1;
} finally {
  await Promise.all([...gateways, ...consuls].map((agent) => agent.stop()));
}
