import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { source as accessibilityChecker } from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import { type GatewayProcess, startGateway } from '../support/gateway-process.ts';

const testMsMax = 60_000;
const hostile = '<img src=x onerror="window.pwned=1">';

describeBrowser('the pages of a gateway', describe, () => {
  let gateway: GatewayProcess;
  let browser: Browser;
  let page: Page;
  const complaints: string[] = [];

  const put = async (path: string, body: string | object = ''): Promise<string> => {
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    const answer = await fetch(`${gateway.url}/v1/${path}`, { method: 'PUT', body: text });
    if (!answer.ok) throw new Error(`${path}: ${answer.status}`);
    return answer.text();
  };
  const open = (path: string) => page.goto(`${gateway.url}/ui/${path}`);
  const valueOf = async (key: string): Promise<string> =>
    (await fetch(`${gateway.url}/v1/kv/${key}?raw`)).text();

  const save = async (): Promise<void> => {
    await page.getByRole('button', { name: 'Save…' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
    await page.getByRole('button', { name: 'Discard', disabled: true }).waitFor();
  };

  beforeAll(async () => {
    [gateway, browser] = await Promise.all([
      startGateway({ config: { ui_config: { enabled: true } } }),
      startBrowser(),
    ]);
    page = await browser.newPage();
    page.on('pageerror', ({ message }) => complaints.push(message));
    await put('kv/app/name', 'hello');
    await put(`kv/${encodeURIComponent(hostile)}`, hostile);
    await put('agent/service/register', {
      Name: 'web',
      Tags: ['v1', hostile],
      Meta: { team: 'shop' },
      Port: 8080,
      Check: { TTL: '600s', Status: 'passing', Name: hostile },
    });
  }, testMsMax);
  afterAll(async () => {
    await Promise.all([browser?.close(), gateway?.stop()]);
  });

  test(
    'a service that turns critical is shown so without a reload',
    async () => {
      await open('services');
      const row = page.getByRole('row').filter({ hasText: 'web' });
      await row.getByText('1 passing').waitFor();
      await put('agent/check/fail/service:web?note=gone');
      await row.getByText('1 critical').waitFor();
      await page.getByRole('link', { name: 'web' }).click();
      await page.getByText('gone', { exact: true }).waitFor();
      expect(page.url()).toBe(`${gateway.url}/ui/services/web`);
    },
    testMsMax,
  );

  test(
    'a gateway that falls silent is said to be so',
    async () => {
      const silent = await browser.newPage();
      // Deadlines pass a hundred times as fast.
      await silent.addInitScript(`{
        const timeout = AbortSignal.timeout.bind(AbortSignal);
        AbortSignal.timeout = (ms) => timeout(ms / 100);
      }`);
      await silent.route('**/v1/internal/ui/nodes*', () => undefined);
      await silent.goto(`${gateway.url}/ui/nodes`);
      const said = silent.getByRole('alert');
      await said.waitFor({ timeout: 10_000 });
      expect(await said.textContent()).toBe('the gateway did not answer in time');
      await silent.close();
    },
    testMsMax,
  );

  test(
    'services can be searched by name, tag and expression',
    async () => {
      await open('services');
      const services = page.getByRole('table', { name: 'Services' }).getByRole('link');
      for (const search of ['WE', 'v1', 'Service.Meta.team == shop']) {
        await page.getByRole('searchbox').fill(search);
        await services.filter({ hasText: 'consul' }).waitFor({ state: 'detached' });
        await services.filter({ hasText: 'web' }).waitFor();
        expect(await services.allTextContents()).toEqual(['web']);
        await page.getByRole('searchbox').fill('');
        await services.filter({ hasText: 'consul' }).waitFor();
      }
    },
    testMsMax,
  );

  test(
    'a key is found in the tree, changed and deleted',
    async () => {
      await open('keys');
      await page.getByRole('link', { name: 'app/' }).click();
      await page.getByRole('link', { name: 'name' }).click();
      await page.getByRole('textbox', { name: 'Value' }).fill('changed');
      await save();
      expect(await valueOf('app/name')).toBe('changed');
      await page.getByRole('button', { name: 'Delete' }).click();
      await page.getByRole('button', { name: 'Delete permanently' }).click();
      await page.getByText('No keys here').waitFor();
      expect(await valueOf('app/name')).toBe('');
    },
    testMsMax,
  );

  test.each([
    ['a\r\nb\r\n', 'a\nnew\nb\n', 'a\r\nnew\r\nb\r\n'],
    ['a\nb\r\nc', 'a\nb\nchanged', 'a\nb\r\nchanged'],
    ['a\nb\r\nc\rd \t\n', 'a\nb2\nc2\nd \t\n', 'a\nb2\r\nc2\rd \t\n'],
  ])('saving %j keeps its line endings and its flags', async (before, typed, after) => {
    const flags = '18446744073709551615';
    await put(`kv/windows?flags=${flags}`, before);
    await open('keys/windows');
    await page.getByRole('textbox', { name: 'Value' }).fill(typed);
    await save();
    expect(await valueOf('windows')).toBe(after);
    expect(await (await fetch(`${gateway.url}/v1/kv/windows`)).text()).toContain(`"Flags":${flags},`);
  });

  test(
    'characters that turn text around are written out, in the title of the tab too',
    async () => {
      const key = 'a\u061cb\u202ec';
      await open(`keys/${encodeURIComponent(key)}`);
      await page.getByRole('heading', { name: 'a\\u{61c}b\\u{202e}c' }).waitFor();
      expect(await page.title()).toContain('a\\u{61c}b\\u{202e}c · Keys');
    },
    testMsMax,
  );

  test(
    'a change is not stored over one that somebody else made meanwhile',
    async () => {
      await put('kv/shared', 'first');
      await open('keys/shared');
      await page.getByRole('textbox', { name: 'Value' }).fill('mine');
      await page.getByRole('button', { name: 'Save…' }).click();
      await page.getByRole('dialog').waitFor();
      await put('kv/shared', 'theirs');
      await page.getByText('Somebody else has written this key since you began.').waitFor();
      await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
      await page.getByText('nothing was changed').waitFor();
      expect(await valueOf('shared')).toBe('theirs');
    },
    testMsMax,
  );

  test(
    'a lock leads to its session and back',
    async () => {
      const { ID } = JSON.parse(await put('session/create', { Name: 'cron' })) as { ID: string };
      await put(`kv/jobs/leader?acquire=${ID}`, 'me');
      await open('locks');
      await page.getByRole('link', { name: 'jobs/leader' }).click();
      await page.getByText(`Locked by the session ${ID}`).waitFor();
      expect(await page.title()).toContain('jobs/leader');
    },
    testMsMax,
  );

  test.each([
    ['dc1/services', 'Services'],
    ['dc1/services/web/instances', 'web'],
    ['dc1/nodes', 'Nodes'],
    ['dc1/kv/jobs/', 'jobs/'],
    ['dc1/kv/jobs/leader/edit', 'jobs/leader'],
    ['dc1/acls/tokens', 'Access'],
  ])("an address of Consul's console, %s, leads to the page of the same thing", async (path, title) => {
    await open(path);
    await page.getByRole('heading', { level: 2 }).first().waitFor();
    expect((await page.title()).split(' · ')[0]).toBe(title);
  });

  test(
    'one request waits for a visible tab',
    async () => {
      const unanswered: string[] = [];
      const other = await browser.newPage();
      other.on('request', (request) => unanswered.push(request.url()));
      other.on('requestfinished', (request) => unanswered.splice(unanswered.indexOf(request.url()), 1));
      const waits = other.waitForRequest(/index=/);
      await other.goto(`${gateway.url}/ui/services`);
      await other.getByRole('link', { name: 'web' }).waitFor();
      await other.getByRole('row').filter({ hasText: 'web' }).getByText('1 critical').waitFor();
      await waits;
      expect(unanswered).toEqual([expect.stringContaining('/v1/internal/ui/services?index=')]);
      await other.close();
    },
    testMsMax,
  );

  test.each([
    'overview',
    'services',
    'services/web',
    'nodes',
    'keys',
    'keys/shared',
    'locks',
    'members',
    'access',
  ])(
    'the page %s shows text as text, fits a phone, and passes an accessibility check',
    async (path) => {
      await page.setViewportSize({ width: 360, height: 640 });
      await open(path);
      await page.getByRole('heading', { level: 2 }).first().waitFor();
      await page.getByText('Asking the gateway…').waitFor({ state: 'detached' });
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(360);
      await page.evaluate(accessibilityChecker);
      const found = await page.evaluate(
        'axe.run().then(({ violations }) => violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html)}`))',
      );
      expect(found).toEqual([]);
      expect(await page.evaluate('window.pwned')).toBeUndefined();
      expect(complaints).toEqual([]);
    },
    testMsMax,
  );
});
