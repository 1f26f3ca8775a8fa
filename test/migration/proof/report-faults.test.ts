import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { compareReports } from '../../../migration/report/diff.ts';
import { quantile } from '../../../migration/report/evidence/histogram.ts';
import type { Report } from '../../../migration/report/model.ts';
import { comparisonText } from '../../../migration/report/report-text.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand } from '../../support/agent-process.ts';
import { ConsulLink } from '../../support/consul-link.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import { fleetFile } from '../../support/reference/grapevine.ts';

const base = '/v1/grapevine/migration';
const testMsMax = 180_000;

// These tests share their processes. Each begins a new window, and compares it with one clean window. That needs a quiet
// machine, so this file is in the stage `drills`.
describeRealConsul('`report diff` on the reference fleet in local-reads, with the default thresholds', () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  let link: ConsulLink;
  let atConsul: FleetClient;
  let operator: FleetClient;
  /** Behind the load balancer. */
  let app: FleetClient;
  let reading: NodeJS.Timeout;
  let clean: Report;

  const report = (): Promise<Report> => operator.json(`${base}/report`);
  const restart = (): Promise<unknown> =>
    operator.json(`${base}/report/restart`, { reason: 'the next fault' });
  const diffText = async (): Promise<string> =>
    comparisonText(compareReports(clean, await report(), defaultThresholds));
  const setKeys = (prefix: string, many: number): Promise<unknown> =>
    atConsul.json(
      '/v1/txn',
      Array.from({ length: many }, (_, n) => ({ KV: { Verb: 'set', Key: `${prefix}${n}`, Value: 'eA==' } })),
    );
  const addRule = async (policy: 'app' | 'migration', rule: string): Promise<void> => {
    const { ID } = await atConsul.json<{ ID: string }>(`/v1/acl/policy/name/${policy}`);
    await atConsul.json(`/v1/acl/policy/${ID}`, {
      Name: policy,
      Rules: `${fleetFile(`policies/${policy}.hcl`)}\n${rule}`,
    });
  };

  beforeAll(async () => {
    consul = await ReferenceFleet.start({ system: 'consul', layout: 'one region' });
    const server = must(consul.servers[0]);
    atConsul = server.api;
    for (const prefix of ['app/', 'bulk/', 'hidden/']) await setKeys(prefix, 60);
    for (const key of ['large/1', 'large/2']) await atConsul.putKey(key, 'x'.repeat(300_000));
    link = new ConsulLink(server.url, readFileSync(consul.caFile, 'utf8'));
    const source = [await link.open()];
    fleet = await ReferenceFleet.start({
      source: consul,
      layout: 'one region',
      serverConfig: { migration: { shadow: { percent: 100 } } },
      prepare: (machine) => {
        const site = JSON.parse(readFileSync(join(machine.directory, 'x-site.json'), 'utf8')) as object;
        machine.write('x-site.json', JSON.stringify({ ...site, migration: { source } }));
      },
    });
    operator = must(fleet.servers[0]).api;
    app = new FleetClient(fleet.balancer.url, { token: consul.tokens.app });
    await fleet.run(['migrate', 'run', '-kind=kv', '-to=local-reads']);
    let reads = 0;
    reading = setInterval(() => void app.get(`/v1/kv/app/${reads++ % 20}`).catch(() => undefined), 40);
    await restart();
    // A window that has met a stall of the machine is not clean, and a slow link is no worse than it. So it goes on for longer.
    await eventually(async () => {
      clean = await report();
      const times = must(clean.histograms).latency.source;
      const buckets = times.buckets.map(([bucket, many]): [number, number] => [bucket, many]);
      const medianMs = quantile({ ...times, buckets }, 0.5) ?? Infinity;
      if (medianMs >= 50) throw new Error(`Consul's median is ${medianMs} ms: the machine is too busy`);
      return Math.min(clean.totals.compared, times.count) >= 100;
    });
  }, 300_000);
  afterAll(async () => {
    clearInterval(reading);
    app?.close();
    await fleet?.close();
    link?.close();
    await consul?.close();
  }, testMsMax);

  test(
    '`migrate run` waits for bypassing writes to age, and stops if they go on',
    async () => {
      let writes = 0;
      const writing = setInterval(
        () => void atConsul.put('/v1/kv/app/cron', `${writes++}`).catch(() => undefined),
        500,
      );
      const { code, stdout, stderr } = await eventually(
        async () => (await report()).operations?.lastBypassAt !== undefined,
      )
        .then(() =>
          fleet.command([
            'migrate',
            'run',
            '-kind=kv',
            '-to=cutover',
            '-evidence=1s',
            '-patience=2s',
            '-yes',
          ]),
        )
        .finally(() => clearInterval(writing));
      expect(stdout).toMatch(
        /waiting before cutover[^]*report-bypass-writes: writes bypassed the gateways \(\d+ seen; many writes to one key may count as one\), last at \d\d:\d\d:\d\d UTC; .* wait (9|10) min/,
      );
      expect([code, stderr]).toEqual([
        1,
        expect.stringMatching(/report-bypass-writes: [^]*\nThat keeps happening \(report-bypass-writes\)/),
      ]);
      expect((await report()).probes).toMatchObject({ differed: 0, writes: { n: 30 } });
      // The command asked for one second of evidence, and later reports would follow it for a while.
      await operator.json(`${base}/step`, { prefix: '', phase: 'cutover', dryRun: true });
    },
    testMsMax,
  );

  interface Fault {
    readonly what: string;
    readonly cause: RegExp;
    readonly plant: () => unknown;
    /** Left out: a new window does not show the fault, or no later test minds it. */
    readonly heal?: () => unknown;
  }
  let ticking: NodeJS.Timeout | undefined;
  const healLink = (): unknown => (link.fault = () => 0);

  test.each<Fault>([
    {
      what: 'a response too large to compare',
      cause: /responses are too large to compare/,
      plant: () => app.get('/v1/kv/large/?recurse'),
    },
    {
      what: 'a write that bypasses the gateways',
      cause: /clients write to Consul directly/,
      plant: () => atConsul.putKey('app/nightly', 'x'),
    },
    {
      what: 'a call of an endpoint that only Consul has',
      cause: /clients use endpoints that the gateways do not have/,
      plant: () => app.get('/v1/connect/intentions'),
    },
    {
      what: 'a late copy',
      cause: /replication from Consul is late/,
      plant: () => {
        link.fault = (url) => (url.includes('index=') ? 6000 : 0);
        // The copy of a Consul in which nothing changes is not late.
        ticking = setInterval(
          () => void app.put('/v1/kv/app/tick', `${Date.now()}`).catch(() => undefined),
          500,
        );
      },
      heal: () => {
        clearInterval(ticking);
        healLink();
      },
    },
    {
      what: 'a link to Consul with 300 ms of delay',
      cause: /Consul, or the link to it, is slow/,
      plant: () => (link.fault = () => 300),
      heal: healLink,
    },
    {
      what: 'a link that loses the responses to writes',
      cause: /the gateways could not reach Consul/,
      plant: async () => {
        link.fault = (url) => (url.startsWith('/v1/txn') ? 'reset' : 0);
        expect((await app.put('/v1/kv/app/order', 'x')).status).toBe(500);
      },
      heal: healLink,
    },
    {
      what: 'paused replication',
      cause: /replication is paused \(maintenance\)/,
      plant: () => operator.json(`${base}/pause`, { reason: 'maintenance' }),
      heal: () => operator.json(`${base}/resume`, {}),
    },
    {
      what: 'a mass deletion',
      cause: /the mass-delete breaker holds deletions back/,
      plant: () => atConsul.ask('DELETE', '/v1/kv/bulk/?recurse'),
      heal: () => operator.json(`${base}/breaker`, { prefix: '', allow: true }),
    },
    {
      what: 'a token that loses a permission at Consul',
      cause: /a token lacks a permission/,
      plant: () => addRule('app', 'key "app/7" { policy = "deny" }'),
      heal: () => addRule('app', ''),
    },
    {
      what: 'a migration token that loses a permission',
      cause: /replication has a problem .*(read|hid)/,
      plant: async () => {
        await addRule('migration', 'key_prefix "hidden/" { policy = "deny" }');
        await app.putKey('hidden/0', 'changed');
      },
    },
    {
      what: 'a server that is killed',
      cause: /a gateway is down or cut off \(eu-3\)/,
      plant: () => fleet.machine('eu-3').kill(),
    },
  ])(
    'says WORSE for $what, and names the cause',
    async ({ cause, plant, heal }) => {
      await eventually(async () => {
        await restart();
        return !cause.test(await diffText());
      }, 60_000);
      await plant();
      let after = clean;
      try {
        for (const endMs = performance.now() + 90_000; performance.now() < endMs; await delay(500)) {
          after = await report();
          if (cause.test(comparisonText(compareReports(clean, after, defaultThresholds)))) break;
        }
      } finally {
        await heal?.();
      }
      const files = Object.entries({ clean, after }).map(([name, each]) => {
        const file = join(must(fleet.servers[0]).directory, `${name}.report`);
        writeFileSync(file, JSON.stringify(each));
        return file;
      });
      const [program, ...args] = gatewayCommand();
      const { code, stdout } = await runCommand(program, [...args, 'report', 'diff', ...files], {});
      expect(stdout).toMatch(cause);
      expect([code, stdout]).toEqual([1, expect.stringMatching(/^WORSE: .* Likely cause: /)]);
    },
    testMsMax,
  );
});
