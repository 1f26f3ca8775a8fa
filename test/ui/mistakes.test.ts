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

  interface Entry {
    readonly ID: string;
    readonly AccessorID: string;
    readonly Description: string;
  }
  const tokensNamed = async (name: string) =>
    (await api.json<Entry[]>('/v1/acl/tokens')).filter(({ Description }) => Description === name);
  const textbox = (name: string) => page.getByRole('textbox', { name });

  /** Keeps requests from the gateway until the returned function is called. */
  async function hold(url: string): Promise<() => void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    await page.route(url, (route) => promise.then(() => route.continue()));
    return resolve;
  }

  /** Lets one write reach the gateway, and then loses all responses until `page.unrouteAll`. */
  async function loseResponses(url: string): Promise<void> {
    await page.route(url, async (route) => {
      if (route.request().method() !== 'GET') await route.fetch();
      await route.abort();
    });
  }

  test.each(['token', 'role', 'policy'])(
    'saving a %s does not undo what somebody else has revoked',
    async (kind) => {
      const policy = await api.json<Entry>('/v1/acl/policy', { Name: `revoked-${kind}` });
      const named = kind === 'token' ? {} : { Name: `edited-${kind}` };
      const made = await api.json<Entry>(`/v1/acl/${kind}`, {
        ...named,
        ...(kind !== 'policy' && { Policies: [{ ID: policy.ID }] }),
      });
      const id = kind === 'token' ? made.AccessorID : made.ID;
      const path = `/v1/acl/${kind}/${id}`;
      await open(`access/${kind.replace('y', 'ie')}s/${id}`);
      await textbox('Description').fill('mine');
      const revocation = kind === 'policy' ? { Rules: 'key_prefix "" { policy = "deny" }' } : {};
      await api.json(path, { ...named, ...revocation });
      const theirs = await api.json(path);
      await button('Save').click();
      await page.getByText(`Somebody else has changed this ${kind} since you opened it`).waitFor();
      expect([await api.json(path), await textbox('Description').inputValue()]).toEqual([theirs, 'mine']);

      page.once('dialog', (asked) => void asked.accept());
      await button('Load the present version').click();
      await page.getByRole('alert').waitFor({ state: 'detached' });
      await textbox('Description').fill('again');
      await button('Save').click();
      await button(`New ${kind}`).waitFor();
      const saved = await api.json(path);
      expect(saved).toMatchObject({ Description: 'again', ...revocation });
      expect(JSON.stringify(saved)).not.toContain(policy.ID);
    },
  );

  test('a confirmed deletion of a folder offers no Cancel, and leaving the page before it is sent stops it', async () => {
    await api.putKey('slow/a', 'v');
    await open('keys');
    await link('slow/').click();
    await button('Delete folder').click();
    await button('Delete 1 key').waitFor();
    const deletions: string[] = [];
    page.on('request', (request) => request.method() === 'DELETE' && deletions.push(request.url()));
    const release = await hold('**/v1/kv/slow/?recurse');
    await button('Delete 1 key').click();
    await page.getByText('Sending…').waitFor();
    for (let presses = 0; presses < 3; presses++) await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor();
    expect(await button('Cancel').count()).toBe(0);
    await page.goBack();
    const checked = page.waitForEvent('requestfinished', (request) =>
      request.url().endsWith('slow/?recurse'),
    );
    release();
    await checked;
    await link('slow/').click();
    await link('a').waitFor();
    expect(deletions).toEqual([]);
  });

  test('a second click on Create sends no second token', async () => {
    await open('access/tokens/new');
    await textbox('Description').fill('clicked twice');
    const writes: string[] = [];
    page.on('request', (request) => request.method() === 'PUT' && writes.push(request.url()));
    const release = await hold('**/v1/acl/token');
    await button('Create').dblclick();
    release();
    await button('Show the secret').waitFor();
    expect([writes.length, (await tokensNamed('clicked twice')).length]).toEqual([1, 1]);
  });

  test('a token whose response was lost is shown after a retry, and exists once', async () => {
    await open('access/tokens/new');
    await textbox('Description').fill('lost');
    await loseResponses('**/v1/acl/token{,/*}');
    await button('Create').click();
    await page.getByText('The outcome is unknown').waitFor();
    await page.unrouteAll();
    await button('Create').click();
    await button('Show the secret').waitFor();
    expect((await tokensNamed('lost')).map(({ AccessorID }) => AccessorID)).toEqual([
      page.url().split('/').at(-1),
    ]);
  });

  test('Enter in the search of policies creates no token', async () => {
    for (let n = 0; n < 12; n++) await api.json('/v1/acl/policy', { Name: `many-${n}` });
    await open('access/tokens/new');
    await textbox('Description').fill('too early');
    await page.getByRole('searchbox', { name: 'Search policies' }).fill('many-7');
    await page.keyboard.press('Enter');
    await page.getByRole('checkbox', { name: 'many-7' }).check();
    await textbox('Description').fill('searched');
    await button('Create').click();
    await button('Show the secret').waitFor();
    expect([await tokensNamed('too early'), await tokensNamed('searched')]).toMatchObject([
      [],
      [{ Policies: [{ Name: 'many-7' }] }],
    ]);
  });

  test('a key whose response was lost counts as saved at the retry', async () => {
    await api.putKey('lost', 'old');
    await open('keys/lost');
    await textbox('Value').fill('new');
    await button('Save…').click();
    await loseResponses('**/v1/kv/lost*');
    await button('Save').click();
    await page.getByText('The outcome is unknown').waitFor();
    await page.unrouteAll();
    await button('Save').click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    expect([await page.getByText('Somebody else').count(), await textbox('Value').innerText()]).toEqual([
      0,
      'new',
    ]);
  });

  test('the question before a deletion names the policy or token, and who uses it', async () => {
    const { ID } = await api.json<Entry>('/v1/acl/policy', { Name: 'used' });
    await api.json('/v1/acl/role', { Name: 'team', Policies: [{ ID }] });
    const { AccessorID } = await api.json<Entry>('/v1/acl/token', {
      Description: 'cron',
      Roles: [{ Name: 'team' }],
    });
    await open(`access/policies/${ID}`);
    await button('Delete').click();
    const users = page.getByRole('dialog', { name: 'Delete the policy used?' }).getByRole('listitem');
    await users.first().waitFor();
    expect(await users.allTextContents()).toEqual(['role team', `token cron (${AccessorID})`]);
    await open(`access/tokens/${AccessorID}`);
    await button('Delete').click();
    await page.getByRole('dialog', { name: 'Delete the token cron' }).getByText('role team').waitFor();
  });

  test('the question before the deletion of a token or a folder names the hosts and settings that use it', async () => {
    const make = (Description: string) =>
      api.json<Entry & { SecretID: string }>('/v1/acl/token', { Description });
    const [used, other, idle] = [await make('billing'), await make('shop'), await make('idle')];
    await api.putKey('billing/rate', 'v');
    const read = (key: string, host: string, secret: string) =>
      fetch(`${gateway.url}/v1/kv/${key}`, {
        headers: { 'x-forwarded-for': host, 'x-consul-token': secret },
      });
    await read('billing/rate', '10.0.0.7', used.SecretID);
    await read('shop/rate', '10.0.0.8', other.SecretID);
    await api.put('/v1/agent/token/dns', JSON.stringify({ Token: used.SecretID }));
    const usersOf = async (path: string, label: string): Promise<readonly string[]> => {
      await open(path);
      await button(label).click();
      const users = page.getByRole('dialog').getByRole('region', { name: 'Users' });
      await users.waitFor();
      return (await users.getByRole('listitem').allTextContents()).map(
        (text) => text.split(/, (?!as)/)[0] ?? '',
      );
    };
    expect(await usersOf(`access/tokens/${used.AccessorID}`, 'Delete')).toEqual([
      `gateway ${gateway.nodeName}, as acl.tokens.dns`,
      'host 10.0.0.7',
    ]);
    expect(await usersOf(`access/tokens/${idle.AccessorID}`, 'Delete')).toEqual([]);
    expect((await usersOf('keys/billing/', 'Delete folder')).toSorted()).toEqual([
      'host 10.0.0.7 with the token billing',
      `host ${gateway.nodeName} with the token Initial Management Token`,
    ]);
  });

  test('a draft survives a declined Cancel, and a binary value of another client', async () => {
    await open('keys/app/');
    await button('New key').click();
    await textbox('Value').fill('DRAFT');
    await Promise.all([
      page.waitForEvent('dialog').then((asked) => asked.dismiss()),
      button('Cancel').click(),
    ]);
    expect(await textbox('Value').innerText()).toBe('DRAFT');
    await Promise.all([
      page.waitForEvent('dialog').then((asked) => asked.accept()),
      button('Cancel').click(),
    ]);

    await api.putKey('turns-binary', 'text');
    await open('keys/turns-binary');
    await textbox('Value').fill('DRAFT');
    await api.ask('PUT', '/v1/kv/turns-binary', Buffer.from([0, 255]));
    await page.getByRole('alert').getByText('Binary value, 2 bytes').waitFor();
    await button('Save…').click();
    await button('Overwrite their change').click();
    await api.untilKey('turns-binary', 'DRAFT');
  });

  test('what cannot be deleted has no Delete', async () => {
    const own = await api.json<Entry>('/v1/acl/token/self');
    const reserved = '00000000-0000-0000-0000-00000000000';
    for (const path of [`policies/${reserved}1`, `tokens/${reserved}2`, `tokens/${own.AccessorID}`]) {
      await open(`access/${path}`);
      await button('Save').waitFor();
      expect([path, await button('Delete').count()]).toEqual([path, 0]);
    }
  });

  test('all keys of a deleted folder can be listed', async () => {
    await api.json(
      '/v1/txn',
      Array.from({ length: 30 }, (_, n) => ({ KV: { Verb: 'set', Key: `gone/${n}`, Value: '' } })),
    );
    await api.ask('DELETE', '/v1/kv/gone/?recurse');
    await open('keys/gone/');
    await button('List more changes').click();
    const changes = page.getByRole('table', { name: 'Recent changes' }).getByRole('link');
    await changes.nth(20).waitFor();
    expect(await changes.count()).toBe(30);
  });

  test('the value of a key that ends in a slash can be opened and changed', async () => {
    await api.putKey('slash/', 'hidden');
    await open('keys/slash/');
    await link('(the key itself)').click();
    expect(await textbox('Value').innerText()).toBe('hidden');
    await page.reload();
    await textbox('Value').fill('found');
    await button('Save…').click();
    await button('Save').click();
    await api.untilKey('slash/', 'found');
  });

  test.each([
    ['token', 'access/tokens'],
    ['policy', 'access/policies'],
    ['role', 'access/roles'],
    ['node', 'nodes'],
  ])('a link to a missing %s says so', async (kind, path) => {
    await open(`${path}/${randomUUID()}`);
    await page.getByText(`There is no such ${kind}`).waitFor();
    expect(await page.getByRole('alert').count()).toBe(0);
  });

  test('a long tag leaves room for the other columns, and CRLF in an output is a line break', async () => {
    const Tags = [`traefik.http.routers.web.rule=${'Host(`shop.example.com`)||'.repeat(12)}`];
    const Check = {
      Name: 'http',
      ServiceID: 'storefront',
      Status: 'critical',
      Output: 'HTTP/1.1 500\r\nServer: x',
    };
    await api.json('/v1/catalog/register', {
      Node: 'tagged',
      Address: '127.0.0.9',
      Service: { Service: 'storefront', Tags },
      Check,
    });
    await open('services/storefront');
    expect(await page.locator('pre').textContent()).toBe('HTTP/1.1 500\nServer: x');
    const name = await link('tagged').boundingBox();
    expect(name?.width).toBeGreaterThan(name?.height ?? Infinity);
  });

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
