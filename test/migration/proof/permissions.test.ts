import { Resolver } from 'node:dns/promises';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import { authorityOf, phases, readerOf, type Phase } from '../../../src/state/migration/phases.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import { contents, gist, policyTexts, reads, writes } from '../../compat/acl/permissions-requests.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { mostGates } from '../../support/skips.ts';

jest.setTimeout(600_000);

const management = '5b3d5e1c-0000-4000-8000-00000000dddd';
/** Of requests without a token, and of questions by DNS. Its policy changes with each run. */
const defaultToken = '5b3d5e1c-0000-4000-8000-00000000aaaa';
/** What the support code of the tests asks without a token. */
const needed = 'operator = "read" agent_prefix "" { policy = "read" } key "_gw/absent" { policy = "read" }';
const runsPerPhase = 5;
/** How long a gateway goes by the permissions that it knows. */
const ttlMs = 200;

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
    ...(token === '' ? {} : { headers: { 'X-Consul-Token': token } }),
    ...(body === undefined ? {} : { body: typeof body === 'string' ? body : JSON.stringify(body) }),
  });
  return { status: response.status, text: await response.text() };
}

/** What an answer shows of the clients' own keys and entries. The migration keeps keys at Consul that gateways do not list. */
function shownOf(path: string, { status, text }: Answer): unknown {
  const [found, names] = gist(status, text) as readonly [number, unknown];
  // After the cutover a session is on the node of the gateway that keeps it.
  if (path.startsWith('/v1/session/') && Array.isArray(names)) {
    return [found, (names as string[]).filter((name) => name === 'one' || name === 'two')];
  }
  if (!/^\/v1\/kv\/.*\?(?:keys|recurse)/.test(path) || (found !== 200 && found !== 404))
    return [found, names];
  return (Array.isArray(names) ? (names as string[]) : []).filter((name) => !name.startsWith('_gw/'));
}

const names = ['a.service.consul', 'ab.service.consul', 'b.service.consul', 'a.node.consul', 'b.node.consul'];

/** What DNS shows of the names: which exist, and how many addresses and instances they have. */
async function namesAt(port: number): Promise<readonly string[]> {
  const resolver = new Resolver({ timeout: 5000, tries: 2 });
  resolver.setServers([`127.0.0.1:${port}`]);
  const seen = async (what: string, answer: Promise<readonly unknown[]>): Promise<string> =>
    answer.then(
      (found) => `${what}: ${found.length}`,
      (error: { readonly code: string }) => `${what}: ${error.code}`,
    );
  return Promise.all(
    names.flatMap((name) => [
      seen(`${name} A`, resolver.resolve4(name)),
      seen(`${name} SRV`, resolver.resolveSrv(name)),
    ]),
  );
}

describeRealConsul('permissions while a Consul with ACLs is moved', () => {
  let consul: RealConsul;
  let fleet: FleetProcess;
  let policies = 0;

  const policyWith = async (Rules: string): Promise<string> => {
    const { status, text } = await ask(consul.url, 'PUT', '/v1/acl/policy', {
      Name: `p${(policies += 1)}`,
      Rules,
    });
    expect([status, text]).toEqual([200, expect.any(String)]);
    return (JSON.parse(text) as { readonly ID: string }).ID;
  };
  const setDefaultPermissions = async (rules: string): Promise<void> => {
    const ID = await policyWith(`${rules}\n${needed}`);
    const { text } = await ask(consul.url, 'GET', '/v1/acl/token/self', undefined, defaultToken);
    const { AccessorID } = JSON.parse(text) as { readonly AccessorID: string };
    const path = `/v1/acl/token/${AccessorID}`;
    expect((await ask(consul.url, 'PUT', path, { Policies: [{ ID }] })).status).toBe(200);
  };

  beforeAll(async () => {
    consul = await startRealConsul({
      config: {
        acl: {
          enabled: true,
          default_policy: 'deny',
          tokens: { master: management, agent: management, default: management },
        },
      },
    });
    for (const [method, path, body] of contents) {
      expect((await ask(consul.url, method, path, body)).status).toBe(200);
    }
    for (const n of [1, 2]) {
      await ask(consul.url, 'PUT', `/v1/kv/needle-${n}`, 'hidden');
      const Service = { Service: `needle-${n}`, Port: 80, Tags: ['hidden'] };
      const entry = { Node: `needle-${n}`, Address: '127.0.0.9', NodeMeta: { a: 'hidden' }, Service };
      await ask(consul.url, 'PUT', '/v1/catalog/register', entry);
    }
    const all = await policyWith(needed);
    const token = { SecretID: defaultToken, Policies: [{ ID: all }] };
    expect((await ask(consul.url, 'PUT', '/v1/acl/token', token)).status).toBe(200);
    await ask(consul.url, 'PUT', '/v1/agent/token/default', { Token: defaultToken });
    const ttl = { token_ttl: `${ttlMs}ms`, policy_ttl: `${ttlMs}ms`, role_ttl: `${ttlMs}ms` };
    const config = { acl: { ...ttl, tokens: { default: defaultToken } } };
    fleet = await FleetProcess.start({ regions: [], config });
    const migration = { source: [consul.url], token: management };
    await fleet.add({ name: 'g1', region: 'eu', config: { bootstrap: true, migration } });
    await fleet.add({ name: 'g2', region: 'eu' });
  });
  afterAll(async () => {
    await fleet?.close();
    await consul?.stop();
  });

  const stepTo = async (phase: Phase): Promise<void> => {
    for (const kind of ['catalog', 'kv']) {
      const order = { prefix: '', kind, phase, skip: mostGates, reason: 'a test' };
      let last = '';
      await fleet.until(`${kind} is in ${phase}: ${last}`, async () => {
        const { text } = await ask(
          (fleet.gateways[0] as FleetGateway).agent.url,
          'PUT',
          '/v1/grapevine/migration/step',
          order,
        );
        last = text;
        return text.includes('"result":"done"') || text.includes('already in phase');
      });
    }
  };

  test.each(phases)('in %s a gateway shows and changes neither more nor less than Consul', async (phase) => {
    if (phase !== 'passthrough') await stepTo(phase);
    const [first, second] = fleet.gateways as [FleetGateway, FleetGateway];
    const { text: listed } = await ask(consul.url, 'GET', '/v1/session/list');
    const renewals = (JSON.parse(listed) as readonly { readonly ID: string; readonly Name: string }[])
      .filter(({ Name }) => Name === 'one' || Name === 'two')
      .map(({ ID }) => ['PUT', `/v1/session/renew/${ID}`, undefined] as const);
    const isOfNode = (path: string): boolean => path.startsWith('/v1/session/node/');
    const asked = authorityOf(phase) === 'here' ? reads.filter((path) => !isOfNode(path)) : reads;
    // In local-reads the gateways serve only the stale reads of keys.
    const isOfKeys = (path: string): boolean => path.startsWith('/v1/kv/');
    const stale = asked
      .filter((path) => phase === 'local-reads' && isOfKeys(path))
      .map((path) => `${path}${path.includes('?') ? '&' : '?'}stale`);
    const requests = [
      ...[...asked, ...stale].map((path) => ['GET', path, undefined] as const),
      ...writes,
      ...renewals,
    ];
    const property = fc.property(policyTexts, policyTexts, async (text, ofAnybody) => {
      await setDefaultPermissions(ofAnybody);
      await new Promise((resolve) => setTimeout(resolve, ttlMs + 20));
      const ID = await policyWith(text);
      const created = await ask(consul.url, 'PUT', '/v1/acl/token', { Policies: [{ ID }] });
      const { SecretID: own } = JSON.parse(created.text) as { readonly SecretID: string };
      for (const token of [own, '']) {
        const compare = async ([method, path, body]: (typeof requests)[number]): Promise<void> => {
          // A gateway without a source answers only what is decided or read here.
          // Consul answers about sessions until everything is decided here.
          const isReadAtGateway =
            method === 'GET' &&
            !path.startsWith('/v1/session/') &&
            (!isOfKeys(path) || path.endsWith('stale'));
          const side = isReadAtGateway ? readerOf(phase) : authorityOf(phase);
          const urls = [consul.url, first.agent.url, ...(side === 'here' ? [second.agent.url] : [])];
          const [there, ...here] = await Promise.all(urls.map((url) => ask(url, method, path, body, token)));
          const wanted = shownOf(path, there as Answer);
          for (const answer of here) {
            expect([method, path, token, shownOf(path, answer)]).toEqual([method, path, token, wanted]);
          }
        };
        await Promise.all(requests.filter(([method]) => method === 'GET').map(compare));
        for (const write of requests.filter(([method]) => method !== 'GET')) await compare(write);
      }
      const shown = await namesAt(consul.ports.dns);
      for (const { agent } of readerOf(phase) === 'here' ? [first, second] : [first]) {
        // What Consul said of a name counts for a second.
        const endMs = Date.now() + 3000;
        let here = await namesAt(agent.ports.dns);
        while (here.join() !== shown.join() && Date.now() < endMs) here = await namesAt(agent.ports.dns);
        expect(here).toEqual(shown);
      }
    });
    await fc.assert(property, {
      numRuns: runsPerPhase,
      seed: 5,
      endOnFailure: true,
    });
  });

  test('in the end no endpoint shows anything to a stranger, or does what one asks', async () => {
    const [{ agent }] = fleet.gateways as [FleetGateway];
    const { text: created } = await ask(agent.url, 'PUT', '/v1/session/create', {});
    const { ID: session } = JSON.parse(created) as { readonly ID: string };
    const endless = /^\/v1\/agent\/(?:monitor|metrics\/stream)$/;
    for (const { path, methods } of routeTable.filter((route) => !endless.test(route.path))) {
      // Destroying a session that does not exist succeeds for anybody, as in Consul.
      const url = path.endsWith('/') ? path + (path === '/v1/session/destroy/' ? session : 'needle-1') : path;
      const all = Object.keys(methods).flatMap<readonly [method: string, query: string]>((method) =>
        method === 'GET' && path === '/v1/kv/'
          ? ['?recurse', '?keys', ''].map((query) => [method, query] as const)
          : [[method, '']],
      );
      for (const [method, query] of all) {
        const body = method === 'GET' ? undefined : '{}';
        const { status, text } = await ask(agent.url, method, `${url}${query}`, body, 'anonymous');
        const shows = /hidden(?!>)|needle-2/.test(text);
        expect([method, path, shows || (method !== 'GET' && status < 300)]).toEqual([method, path, false]);
      }
    }
  });
});
