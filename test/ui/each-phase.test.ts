import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Browser, Page } from 'playwright-core';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import { must } from '../../src/kernel/assert.ts';
import { phases, type Phase } from '../../src/state/migration/phases.ts';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../support/real-consul.ts';
import { mostGates } from '../support/skips.ts';
import { until } from '../support/until.ts';

const base = '/v1/grapevine/migration';
const root = '11111111-aaaa-bbbb-cccc-222222222222';

// The keys and the catalog of dc1 go through the phases in the order of the tests. dc2 stays Consul's.
describeBrowser('the pages while one of two federated datacenters is migrated', describeRealConsul, () => {
  const consuls: RealConsul[] = [];
  const clients: FleetClient[] = [];
  let fleet: FleetProcess;
  let api: FleetClient;
  let browser: Browser;
  let page: Page;
  let url = '';
  let reached = 0;

  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const clientOf = (address: string, token = root): FleetClient => {
    const client = new FleetClient(address, { token });
    clients.push(client);
    return client;
  };

  async function logIn(token: string): Promise<void> {
    await page?.close();
    page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    await page.addInitScript(`sessionStorage.setItem('grapevine-token', '${token}')`);
  }

  async function step(phase: Phase): Promise<void> {
    for (const kind of ['kv', 'catalog'])
      await until(async () => {
        const order = { kind, prefix: '', phase, skip: mostGates, reason: 'a test is short' };
        const { result, message } = await api.json<StepReport>(`${base}/step`, order);
        if (result === 'done' || result === 'waiting') return true;
        throw new Error(message);
      });
  }

  async function lock(Name: string, dc: string): Promise<void> {
    const where = dc === 'dc2' && { Node: consuls[1]?.nodeName };
    const { ID } = await api.json<{ ID: string }>(`/v1/session/create?dc=${dc}`, {
      Name,
      TTL: '3600s',
      ...where,
    });
    await api.put(`/v1/kv/locks/${Name}?acquire=${ID}&dc=${dc}`, 'me');
  }

  beforeAll(async () => {
    const tokens = { master: root, agent: root, replication: root };
    const acl = { enabled: true, default_policy: 'deny', enable_token_replication: true, tokens };
    for (const datacenter of ['dc1', 'dc2']) {
      const join = consuls.map(({ ports }) => `127.0.0.1:${ports.serfWan}`);
      const own = { ...acl, tokens: { ...tokens, default: root } };
      const config = { datacenter, primary_datacenter: 'dc1', acl: own, retry_join_wan: join };
      consuls.push(await startRealConsul({ config }));
    }
    const source = consuls[0]?.url;
    const migration = { source, token: root, limits: { lag: '30s', hold: '10s' } };
    const config = { acl: { enabled: true, default_policy: 'deny', tokens: { default: root } }, migration };
    [fleet, browser] = await Promise.all([
      FleetProcess.start({ regions: ['eu'], encrypt: null, config }),
      startBrowser(),
    ]);
    ({ url } = fleet.gateway('g1').agent);
    api = clientOf(url);
    await api.untilAnswer('/v1/catalog/nodes?dc=dc2', ({ status }) => status === 200);
    for (const dc of ['dc1', 'dc2']) {
      await api.put(`/v1/kv/app/colour?dc=${dc}`, 'first');
      const instance = { Node: `host-${dc}`, Address: '127.0.0.9', Service: { Service: 'web' } };
      await api.json(`/v1/catalog/register?dc=${dc}`, { ...instance, Datacenter: dc });
      await lock(`cron-${dc}`, dc);
    }
    await logIn(root);
  });
  afterAll(async () => {
    for (const client of clients) client.close();
    await Promise.all([browser?.close(), fleet?.close(), ...consuls.map((each) => each.stop())]);
  });

  describe.each(phases)('in %s', (phase) => {
    beforeAll(async () => {
      while (reached < phases.indexOf(phase)) await step(must(phases[++reached]));
    });

    test.each(['dc1', 'dc2'])(
      'a key of %s can be changed, and its lock and service are shown',
      async (dc) => {
        const alerts: string[] = [];
        const open = async (path: string): Promise<void> => {
          alerts.push(...(await page.getByRole('alert').allTextContents()));
          await page.goto(`${url}/ui/${path}?dc=${dc}`);
        };
        await open('keys/app/colour');
        await page.getByRole('textbox', { name: 'Value' }).fill(`${phase} ${dc}`);
        await button('Save…').click();
        await button('Save').click();
        await page.getByRole('dialog').waitFor({ state: 'detached' });
        expect((await api.get(`/v1/kv/app/colour?raw&dc=${dc}`)).text).toBe(`${phase} ${dc}`);

        await open('locks');
        if (dc === 'dc2' || phase === 'passthrough')
          await page.getByRole('button', { name: 'Read all keys' }).click();
        const held = page.getByRole('table', { name: 'Sessions' }).getByRole('link', { name: 'locks/' });
        await held.first().waitFor();
        expect(await held.allTextContents()).toEqual([`locks/cron-${dc}`]);

        await open('services');
        await page.getByRole('link', { name: 'web', exact: true }).click();
        await page
          .getByRole('table', { name: 'Instances' })
          .getByRole('link', { name: `host-${dc}` })
          .waitFor();
        await open('keys');
        expect(alerts).toEqual([]);
      },
    );

    if (phase !== 'cutover') return;

    test('a session of the other datacenter is ended there, once its keys are named', async () => {
      await lock('stuck', 'dc2');
      await page.goto(`${url}/ui/locks?dc=dc2`);
      await button('End session stuck').click();
      const dialog = page.getByRole('dialog');
      await dialog.getByRole('button', { name: 'Read all keys' }).click();
      await dialog.getByText('locks/stuck').waitFor();
      await button('End the session').click();
      await dialog.waitFor({ state: 'detached' });
      expect(await api.json('/v1/session/list?dc=dc2')).toMatchObject([{ Name: 'cron-dc2' }]);
    });

    test('an operator is shown a contested key and its values only with key:read', async () => {
      const keys = ['app/contested', 'payroll/contested'];
      const atConsul = clientOf(consuls[0]?.url ?? '');
      for (const key of keys) {
        await atConsul.putKey(key, `theirs ${key}`);
        await api.putKey(key, `ours ${key}`);
      }
      await until(async () => (await api.json<unknown[]>(`${base}/quarantine`)).length === 2);
      const Rules = 'operator = "write"\nkey_prefix "app/" { policy = "read" }';
      await api.json('/v1/acl/policy', { Name: 'narrow', Rules });
      const { SecretID } = await api.json<{ SecretID: string }>('/v1/acl/token', {
        Policies: [{ Name: 'narrow' }],
      });
      const narrow = clientOf(url, SecretID);
      expect(
        await Promise.all(keys.map((key) => narrow.json(`${base}/quarantine?value&prefix=${key}`))),
      ).toEqual([[expect.objectContaining({ value: btoa('theirs app/contested') })], []]);
      expect(await narrow.json(`${base}/quarantine?value&prefix=payroll/`)).toEqual([]);

      await logIn(SecretID);
      await page.goto(`${url}/ui/migration`);
      await page.getByRole('button', { name: /contested/i }).click();
      const dialog = page.getByRole('dialog');
      await dialog.getByText('theirs app/contested').waitFor();
      expect(await dialog.innerText()).not.toContain('payroll');
      await dialog.getByRole('button', { name: 'Keep' }).first().waitFor({ state: 'detached' });

      await logIn(root);
      await api.json(`${base}/quarantine/drop`, { keys });
    });
  });
});
