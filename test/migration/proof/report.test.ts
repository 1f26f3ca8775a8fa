import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import type { Report } from '../../../migration/report/model.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

const base = '/v1/grapevine/migration';
const management = 'b1f3d1c0-52d4-4a5c-9a0e-0c1f6c1d7e11';
const testMsMax = 120_000;

// These tests share their processes: each goes on from where the one before ended.
describeRealConsul('the report of two gateways before a Consul with ACLs', () => {
  let consul: RealConsul;
  let fleet: FleetProcess;
  let g1: FleetGateway;
  let g2: FleetGateway;
  let app: string;
  let operator: string;
  let reading: NodeJS.Timeout;

  const ask = async (url: string, method: string, token: string, body?: unknown) => {
    const response = await fetch(url, {
      method,
      headers: { 'X-Consul-Token': token },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    });
    return { status: response.status, text: await response.text() };
  };
  const json = async <T>(url: string, body?: unknown, token = management): Promise<T> => {
    const { status, text } = await ask(url, body === undefined ? 'GET' : 'PUT', token, body);
    if (status !== 200) throw new Error(`${url}: ${status} ${text}`);
    return JSON.parse(text) as T;
  };
  const tokenWith = async (Name: string, Rules: string): Promise<string> => {
    await json(`${consul.url}/v1/acl/policy`, { Name, Rules });
    const token = { Description: `the ${Name} token`, Policies: [{ Name }] };
    return (await json<{ readonly SecretID: string }>(`${consul.url}/v1/acl/token`, token)).SecretID;
  };
  const report = (query = '', token = management): Promise<Report> =>
    json(`${g2.agent.url}${base}/report?prefix=app/${query}`, undefined, token);
  const step = (phase: string, more: object = {}): Promise<StepReport> =>
    json(`${g2.agent.url}${base}/step`, { prefix: 'app/', phase, ...more });
  const untilStep = (phase: string, more: object = {}): Promise<void> =>
    fleet.until(
      phase,
      async () => {
        const { result, gates } = await step(phase, more);
        if (result === 'done') return true;
        throw new Error(JSON.stringify(gates.filter(({ state }) => state !== 'green')));
      },
      60_000,
    );
  const migrate = (...args: readonly string[]) => g2.cli('migrate', ...args, `-token=${management}`);

  beforeAll(async () => {
    const tokens = { master: management, agent: management, default: management };
    consul = await startRealConsul({ config: { acl: { enabled: true, default_policy: 'deny', tokens } } });
    await json(`${consul.url}/v1/kv/app/setting`, 'one');
    app = await tokenWith('app', 'key_prefix "app/" { policy = "write" }');
    operator = await tokenWith('operator', 'operator = "read"');
    fleet = await FleetProcess.start({
      regions: ['eu', 'us'],
      config: {
        acl: { tokens: { default: management } },
        migration: {
          source: consul.url,
          token: management,
          limits: { lag: '30s' },
          shadow: { percent: 100 },
        },
      },
    });
    [g1, g2] = fleet.gateways as unknown as [FleetGateway, FleetGateway];
    for (const phase of ['mirror', 'dual', 'shadow']) await untilStep(phase);
    reading = setInterval(
      () => void ask(`${g1.agent.url}/v1/kv/app/setting`, 'GET', app).catch(() => undefined),
      1000,
    );
  }, testMsMax);
  afterAll(async () => {
    clearInterval(reading);
    await fleet?.close();
    await consul?.stop();
  }, testMsMax);

  test(
    'measures the writes of a token without permissions on _gw/, under one secret for both gateways',
    async () => {
      for (let at = 0; at < 5; at += 1) await json(`${g1.agent.url}/v1/kv/app/k${at}`, 'x', app);
      await ask(`${g1.agent.url}/v1/kv/app/k0`, 'DELETE', app);
      await ask(`${g1.agent.url}/v1/kv/app/k?recurse`, 'DELETE', app);
      await fleet.until('all writes are counted, and seen at the other gateway', async () => {
        const { coverage, gateways, run } = await report();
        const seen = gateways?.find(({ name }) => name !== g1.name)?.arrivals?.high.count;
        expect([coverage.writes, run.redaction.secret]).toEqual([7, 'per-fleet']);
        // The four keys of the deleted tree are timed only if replication finds that change before its response arrives.
        expect([6, 10]).toContain(seen);
        return true;
      });
      expect((await report()).notes.join()).toContain('counted and not timed');
    },
    testMsMax,
  );

  test.each([
    ['since=soon', 400, 'since: it must be a duration such as 90m, 24h or 7d'],
    ['from=2026-02-30', 400, 'from: it must be a time such as'],
    ['from=2999-01-01', 400, 'from is in the future'],
    ['since=1h&to=2026-01-01', 400, 'give either since, or from and to'],
    ['from=2026-01-02&to=2026-01-01', 400, 'from must be before to'],
    ['prefix=ap', 404, 'there is no rule of "ap": the rules are "", "app/"'],
    ['since=7d', 200, '"kind":"chosen"'],
    ['from=2020-01-01&to=2020-01-02T10:00', 200, '"compared":0'],
  ])('responds to ?%s with %i', async (query, status, says) => {
    expect(await ask(`${g2.agent.url}${base}/report?${query}`, 'GET', management)).toEqual({
      status,
      text: expect.stringContaining(says),
    });
  });

  test(
    'stops local-reads after a lasting difference, and names key and client to those who may see them',
    async () => {
      await json(`${g2.agent.url}${base}/pause`, { reason: 'maintenance' });
      await fleet.until('a read differs', async () => {
        if (((await report()).totals.open ?? 0) > 1) return true;
        await json(`${consul.url}/v1/kv/app/setting`, `changed at ${Date.now()}`);
        await new Promise((resolve) => setTimeout(resolve, 2500));
        return false;
      });
      await fleet.until('the difference lasts', async () => (await report()).totals.persistent > 0, 60_000);
      await json(`${g2.agent.url}${base}/resume`, {});
      await fleet.until('it ends', async () => (await report()).differences?.[0]?.state === 'ended');

      const { gates } = await step('local-reads', { dryRun: true });
      expect(gates.find(({ name }) => name === 'report-persistent')?.state).toBe('red');
      const page = join(fleet.place, 'report.html');
      const { code, stdout } = await migrate('report', 'app/', '-reveal', '-html', page);
      expect([code, stdout]).toEqual([
        0,
        expect.stringMatching(/^DIFFERENT: No, app\/ may not go to local-reads/),
      ]);
      expect(stdout).toMatch(
        /app\/setting: another value.*\n.*"the app token".*replication was paused \(maintenance\)/,
      );
      expect(await readFile(page, 'utf8')).toContain('app/setting');
      for (const hidden of [await report('&reveal', operator), await report()])
        expect(JSON.stringify(hidden)).not.toContain('app/setting');
      expect(JSON.stringify(await report('&reveal', operator))).not.toContain('the app token');
    },
    testMsMax,
  );

  test(
    'begins a new window on -restart, which needs a reason and operator:write, and keeps the old one',
    async () => {
      expect(await migrate('report', 'app/', '-restart')).toMatchObject({
        code: 2,
        stderr: expect.stringContaining('needs -reason'),
      });
      expect(
        (await ask(`${g2.agent.url}${base}/report/restart`, 'PUT', operator, { reason: 'mine' })).status,
      ).toBe(403);
      await fleet.until('the lag of the pause has passed', async () => {
        const { gates } = await step('local-reads', { dryRun: true });
        return /is \d{1,3} ms behind/.test(gates.find(({ name }) => name === 'mirror-lag')?.detail ?? '');
      });
      const { stdout } = await migrate('report', 'app/', '-restart', '-reason', 'copying was resumed');
      expect(stdout).toMatch(
        /Yes, app\/ may go to local-reads[^]*Restarted for "app\/" at .*: copying was resumed/,
      );
      expect((await report('&since=1h')).totals.persistent).toBeGreaterThan(0);
      await untilStep('local-reads');
    },
    testMsMax,
  );

  test(
    'allows a cutover with one request a second and -evidence 30s, and no gate is skipped',
    async () => {
      expect((await migrate('rehearse')).code).toBe(0);
      const early = await step('cutover', { dryRun: true });
      expect(early.gates.find(({ name }) => name === 'report-window')?.state).toBe('unknown');
      await fleet.until(
        '30 s were compared',
        async () => ((await report()).coverage.continuousMs ?? 0) >= 30_000,
        60_000,
      );

      const judged = JSON.parse(
        (await migrate('report', 'app/', '-evidence', '30s', '-json')).stdout,
      ) as Report;
      expect(judged.gate?.filter(({ state }) => state === 'red' || state === 'unknown')).toEqual([]);
      expect(judged).toMatchObject({
        verdict: { result: 'equal' },
        decision: { answer: 'yes', phase: 'cutover' },
        probes: { repeated: 1, differed: 0, writes: { n: 30 } },
        coverage: { shares: { requests: { seen: 1, compared: 1 }, keys: { seen: 1, compared: 1 } } },
      });
      expect(judged.totals.compared).toBeLessThanOrEqual(judged.coverage.reads ?? 0);

      const { code, stdout } = await migrate('run', 'app/', '-to=cutover', '-evidence=30s', '-yes', '-json');
      expect([code, JSON.parse(stdout)]).toEqual([
        0,
        { done: true, steps: [expect.objectContaining({ to: 'cutover', overridden: [] })] },
      ]);
      const left = await json<readonly string[]>(`${consul.url}/v1/kv/?keys`);
      expect(left.filter((key) => key.includes('probe'))).toEqual([]);
    },
    testMsMax,
  );

  test(
    'suggests zones for the prefixes that the other region writes, and applies them',
    async () => {
      const set = (Key: string) => ({ KV: { Verb: 'set', Key, Value: '' } });
      for (let at = 0; at < 20; at += 1) {
        await json(`${g2.agent.url}/v1/kv/orders/${at}`, 'x');
        await json(`${g1.agent.url}/v1/kv/config/${at}`, 'x');
      }
      await json(`${g2.agent.url}/v1/txn`, [set('orders/0'), set('stock/0')]);
      expect((await migrate('plan')).stdout).toContain(`orders/ to ${g2.name} (us)`);
      expect((await report()).usage).toMatchObject({
        zones: [{ prefix: 'orders/' }, { prefix: 'stock/' }],
        tied: [['orders/', 'stock/']],
      });
      expect((await migrate('zones')).stdout).toMatch(/app\/ .*"the app token"\) +eu /);

      const hidden = await ask(`${g2.agent.url}${base}/usage`, 'GET', operator);
      expect([hidden.status, hidden.text]).toEqual([200, expect.not.stringMatching(/orders|the app token/)]);
      expect((await migrate('zones', '-apply')).code).toBe(0);
      await fleet.untilOwner('orders/', g2.name);
      expect((await report()).usage).toMatchObject({ zones: [], localShare: { present: 1 } });
      await json(`${g1.agent.url}/v1/txn`, [set('orders/1'), set('stock/1')]);
    },
    testMsMax,
  );
});
