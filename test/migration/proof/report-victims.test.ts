import { randomUUID } from 'node:crypto';
import { NOTFOUND } from 'node:dns/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { resolverFor } from '../../support/resolver.ts';
import { compareReports } from '../../../migration/report/diff.ts';
import type { Report } from '../../../migration/report/model.ts';
import { comparisonText } from '../../../migration/report/report-text.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { must } from '../../../src/kernel/assert.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';

const base = '/v1/grapevine/migration';
const testMsMax = 240_000;
const requests = 30;
const catalogRules = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }';

async function repeat(times: number, work: (n: number) => Promise<unknown>): Promise<void> {
  for (let n = 0; n < times; n += 1) await work(n);
}

const diffText = (a: Report, b: Report): string => comparisonText(compareReports(a, b, defaultThresholds));

// These tests share their processes, and each goes on from the one before.
describeRealConsul('who is harmed on the reference fleet, with a light agent and a balancer', () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  let host: Machine;
  let operator: FleetClient;
  /** Behind the balancer. */
  let busy: FleetClient;
  let billing: FleetClient;
  let shop: FleetClient;
  let dnsServer: string;
  const clients: FleetClient[] = [];
  let clean: Report;
  /** The DNS answers that the light agent has given in the present window. */
  let answered = 0;

  const report = (client = operator, query = '?reveal'): Promise<Report> =>
    client.json(`${base}/report${query}`);

  async function lookUp(name = 'web'): Promise<boolean> {
    const result = await resolverFor(dnsServer, 20_000)
      .resolve4(`${name}.service.consul`)
      .then(
        () => 'found',
        ({ code }: NodeJS.ErrnoException) => code,
      );
    if (result === 'found' || result === NOTFOUND) answered += 1;
    return result === 'found';
  }

  /** A light agent sends its counts with its heartbeats. This waits for a report that has all of them. */
  async function completeReport(): Promise<Report> {
    let made = clean;
    await eventually(async () => {
      made = await report();
      const { counts = {} } = made.subjects?.rows.find(({ name }) => name === host.name) ?? {};
      const answers = Object.entries(counts).filter(([key]) => key.startsWith('dns:'));
      return (
        made.coverage?.absent?.length === 0 && answers.reduce((sum, [, count]) => sum + count, 0) >= answered
      );
    }, 60_000);
    return made;
  }

  function balanced(token: string): FleetClient {
    return must(clients[clients.push(new FleetClient(fleet.balancer.url, { token })) - 1]);
  }

  async function clientWith(name: string, rules: string): Promise<FleetClient> {
    const secret = randomUUID();
    await operator.json('/v1/acl/policy', { Name: name, Rules: rules });
    await operator.json('/v1/acl/token', { SecretID: secret, Description: name, Policies: [{ Name: name }] });
    return balanced(secret);
  }

  async function setRules(name: string, rules: string): Promise<void> {
    const { ID } = await operator.json<{ ID: string }>(`/v1/acl/policy/name/${name}`);
    await operator.json(`/v1/acl/policy/${ID}`, { Name: name, Rules: rules });
  }

  /** Waits until three requests in a row, one at each gateway, give that result. */
  function untilEverywhere(holds: () => Promise<boolean>): Promise<void> {
    return eventually(async () => (await holds()) && (await holds()) && holds(), 90_000);
  }

  /** A new window with the same requests as every other. The busy client gets 404 and 403 all the time. */
  async function window(more?: () => Promise<void>): Promise<Report> {
    // Answers to earlier look-ups would be counted in the new window.
    await completeReport();
    await operator.json(`${base}/report/restart`, { reason: 'the next window' });
    answered = 0;
    await Promise.all([
      ...[0, 1, 2, 3].map(() => repeat(250, (n) => busy.get(`/v1/kv/app/${n % 10 === 0 ? 'absent' : 'a'}`))),
      repeat(requests, () => busy.get('/v1/acl/tokens')),
      repeat(100, () => busy.get('/v1/health/service/web')),
      repeat(100, () => busy.get('/v1/query/web/execute')),
      repeat(requests, async () => {
        await billing.get('/v1/kv/app/a');
        await billing.put('/v1/kv/app/bill', 'x');
        await shop.get('/v1/health/service/db');
        await shop.get('/v1/query/db/execute');
        await lookUp();
      }),
    ]);
    expect(answered).toBe(requests);
    await more?.();
    return completeReport();
  }

  beforeAll(async () => {
    consul = await ReferenceFleet.start({
      system: 'consul',
      layout: 'one region',
      serversMax: 1,
      hosts: ['eu'],
    });
    const { api } = must(consul.servers[0]);
    await api.putKey('app/a', 'x');
    await api.json('/v1/catalog/register', { Node: 'db-1', Address: '10.0.0.1', Service: { Service: 'db' } });
    for (const name of ['web', 'db'])
      await api.ask('POST', '/v1/query', JSON.stringify({ Name: name, Service: { Service: name } }));
    fleet = await ReferenceFleet.start({ source: consul, layout: 'one region' });
    operator = must(fleet.servers[0]).api;
    await fleet.run(['migrate', 'run', '-to=local-reads']);
    host = consul.machine('web-1');
    await fleet.swap(host);
    dnsServer = `${host.address}:8600`;
    await eventually(lookUp);
    busy = balanced(consul.tokens.app);
    billing = await clientWith('billing', 'key_prefix "app/" { policy = "write" }');
    shop = await clientWith('shop', catalogRules);
    clean = await window();
  }, 400_000);
  afterAll(async () => {
    for (const client of clients) client.close();
    await fleet?.close();
    await consul?.close();
  }, testMsMax);

  test(
    'the diff names a token without its keys, a token without its service and a host without its DNS token, each in one line',
    async () => {
      // Before 1.17 Consul's DNS has no token of its own, and the swap keeps the host's files.
      const setDnsToken = (Token: string): Promise<unknown> =>
        Promise.all(
          ['dns', 'default'].map((name) =>
            host.api.put(`/v1/agent/token/${name}`, JSON.stringify({ Token })),
          ),
        );
      const isDbEmpty = async (): Promise<boolean> =>
        (await shop.json<unknown[]>('/v1/health/service/db')).length === 0;
      await setRules('billing', '');
      await setRules('shop', `${catalogRules} service "db" { policy = "deny" }`);
      await setDnsToken('');
      await untilEverywhere(async () => (await billing.get('/v1/kv/app/a')).status === 403);
      await untilEverywhere(isDbEmpty);
      await eventually(async () => !(await lookUp()), 30_000);

      const harmed = await window();
      // The reads behind a host's DNS answers are no requests of a client, however many a long window has.
      const counts = harmed.subjects?.rows.find(({ name }) => name === host.name)?.counts ?? {};
      expect(Object.keys(counts).filter((key) => key.startsWith('catalog-read:'))).toEqual([]);
      const lines = diffText(clean, harmed).split('\n');
      const about = (who: string): readonly string[] =>
        lines.filter((line) => line.startsWith('  WORSE') && line.includes(who));
      expect(about('(billing)')).toEqual([
        expect.stringMatching(/30 of 30 \w+ of keys and 30 of 30 \w+ of keys got 403\. Before: 0 of 60/),
      ]);
      expect(about('(shop)')).toEqual([
        expect.stringMatching(/30 of 30 .* and 30 of 30 .* got an empty answer\. Before: 0 of 60/),
      ]);
      expect(about('web-1')).toEqual([expect.stringMatching(/Host web-1: .*DNS .* got NXDOMAIN/)]);
      expect(about('(app)')).toEqual([]);
      const { stdout } = await fleet.command(['migrate', 'phase', '', 'cutover', '-dry-run']);
      expect(stdout).toMatch(/Warning: not served before this step: .*\(billing\)/);

      await setRules('billing', 'key_prefix "app/" { policy = "write" }');
      await setRules('shop', catalogRules);
      await setDnsToken(consul.tokens.dns);
      await untilEverywhere(async () => (await billing.get('/v1/kv/app/a')).status === 200);
      await untilEverywhere(async () => !(await isDbEmpty()));
      await eventually(lookUp);
    },
    testMsMax,
  );

  test(
    'a node or a service is named only with `reveal`, and only to a token that may read it',
    async () => {
      const blind = await clientWith('blind', 'operator = "read"');
      const namesIn = async (...asked: Parameters<typeof report>): Promise<unknown> => {
        const { run, subjects } = await report(...asked);
        return [run.redaction.mode, new Set(JSON.stringify(subjects).match(/web-1|"db"/g))];
      };
      expect(await namesIn(operator)).toEqual(['revealed', new Set(['web-1', '"db"'])]);
      expect(await namesIn(operator, '')).toEqual(['redacted', new Set()]);
      expect(await namesIn(blind)).toEqual(['redacted', new Set()]);
      const whole = JSON.stringify(await report(operator, ''));
      for (const secret of [...Object.values(consul.tokens), 'web-1']) expect(whole).not.toContain(secret);
    },
    testMsMax,
  );

  test(
    "in a light agent's DNS a lost tag is WORSE, and a tag that never existed is not",
    async () => {
      const register = (Tags: readonly string[]): Promise<unknown> =>
        operator.json('/v1/catalog/register', {
          Node: 'db-1',
          Address: '10.0.0.1',
          Service: { Service: 'db', Tags },
        });
      const asking = (name: string): Promise<Report> =>
        window(async () => {
          await repeat(requests, () => lookUp(name));
          expect(answered).toBe(2 * requests);
        });
      await register(['primary']);
      await eventually(() => lookUp('primary.db'));
      const before = await asking('primary.db');
      expect(diffText(before, await asking('typo.db'))).not.toMatch(/WORSE.*NXDOMAIN/);
      await register([]);
      await eventually(async () => !(await lookUp('primary.db')));
      expect(diffText(before, await asking('primary.db'))).toMatch(
        /WORSE +Host web-1: .* got NXDOMAIN for a name that was found before/,
      );
    },
    testMsMax,
  );

  test(
    'a lost session counts once although every gateway says 404, and one that its client has destroyed does not count',
    async () => {
      const create = async (): Promise<string> =>
        (await busy.json<{ ID: string }>('/v1/session/create', { Node: 'db-1', Checks: [], TTL: '10m' })).ID;
      const after = await window(async () => {
        const [lost, destroyed] = [await create(), await create()];
        await operator.put(`/v1/session/destroy/${lost}`);
        await busy.put(`/v1/session/destroy/${destroyed}`);
        for (const id of [lost, destroyed])
          await repeat(6, async () => expect((await busy.put(`/v1/session/renew/${id}`)).status).toBe(404));
      });
      expect(diffText(clean, after)).toMatch(
        /WORSE +Lost sessions: 1 session was lost, with any locks, on host (eu|us)-\d: /,
      );
    },
    testMsMax,
  );

  test(
    '`migrate run` says who is not served before it cuts over, and a clean pair across the cutover names nobody',
    async () => {
      const said = await fleet.run(['migrate', 'run', '-to=cutover', '-evidence=2s', '-yes']);
      expect(said).toMatch(/Warning: not served before this step: 1 session was lost[^]*-> cutover/);
      const comparison = compareReports(clean, await window(), defaultThresholds);
      expect([comparison.harmed, comparison.metrics.filter(({ name }) => name === 'lost-sessions')]).toEqual([
        [],
        [],
      ]);
      expect(comparisonText(comparison)).toMatch(
        /requests +1,\d+ +1,\d+\n +failed +0 +0[^]*Judged by the responses/,
      );
    },
    testMsMax,
  );
});
