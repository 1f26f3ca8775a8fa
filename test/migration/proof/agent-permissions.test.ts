import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import { startGateway, type GatewayProcess } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

jest.setTimeout(240_000);

const management = '5b3d5e1c-0000-4000-8000-00000000ffff';

interface Answer {
  readonly status: number;
  readonly text: string;
}

async function ask(
  url: string,
  method: string,
  path: string,
  body?: unknown,
  token = management,
): Promise<Answer> {
  const response = await fetch(`${url}${path}`, {
    method,
    headers: { 'X-Consul-Token': token },
    ...(body === undefined ? {} : { body: JSON.stringify(body) }),
  });
  return { status: response.status, text: await response.text() };
}

const check = (ID: string): object => ({ ID, Name: ID, TTL: '600s', Status: 'passing' });
const service = (name: string): object => ({
  ID: `own-${name}`,
  Name: name,
  Port: 80,
  Check: { CheckID: `of-${name}`, TTL: '600s', Status: 'passing' },
});

/** What both agents have, as requests that write it. */
const contents: readonly (readonly [path: string, body: unknown])[] = [
  ['/v1/agent/service/register', service('a')],
  ['/v1/agent/service/register', service('b')],
  ['/v1/agent/check/register', check('on-node')],
  ['/v1/event/fire/a', 'x'],
  ['/v1/event/fire/b', 'x'],
];

const reads = [
  ...['agent/services', 'agent/checks', 'agent/service/own-a', 'agent/service/own-b', 'agent/self'],
  ...['agent/health/service/id/own-a', 'agent/health/service/name/b', 'agent/metrics', 'agent/host'],
  ...['event/list', 'operator/raft/configuration', 'operator/autopilot/configuration', 'operator/keyring'],
  ...['query', 'coordinate/nodes', 'agent/service/none'],
].map((path) => ['GET', `/v1/${path}`, undefined] as const);

/** What is allowed writes again what is there. */
const writes = [
  ...contents.map(([path, body]) => ['PUT', path, body] as const),
  ['PUT', '/v1/agent/check/pass/of-a', undefined],
  ['PUT', '/v1/agent/check/pass/on-node', undefined],
  ['PUT', '/v1/agent/service/maintenance/own-b?enable=false', undefined],
  ['PUT', '/v1/agent/maintenance?enable=false', undefined],
  ['PUT', '/v1/agent/force-leave/nobody', undefined],
  ['PUT', '/v1/agent/reload', undefined],
] as const;

/** The status, and which of the entries above an answer names. */
function gist({ status, text }: Answer): unknown {
  // Consul 1.8 denies the keyring with 500, newer ones with 403.
  if (status === 500 && /keyring denied/i.test(text)) return [403, true];
  // Consul has allowed the request, and cannot render its metrics while a gauge is still NaN.
  if (status === 500 && text.includes('unsupported value: NaN')) return [200, []];
  if (status !== 200) return [status, /denied/i.test(text)];
  const found = text.matchAll(/"(?:Service|ServiceName|CheckID|Name)":"((?:own-|of-)?[ab]|on-node)"/g);
  return [status, [...new Set([...found].map(([, name]) => name))].toSorted()];
}

// The two nodes are called `na` and `nb`: a rule is for both of them, or for neither.
const rule = fc
  .tuple(
    fc.constantFrom('service', 'node', 'agent', 'event', 'query'),
    fc.constantFrom('', '_prefix'),
    fc.constantFrom('', 'a', 'b', 'n'),
    fc.constantFrom('deny', 'read', 'write'),
  )
  .map(([kind, prefix, name, policy]) => `${kind}${prefix} "${name}" { policy = "${policy}" }`);
const plainRule = fc
  .tuple(fc.constantFrom('operator', 'keyring'), fc.constantFrom('deny', 'read', 'write'))
  .map(([kind, policy]) => `${kind} = "${policy}"`);

describeRealConsul('permissions at an agent', () => {
  let consul: RealConsul;
  let gateway: GatewayProcess;

  beforeAll(async () => {
    const tokens = { master: management, agent: management, default: management };
    const acl = { enabled: true, default_policy: 'deny', tokens };
    consul = await startRealConsul({ config: { node_name: 'na', acl } });
    gateway = await startGateway({
      config: {
        node_name: 'nb',
        acl: { tokens: { default: management } },
        migration: { source: consul.url, token: management },
      },
    });
    for (const { url } of [consul, gateway]) {
      for (const [path, body] of contents) {
        expect([path, await ask(url, 'PUT', path, body)]).toMatchObject([path, { status: 200 }]);
      }
    }
  });
  afterAll(async () => {
    await gateway?.stop();
    await consul?.stop();
  });

  test("a gateway's agent shows and does what Consul's agent shows and does, whatever the policy", async () => {
    let made = 0;
    // Today's Consul refuses a policy that sets an attribute twice.
    const plainRules = fc.uniqueArray(plainRule, { selector: (text) => text.split(' ')[0], maxLength: 2 });
    const rules = fc.tuple(fc.array(rule, { maxLength: 7 }), plainRules).map((both) => both.flat());
    const property = fc.property(rules, async (all) => {
      const policy = { Name: `p${(made += 1)}`, Rules: all.join('\n') };
      const { ID } = JSON.parse((await ask(consul.url, 'PUT', '/v1/acl/policy', policy)).text) as {
        ID: string;
      };
      const created = await ask(consul.url, 'PUT', '/v1/acl/token', { Policies: [{ ID }] });
      const { SecretID: token } = JSON.parse(created.text) as { readonly SecretID: string };
      for (const [method, path, body] of [...reads, ...writes]) {
        const there = await ask(consul.url, method, path, body, token);
        const here = await ask(gateway.url, method, path, body, token);
        expect([method, path, gist(here)]).toEqual([method, path, gist(there)]);
      }
    });
    await fc.assert(property, { numRuns: 25, seed: 3, endOnFailure: true });
  });
});
