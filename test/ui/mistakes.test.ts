import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { Browser, Page } from 'playwright-core';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { type GatewayProcess, startGateway } from '../support/gateway-process.ts';
import { until } from '../support/until.ts';

describeBrowser('the pages guard against slips of the hand', describe, () => {
  const root = randomUUID();
  let gateway: GatewayProcess;
  let browser: Browser;
  let api: FleetClient;
  let page: Page;
  const open = (path: string) => page.goto(`${gateway.url}/ui/${path}`);
  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const link = (name: string) => page.getByRole('link', { name, exact: true });

  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'allow', tokens: { initial_management: root } };
    const config = { ui_config: { enabled: true }, acl, grapevine: { history: {} } };
    [gateway, browser] = await Promise.all([startGateway({ config }), startBrowser()]);
    api = new FleetClient(gateway.url, { token: root });
    // With `allow` the gateway serves before it has created its first token.
    await until(async () => (await api.get('/v1/acl/token/self')).status === 200);
    await api.putKey('app/config', 'v');
  });
  beforeEach(async () => {
    page = await browser.newPage();
    await page.addInitScript(`sessionStorage.setItem('grapevine-token', '${root}')`);
  });
  afterEach(() => page?.close());
  afterAll(async () => {
    api?.close();
    await Promise.all([browser?.close(), gateway?.stop()]);
  });

  test.each(['key', 'policy', 'role', 'token'])(
    'a double click deletes no %s, even if its second half hits the confirmation',
    async (kind) => {
      await api.putKey('doomed', 'v');
      const made =
        kind === 'key'
          ? {}
          : await api.json<{ ID?: string; AccessorID?: string }>(
              `/v1/acl/${kind}`,
              kind === 'token' ? {} : { Name: 'doomed' },
            );
      const id = made.AccessorID ?? made.ID;
      const deletions: string[] = [];
      page.on('request', (request) => request.method() === 'DELETE' && deletions.push(request.url()));
      await open(kind === 'key' ? 'keys/doomed' : `access/${kind.replace('y', 'ie')}s/${id}`);
      await button('Delete').dblclick({ delay: 60 });
      await button('Delete permanently').dispatchEvent('click', { detail: 2 });
      await button('Cancel').click();
      await button('Delete').click();
      expect(deletions).toEqual([]);
      await button('Delete permanently').click();
      await page.getByRole('dialog').waitFor({ state: 'detached' });
      expect((await api.get(kind === 'key' ? '/v1/kv/doomed' : `/v1/acl/${kind}/${id}`)).status).not.toBe(
        200,
      );
    },
  );

  test.each([
    ['a value', 'keys/app/', () => link('config').click(), 'Value'],
    [
      'a new key',
      'keys',
      () =>
        link('app/')
          .click()
          .then(() => button('New key').click()),
      'Value',
    ],
    ['a policy', 'access/policies', () => link('global-management').click(), 'Name'],
  ])(
    'a link, Back, a reload and a logout ask before they drop the draft of %s',
    async (_, path, reach, name) => {
      await open(path);
      await reach();
      const field = page.getByRole('textbox', { name, exact: true });
      await field.fill('DRAFT');
      const address = page.url();
      for (const leave of [
        () => link('Services').click(),
        () => page.evaluate('history.back()'),
        () => page.evaluate('location.reload()'),
        () => button('Log out').click(),
      ]) {
        await Promise.all([page.waitForEvent('dialog').then((asked) => asked.dismiss()), leave()]);
        expect([
          await (name === 'Value' ? field.innerText() : field.inputValue()),
          await page.evaluate('location.href'),
        ]).toEqual(['DRAFT', address]);
      }
      await Promise.all([
        page.waitForEvent('dialog').then((asked) => asked.accept()),
        link('Services').click(),
      ]);
      await page.getByRole('heading', { name: 'Services' }).waitFor();
    },
  );

  test('the search finds a key in any folder below', async () => {
    await api.putKey('app/eu/db/Password', 'v');
    await open('keys');
    await page.getByRole('searchbox').fill('db/pass');
    await page
      .getByRole('table', { name: 'Keys' })
      .getByRole('link', { name: 'app/eu/db/Password' })
      .waitFor();
    expect(await page.getByRole('table').getByRole('link').count()).toBe(1);
  });

  test('a binary value can be downloaded, and put back after its deletion', async () => {
    const value = Buffer.from([0, 159, 255, 13, 10]);
    await api.ask('PUT', '/v1/kv/certs/store.p12?flags=7', value);
    await open('keys/certs/store.p12');
    const [download] = await Promise.all([page.waitForEvent('download'), button('Download').click()]);
    expect([download.suggestedFilename(), readFileSync(await download.path())]).toEqual(['store.p12', value]);
    await button('Delete').click();
    await button('Delete permanently').click();
    await link('certs/store.p12').click();
    await button('Put back…').click();
    await button('Put back').click();
    await page.getByText('Binary value, 5 bytes').waitFor();
    expect(await api.json('/v1/kv/certs/store.p12')).toMatchObject([
      { Flags: 7, Value: value.toString('base64') },
    ]);
  });

  test('large YAML is checked when it is saved, and not while one types', async () => {
    await api.putKey(
      'large.yaml',
      Array.from({ length: 20_000 }, (_, n) => `key${n}: value ${n}\n`).join(''),
    );
    await open('keys/large.yaml');
    await page.getByText('YAML of this size is not checked while you type.').waitFor();
    await page.getByRole('textbox', { name: 'Value' }).press('Control+End');
    await page.keyboard.insertText('key7: again');
    await button('Save…').click();
    expect(await page.getByRole('dialog').getByText('not valid YAML').innerText()).toContain(
      'must be unique at line 20001',
    );
  });
});
