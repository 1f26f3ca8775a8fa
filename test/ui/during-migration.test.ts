import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { source as accessibilityChecker } from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { reportGateNames } from '../support/report-gates.ts';
import { must } from '../../src/kernel/assert.ts';
import { runCommand } from '../support/agent-process.ts';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../support/real-consul.ts';
import { until } from '../support/until.ts';
import { shortQueries } from '../support/patience.ts';

const root = '11111111-aaaa-bbbb-cccc-222222222222';
const short = [
  ...reportGateNames.map((name) => `-skip=report-${name}`),
  '-reason=a test is short',
  '-hold=10s',
];
const violations =
  'axe.run().then((found) => found.violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`))';
/** A directory into which a picture of each page is saved, for a person to look at. */
const screenshots = process.env['GRAPEVINE_SCREENSHOTS'];

// One migration goes through the phases in the order of the tests.
describeBrowser('the UI while a Consul with ACLs is migrated', describeRealConsul, () => {
  let consul: RealConsul;
  let fleet: FleetProcess;
  let browser: Browser;
  let page: Page;
  let url = '';
  const complaints: string[] = [];

  const ask = async (method: string, path: string, body?: object): Promise<Record<string, unknown>> => {
    const headers = { 'x-consul-token': root };
    const answer = await fetch(`${url}/v1/${path}`, {
      method,
      headers,
      ...(body && { body: JSON.stringify(body) }),
    });
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${path}: ${answer.status} ${text}`);
    return JSON.parse(text) as Record<string, unknown>;
  };
  const migrate = async (...args: readonly string[]): Promise<void> => {
    const [program, ...first] = gatewayCommand();
    const env = { CONSUL_HTTP_ADDR: url, CONSUL_HTTP_TOKEN: root };
    const { code, stdout, stderr } = await runCommand(program, [...first, 'migrate', ...args], { env });
    if (code !== 0) throw new Error(`migrate ${args.join(' ')}:\n${stdout}${stderr}`);
  };
  const open = (path: string) => page.goto(`${url}/ui/${path}`);
  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const field = (name: string) => page.getByRole('textbox', { name });
  const row = (text: string) => page.getByRole('row').filter({ hasText: text });
  const fact = (name: string) => page.locator(`dt:text-is("${name}") + dd`);

  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'deny' };
    const tokens = { master: root, agent: root, default: root };
    [consul, browser] = await Promise.all([
      startRealConsul({ config: { acl: { ...acl, tokens }, ...shortQueries } }),
      startBrowser(),
    ]);
    fleet = await FleetProcess.start({
      regions: ['eu'],
      config: {
        acl: { ...acl, tokens: { default: root } },
        migration: { source: consul.url, token: root, limits: { lag: '30s' } },
      },
    });
    ({ url } = fleet.gateway('g1').agent);
    const instances = [
      ['a', 'api', 'passing'],
      ['a', 'web-1', 'passing'],
      ['a', 'web-2', 'warning'],
      ['b', 'web-3', 'critical'],
      ['b', 'web-4', 'critical'],
    ] as const;
    for (const [Node, ID, Status] of instances) {
      const Checks = [
        { CheckID: 'disk', Name: 'disk', Status: 'passing' },
        { CheckID: `${ID}-http`, Name: 'http', ServiceID: ID, Status },
        { CheckID: `${ID}-port`, Name: 'port', ServiceID: ID, Status: 'passing' },
      ];
      await ask('PUT', 'catalog/register', {
        Node,
        Address: '127.0.0.9',
        Service: { ID, Service: ID.split('-')[0] },
        Checks,
      });
    }
    const { ID } = await ask('PUT', 'session/create', { Name: 'cron', TTL: '3600s' });
    await ask('PUT', `kv/jobs/leader?acquire=${String(ID)}`, {});
  });
  beforeEach(async () => {
    page = await browser.newPage({ viewport: { width: 1000, height: 800 } });
    page.setDefaultTimeout(60_000);
    page.on('pageerror', ({ message }) => complaints.push(message));
    page.on(
      'console',
      (message) => /Content Security|Trusted/.test(message.text()) && complaints.push(message.text()),
    );
    await page.addInitScript(`sessionStorage.setItem('grapevine-token', '${root}')`);
  });
  afterEach(async () => {
    await page?.close();
    expect(complaints.splice(0)).toEqual([]);
  });
  afterAll(() => Promise.all([browser?.close(), fleet?.close(), consul?.stop()]));

  test('in passthrough it lists the sessions, and reads their locks from Consul on request', async () => {
    await open('locks');
    await row('cron').getByText('not known').waitFor();
    await button('Read all keys from Consul').click();
    expect(await row('cron').locator('td a').filter({ hasText: '/' }).textContent()).toBe('jobs/leader');
  });

  test('a token that may only read is offered no step and no panic', async () => {
    await ask('PUT', 'acl/policy', { Name: 'watcher', Rules: 'operator = "read"' });
    const { SecretID } = await ask('PUT', 'acl/token', { Policies: [{ Name: 'watcher' }] });
    await page.addInitScript(`sessionStorage.setItem('grapevine-token', '${String(SecretID)}')`);
    await open('migration');
    await page.getByText('Commands need a token with operator:write.').waitFor();
    expect(await page.locator('main button:enabled').count()).toBe(0);
  });

  test('the migration page names a client whose requests are refused', async () => {
    const { SecretID } = await ask('PUT', 'acl/token', { Description: 'locked out' });
    await open('migration');
    const headline = page.locator('.headline');
    await until(async () => {
      await fetch(`${url}/v1/kv/jobs/leader`, { headers: { 'x-consul-token': String(SecretID) } });
      return /Most requests of .* are refused with 403/.test(await headline.innerText());
    });
    expect(await headline.innerText()).not.toContain('Nothing is wrong');
  });

  describe.each([
    { stage: 'in shadow', commands: [['run', '-to=shadow', ...short]], owner: 'Consul' },
    {
      stage: 'after finish',
      commands: [
        ['run', '-to=cutover', '-yes', ...short],
        ['finish', '-yes'],
      ],
      owner: 'g1 in eu',
    },
  ])('$stage', ({ stage, commands, owner }) => {
    beforeAll(async () => {
      for (const args of commands)
        await migrate(...args, ...(args[0] === 'finish' ? [`-from=${consul.url}`] : []));
      if (owner === 'Consul') return;
      await consul.stop();
      // The rehearsal finds Consul turned off, and leaves its rule behind. Neither may trouble a page or a list of keys.
      await expect(migrate('rehearse')).rejects.toThrow(/ECONNREFUSED/);
    });

    test('it shows the held lock, and who owns its key', async () => {
      await open('locks');
      await row('cron').getByRole('link', { name: 'jobs/leader' }).click();
      expect(await fact('Owned by').textContent()).toBe(owner);
      if (owner !== 'Consul') return;
      await open('members');
      expect(await page.locator('.notice').textContent()).toContain(
        'Consul still owns the catalog and all keys.',
      );
    });

    test('after a login its header is one line in a window of 1,300 pixels', async () => {
      await page.setViewportSize({ width: 1300, height: 800 });
      await open('members');
      await page.locator('header').getByRole('link', { name: 'Report' }).waitFor();
      await page.getByRole('button', { name: 'Log out' }).waitFor();
      const [title, account] = await Promise.all(
        ['header h1', 'header .account'].map((selector) => page.locator(selector).boundingBox()),
      );
      expect(account?.y).toBeLessThan((title?.y ?? 0) + (title?.height ?? 0));
    });

    test('it counts instances, shows failing ones first, and names the service of each check', async () => {
      await open('services');
      await row('web').getByText('2 critical').waitFor();
      expect(await row('web').locator('.chip').allTextContents()).toEqual([
        '2 critical',
        '1 warning',
        '1 passing',
      ]);
      expect(await row('api').locator('.chip').allTextContents()).toEqual(['1 passing']);
      await page.getByRole('table').getByRole('link').first().click();
      const instances = page.getByRole('table', { name: 'Instances' }).locator('td:first-child');
      await instances.first().waitFor();
      expect(await instances.allTextContents()).toEqual(['web-3', 'web-4', 'web-2', 'web-1']);
      await page.getByRole('combobox', { name: 'Health' }).selectOption('warning');
      await row('web-3').waitFor({ state: 'detached' });
      expect(await instances.allTextContents()).toEqual(['web-2']);
      await open('nodes/a');
      expect(await page.locator('summary').first().textContent()).toBe(
        'warning http of the service web (web-2)',
      );
    });

    test('it creates, edits and deletes a policy, a role and a token', async () => {
      const remove = async (): Promise<void> => {
        await button('Delete').click();
        await button('Delete permanently').click();
        await page.getByRole('searchbox').waitFor();
      };
      await open('access/policies');
      await button('New policy').click();
      await field('Name').fill('reader');
      await field('Rules').fill('key_prefix "" { policy = "raed" }');
      await button('Create').click();
      expect(await page.getByRole('alert').textContent()).toContain('Invalid');
      await field('Rules').fill('key_prefix "" { policy = "read" }');
      await button('Create').click();
      await row('reader').waitFor();

      await open('access/roles/new');
      await field('Name').fill('readers');
      await page.getByRole('checkbox', { name: 'reader', exact: true }).check();
      await button('Create').click();
      await row('readers').waitFor();

      await open('access/tokens/new');
      await field('Description').fill('for cron');
      await page.getByRole('checkbox', { name: 'readers' }).check();
      await field('Service identities').fill('web db:dc1');
      await field('Expires after').fill('2h');
      await button('Create').click();
      await button('Show the secret').click();
      const path = `acl/token/${await fact('Accessor ID').textContent()}`;
      const made = await ask('GET', path);
      // Consul returns them in any order.
      const ServiceIdentities: unknown = expect.arrayContaining([
        { ServiceName: 'web' },
        { ServiceName: 'db', Datacenters: ['dc1'] },
      ]);
      expect(made).toMatchObject({
        SecretID: await fact('Secret ID').textContent(),
        Roles: [{ Name: 'readers' }],
        ServiceIdentities,
        ExpirationTime: expect.any(String),
      });

      await page.getByRole('checkbox', { name: 'readers' }).uncheck();
      await page.getByRole('checkbox', { name: 'reader', exact: true }).check();
      await button('Save').click();
      await row('for cron').getByRole('link').click();
      const { Roles, ...changed } = await ask('GET', path);
      const { SecretID, ExpirationTime } = made;
      expect(changed).toMatchObject({
        SecretID,
        ServiceIdentities,
        ExpirationTime,
        Policies: [{ Name: 'reader' }],
      });
      expect(changed['ServiceIdentities']).toHaveLength(2);
      expect(Roles ?? []).toEqual([]);

      await remove();
      await expect(ask('GET', path)).rejects.toThrow(/40[34]/);
      for (const [kind, name] of [
        ['roles', 'readers'],
        ['policies', 'reader'],
      ] as const) {
        await open(`access/${kind}`);
        await page.getByRole('link', { name, exact: true }).click();
        await remove();
        expect(JSON.stringify(await ask('GET', `acl/${kind}`))).not.toContain('reader');
      }
    });

    test('it shows the report, which needs a token', async () => {
      await open('reports');
      const report = page.frameLocator('iframe');
      expect(await report.locator('#verdict .headline').textContent()).not.toBe('');
      // Its own script has run.
      expect(await report.locator('html').getAttribute('class')).toBe('js');
    });

    test('it saves a report, compares it with the present, and refuses another file', async () => {
      await open('reports');
      const [saved] = await Promise.all([
        page.waitForEvent('download'),
        page.getByRole('button', { name: 'Save as JSON' }).click(),
      ]);
      const picker = page.locator('input[type=file]');
      await picker.setInputFiles({ name: 'a.json', mimeType: 'application/json', buffer: Buffer.from('{}') });
      await page.getByText('That file is no report').waitFor();
      await picker.setInputFiles(await saved.path());
      await page.getByText('is compared with the present').waitFor();
      expect(await page.frameLocator('iframe').locator('h1').textContent()).toContain('Two reports compared');
    });

    const pages = [
      'services',
      'services/web',
      'nodes',
      'nodes/a',
      'keys',
      'keys/jobs/leader',
      'locks',
      'members',
      'overview',
    ];
    test('every page loads without an error and passes an accessibility check, light and dark', async () => {
      for (const path of [...pages, 'access', 'access/tokens/new', 'migration', 'reports']) {
        await open(path);
        await page.getByRole('heading', { level: 2 }).first().waitFor();
        await until(async () => (await page.getByText('Asking the gateway…').count()) === 0);
        expect([path, await page.getByRole('alert').allTextContents()]).toEqual([path, []]);
        await page.evaluate(accessibilityChecker);
        for (const colorScheme of ['light', 'dark'] as const) {
          await page.emulateMedia({ colorScheme });
          expect([path, await page.evaluate(violations)]).toEqual([path, []]);
          const name = `${stage} ${path} ${colorScheme}`.replaceAll(/\W/g, '-');
          if (screenshots === undefined) continue;
          const size = must(page.viewportSize() ?? undefined);
          if (colorScheme === 'dark') await page.setViewportSize({ ...size, width: 360 });
          await page.screenshot({ path: `${screenshots}/${name}.png`, fullPage: true });
          await page.setViewportSize(size);
        }
      }
    });
  });

  test('after finish the migration page says so, and offers no panic', async () => {
    await open('migration');
    await page.getByText('The migration is finished.').waitFor();
    expect(await button('Panic').count()).toBe(0);
    if (screenshots !== undefined) await page.screenshot({ path: `${screenshots}/finished.png` });
    await open('');
    await page.getByText('Migration from Consul: finished.').waitFor();
  });
});
