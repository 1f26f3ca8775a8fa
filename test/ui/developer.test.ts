import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { source as accessibilityChecker } from 'axe-core';
import type { Browser, BrowserContext, Locator, Page } from 'playwright-core';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import { type GatewayProcess, startGateway } from '../support/gateway-process.ts';
import { until } from '../support/until.ts';

const root = '11111111-aaaa-4bbb-8ccc-222222222222';
const developer = '33333333-aaaa-4bbb-8ccc-444444444444';
const editorOfKeys = '55555555-aaaa-4bbb-8ccc-666666666666';
const keyRules = 'key_prefix "shop/" { policy = "write" } key_prefix "common/" { policy = "read" }';
const otherRules =
  'service "web" { policy = "read" } node_prefix "" { policy = "read" } session_prefix "" { policy = "write" }';
const violations =
  'axe.run().then((found) => found.violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`))';
/** A directory into which pictures are saved, for a person to look at. */
const screenshots = process.env['GRAPEVINE_SCREENSHOTS'];

describeBrowser('a developer with a narrow token and only a keyboard', describe, () => {
  let gateway: GatewayProcess;
  let browser: Browser;
  let context: BrowserContext;
  let page: Page;
  const complaints: string[] = [];

  const api = (path: string, init: RequestInit = {}) =>
    fetch(`${gateway.url}/v1/${path}`, { ...init, headers: { 'x-consul-token': root } });
  const put = async (path: string, body: string | object = ''): Promise<string> => {
    const answer = await api(path, {
      method: 'PUT',
      body: typeof body === 'string' ? body : JSON.stringify(body),
    });
    if (!answer.ok) throw new Error(`${path}: ${answer.status} ${await answer.text()}`);
    return answer.text();
  };
  const valueOf = async (key: string): Promise<string | undefined> => {
    const answer = await api(`kv/${key}?raw`);
    return answer.ok ? Buffer.from(await answer.arrayBuffer()).toString() : undefined;
  };
  const lock = async (session: object, ...keys: readonly string[]): Promise<string> => {
    const { ID } = JSON.parse(await put('session/create', { NodeChecks: [], ...session })) as { ID: string };
    for (const key of keys) await put(`kv/${key}?acquire=${ID}`, 'held');
    return ID;
  };
  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const value = () => page.getByRole('textbox', { name: 'Value' });
  const dialog = () => page.getByRole('dialog');

  async function tabTo(target: Locator): Promise<void> {
    await target.and(page.locator(':not(:disabled)')).waitFor();
    const focused = target.and(page.locator(':focus'));
    for (let presses = 0; (await focused.count()) === 0; presses++) {
      if (presses === 60) throw new Error(`Tab does not reach ${String(target)}`);
      await page.keyboard.press('Tab');
    }
  }

  async function press(target: Locator): Promise<void> {
    await tabTo(target);
    await page.keyboard.press('Enter');
  }

  async function logIn(secret: string, { remember = false } = {}): Promise<void> {
    await tabTo(page.getByLabel('Enter a token'));
    await page.keyboard.insertText(secret);
    await tabTo(page.getByRole('checkbox', { name: 'Remember', checked: false }));
    if (remember) await page.keyboard.press('Space');
    await press(button('Log in'));
    await button('Log out').waitFor();
  }

  async function open(path: string): Promise<void> {
    await page.addInitScript(`sessionStorage.setItem('grapevine-token', '${developer}')`);
    await page.goto(`${gateway.url}/ui/${path}`);
  }

  /** Wide and light, and then narrow and dark. */
  async function expectAccessible(name: string): Promise<void> {
    await page.evaluate(accessibilityChecker);
    for (const [width, colorScheme] of [
      [1100, 'light'],
      [360, 'dark'],
    ] as const) {
      await page.setViewportSize({ width, height: 700 });
      await page.emulateMedia({ colorScheme });
      expect(await page.evaluate(violations)).toEqual([]);
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(width);
      if (screenshots !== undefined) await page.screenshot({ path: `${screenshots}/${name}-${width}.png` });
    }
  }

  beforeAll(async () => {
    const acl = {
      enabled: true,
      default_policy: 'deny',
      tokens: { initial_management: root, agent: root, default: root },
    };
    [gateway, browser] = await Promise.all([
      startGateway({ config: { ui_config: { enabled: true }, acl } }),
      startBrowser(),
    ]);
    // Only the wait for the gateway's start needs the default token.
    await put('agent/token/default', { Token: '' });
    for (const [SecretID, Rules] of [
      [developer, `${keyRules} ${otherRules}`],
      [editorOfKeys, keyRules],
    ]) {
      await put('acl/policy', { Name: SecretID, Rules });
      await put('acl/token', { SecretID, Policies: [{ Name: SecretID }] });
    }
    await put('kv/common/motd', 'hello');
    await put('catalog/register', { Node: 'first', Address: '127.0.0.9', Service: { Service: 'web' } });
  });
  beforeEach(async () => {
    context = await browser.newContext({ viewport: { width: 1100, height: 700 } });
    page = await context.newPage();
    page.on('pageerror', ({ message }) => complaints.push(message));
    page.on(
      'console',
      (message) => /Content Security|Trusted/.test(message.text()) && complaints.push(message.text()),
    );
  });
  afterEach(async () => {
    await context?.close();
    expect(complaints.splice(0)).toEqual([]);
  });
  afterAll(() => Promise.all([browser?.close(), gateway?.stop()]));

  test('creates a key with its value in one write, and never over an existing key', async () => {
    await put('kv/shop/taken', 'theirs');
    const writes: (string | null)[] = [];
    page.on('request', (request) => request.method() === 'PUT' && writes.push(request.postData()));
    await open('keys/shop/');
    await press(button('New key'));
    const name = page.getByRole('textbox', { name: 'Name' });
    await name.fill('../up');
    await name.press('Enter');
    await tabTo(value());
    await page.keyboard.type('mine');
    await press(button('Create'));
    await page.getByText('No part of a name can be').waitFor();
    await name.fill('taken');
    await press(button('Create'));
    await page.getByText('shop/taken exists already').waitFor();
    await expectAccessible('create');
    await name.fill('fresh');
    await press(button('Create'));
    await page.getByRole('heading', { name: 'fresh' }).waitFor();
    expect([writes, await valueOf('shop/taken'), await valueOf('shop/fresh')]).toEqual([
      ['mine', 'mine'],
      'theirs',
      'mine',
    ]);
  });

  test('edits with line numbers, colours and search, sees the difference, and changes no other byte', async () => {
    const before = '\ufeffname: shop  \r\nport: 80\r\nhosts:\n  - "a"\r\n';
    await put('kv/shop/app.yaml', before);
    await open('keys/shop/app.yaml');
    await tabTo(value());
    expect(await page.locator('.cm-lineNumbers').textContent()).toContain('12345');
    const colourOf = (
      text: string,
    ) => `getComputedStyle([...document.querySelector('.editor-tools + div').shadowRoot
      .querySelectorAll('.cm-line span')].find((each) => each.textContent === '${text}')).color`;
    expect(await page.evaluate(colourOf('port'))).not.toBe(await page.evaluate(colourOf('"a"')));
    await page.keyboard.press('Control+f');
    await page.keyboard.type('80');
    await page.keyboard.press('Enter');
    await expectAccessible('editor');
    await page.keyboard.press('Escape');
    await page.keyboard.type('443');
    await press(button('Save…'));
    await dialog().waitFor();
    expect(await dialog().locator('del, ins').allTextContents()).toEqual(['- port: 80\n', '+ port: 443\n']);
    await expectAccessible('difference');
    expect(await valueOf('shop/app.yaml')).toBe(before);
    await press(button('Save'));
    await dialog().waitFor({ state: 'detached' });
    expect(await valueOf('shop/app.yaml')).toBe(before.replace('80', '443'));
  });

  test.each([
    ['JSON', '{"a": 1}', ','],
    ['YAML', 'a: 1', ': ['],
  ])('is warned of invalid %s, also in the question', async (format, valid, typed) => {
    await put('kv/shop/checked', valid);
    await open('keys/shop/checked');
    await tabTo(value());
    await page.keyboard.press('End');
    await page.keyboard.type(typed);
    await page.getByRole('status').getByText(`This is not valid ${format}`).waitFor();
    await press(button('Save…'));
    expect(await dialog().textContent()).toContain(`This is not valid ${format}`);
  });

  test("sees somebody else's change or deletion, and keeps what was typed", async () => {
    await put('kv/shop/shared', 'first');
    await open('keys/shop/shared');
    await value().fill('mine');
    await api('kv/shop/shared', { method: 'DELETE' });
    await page.getByText('Somebody else has deleted this key').waitFor();
    await put('kv/shop/shared', 'theirs');
    await page.getByText('Somebody else has written this key').waitFor();
    expect(await page.getByRole('alert').locator('del, ins').allTextContents()).toEqual([
      '- first\n',
      '+ theirs\n',
    ]);
    await expectAccessible('conflict');
    await press(button('Save…'));
    await dialog().waitFor();
    expect(await dialog().locator('del, ins').allTextContents()).toEqual(['- theirs\n', '+ mine\n']);
    await press(button('Overwrite their change'));
    await dialog().waitFor({ state: 'detached' });
    expect(await valueOf('shop/shared')).toBe('mine');
  });

  test('loads the editor only for a value, and is offered no change of a key that is only readable', async () => {
    const scripts: string[] = [];
    page.on('request', (request) => request.url().endsWith('.js') && scripts.push(request.url()));
    await open('keys/common/');
    await tabTo(page.getByRole('link', { name: 'motd' }));
    expect(scripts).toEqual([`${gateway.url}/ui/app.js`]);
    await page.keyboard.press('Enter');
    await page.getByText('This token may not change the key.').waitFor();
    await tabTo(value());
    await page.keyboard.type('x');
    expect([scripts.length, await value().textContent(), await button('Delete').count()]).toEqual([
      2,
      'hello',
      0,
    ]);
  });

  test('is offered no write that the token or the gateway would refuse', async () => {
    const SecretID = '77777777-aaaa-4bbb-8ccc-888888888888';
    const Rules =
      'acl = "read" key_prefix "" { policy = "read" } key "own" { policy = "write" } session_prefix "" { policy = "read" }';
    await put('acl/policy', { Name: 'reader', Rules });
    await put('acl/token', { SecretID, Policies: [{ Name: 'reader' }] });
    const id = await lock({ Name: 'foreign' }, 'common/locked');
    await page.goto(`${gateway.url}/ui/keys`);
    await logIn(SecretID);
    await page.getByText('This token may not create keys here').waitFor();
    expect(await button('New key').count()).toBe(0);
    await page.getByRole('searchbox').fill('own');
    await button('New key').click();
    await button('Create').click();
    await page.getByRole('heading', { name: 'own' }).waitFor();
    await page.goto(`${gateway.url}/ui/locks`);
    await button('End session foreign').and(page.locator(':disabled')).waitFor();
    await page.getByRole('link', { name: 'common/locked' }).click();
    await page.getByText('(foreign)').waitFor();
    await button('End session').waitFor({ state: 'detached' });
    await put(`session/destroy/${id}`);
    await page.goto(`${gateway.url}/ui/access/policies`);
    await page.getByRole('link', { name: 'reader' }).waitFor();
    await button('New policy').waitFor({ state: 'detached' });
    await page.getByRole('link', { name: 'reader' }).click();
    await page.getByText('You may not change ACLs here.').waitFor();
    expect(await page.getByRole('form').getByRole('button').count()).toBe(0);
  });

  test('sees an open list follow a change of the policy', async () => {
    const SecretID = '99999999-aaaa-4bbb-8ccc-888888888888';
    const { ID } = JSON.parse(
      await put('acl/policy', { Name: 'growing', Rules: 'key_prefix "common/" { policy = "read" }' }),
    ) as { ID: string };
    await put('acl/token', { SecretID, Policies: [{ ID }] });
    await put('kv/granted/a');
    await page.route(/wait=60s/, (route) =>
      route.continue({ url: route.request().url().replace('60s', '1s') }),
    );
    await page.goto(`${gateway.url}/ui/keys`);
    await logIn(SecretID);
    await page.getByRole('link', { name: 'common/', exact: true }).waitFor();
    await put(`acl/policy/${ID}`, { Name: 'growing', Rules: 'key_prefix "granted/" { policy = "read" }' });
    await page.getByRole('link', { name: 'granted/', exact: true }).waitFor();
    expect(await page.getByRole('table', { name: 'Keys' }).getByRole('link').allTextContents()).toEqual([
      'granted/',
    ]);
  });

  test('sees a tick only for a token that the gateway knows', async () => {
    await page.goto(`${gateway.url}/ui/keys`);
    await logIn('00000001-aaaa-4bbb-8ccc-888888888888');
    await button('Token ✕ unknown').click();
    await page.getByLabel('Secret ID').fill(developer);
    await button('Use it').click();
    await button('Token ✓').waitFor();
    expect(await button('Token ✕ unknown').count()).toBe(0);
  });

  test('deletes a folder after a question that counts its keys and names its locks', async () => {
    for (const key of ['old/a', 'old/deep/b', 'older']) await put(`kv/shop/${key}`, 'x');
    await lock({ Name: 'worker' }, 'shop/old/deep/leader');
    await open('keys/shop/old/');
    await press(button('Delete folder'));
    await dialog().getByText('1 key is locked').waitFor();
    await dialog().getByText('shop/old/deep/leader, held by worker on').waitFor();
    expect(await dialog().getByRole('list').last().getByRole('listitem').allTextContents()).toEqual([
      'shop/old/a',
      'shop/old/deep/b',
      'shop/old/deep/leader',
    ]);
    await expectAccessible('delete-folder');
    await press(button('Delete 3 keys'));
    await page.getByRole('link', { name: 'older' }).waitFor();
    expect(await (await api('kv/shop/old?keys')).json()).toEqual(['shop/older']);
  });

  test.each([
    ['key', () => put('kv/shop/busy/new', 'x'), 'Delete 2 keys', 'No key is locked'],
    ['lock', () => lock({ Name: 'late' }, 'shop/busy/a'), 'Delete 1 key', '1 key is locked'],
  ])('is asked again if a folder gains a %s while the question is open', async (_, gain, label, locks) => {
    await put('kv/shop/busy/a', 'x');
    await open('keys/shop/busy/');
    await press(button('Delete folder'));
    await tabTo(button('Delete 1 key'));
    await gain();
    await page.keyboard.press('Enter');
    await dialog().getByText('nothing was deleted').waitFor();
    await dialog().getByText(locks).waitFor();
    expect(await valueOf('shop/busy/a')).toBeDefined();
    await press(button(label));
    await dialog().waitFor({ state: 'detached' });
    expect((await api('kv/shop/busy/?keys')).status).toBe(404);
  });

  test('is not led to the parent folder by a folder that is named ..', async () => {
    await put('txn', [{ KV: { Verb: 'set', Key: 'shop/odd/../a', Value: '' } }]);
    await open('keys/shop/odd/');
    await press(page.getByRole('link', { name: '../' }));
    await page.getByText('shop/odd/../ cannot be opened').waitFor();
    expect(await button('Delete folder').count()).toBe(0);
  });

  test('ends a session after a question that names what it deletes', async () => {
    const id = await lock({ Name: 'cron', Behavior: 'delete' }, 'shop/cron/a', 'shop/cron/b', 'secret/c');
    await open('locks');
    await button('End session cron').waitFor();
    await expectAccessible('locks');
    await press(button('End session cron'));
    await dialog().getByText('This releases 2 locks and permanently deletes 2 keys').waitFor();
    expect(await dialog().getByRole('listitem').allTextContents()).toEqual(['shop/cron/a', 'shop/cron/b']);
    expect(await dialog().textContent()).toContain('may not read are not listed, and are deleted too');
    await expectAccessible('end-session');
    await press(button('End the session'));
    await button('End session cron').waitFor({ state: 'detached' });
    expect([await (await api(`session/info/${id}`)).json(), await valueOf('shop/cron/a')]).toEqual([
      [],
      undefined,
    ]);
  });

  test("ends a session on its node's page", async () => {
    const id = await lock({ Name: 'of-node' }, 'shop/of-node');
    const [{ Node }] = (await (await api(`session/info/${id}`)).json()) as [{ Node: string }];
    await open(`nodes/${Node}`);
    await page.getByRole('link', { name: 'shop/of-node' }).waitFor();
    await expectAccessible('node');
    await press(button('End session of-node'));
    await dialog().getByText('This releases 1 lock, and deletes no key').waitFor();
    await press(button('End the session'));
    await button('End session of-node').waitFor({ state: 'detached' });
    expect(await (await api(`session/info/${id}`)).json()).toEqual([]);
  });

  test('frees a stuck lock on the page of its key', async () => {
    await lock({ Name: 'stuck' }, 'shop/leader');
    await open('keys/shop/leader');
    await page.getByText(/Locked by the session .* \(stuck\) on \S+:/).waitFor();
    await press(button('End session'));
    await dialog().getByText('This releases 1 lock, and deletes no key').waitFor();
    await press(button('End the session'));
    await page.getByText('Locked by the session').waitFor({ state: 'detached' });
    expect(await valueOf('shop/leader')).toBe('held');
  });

  test('finds one of 3,000 instances, and the address keeps the search', async () => {
    for (let node = 0; node < 60; node++) {
      const Node = `host-${node}-eu`;
      const services = Array.from({ length: 50 }, (_, at) => {
        const n = node * 50 + at;
        const Service = {
          ID: `web-${n}`,
          Service: 'web',
          Port: 8000 + at,
          Tags: [n === 2998 ? 'canary' : 'stable'],
          Meta: { build: `b${n}x` },
        };
        return { Service: { Verb: 'set', Node, Service } };
      });
      await put('txn', [{ Node: { Verb: 'set', Node: { Node, Address: `127.0.1.${node}` } } }, ...services]);
    }
    const Check = { Name: 'http', ServiceID: 'web-2999', Status: 'critical', Output: 'connection refused' };
    await put('catalog/register', { Node: 'host-59-eu', SkipNodeUpdate: true, Check });
    await open('services/web');
    const ids = page.getByRole('table', { name: 'Instances' }).locator('td:first-child');
    await tabTo(page.getByRole('searchbox'));
    for (const [search, count, first] of [
      ['CANARY', 1, 'web-2998'],
      ['host-58-eu', 50, 'web-2900'],
      ['127.0.1.57:8001', 1, 'web-2851'],
      ['host-59-eu stable', 49, 'web-2999'],
      ['build=b2500x', 1, 'web-2500'],
      ['host-59-eu', 50, 'web-2999'],
    ] as const) {
      await page.keyboard.press('Control+a');
      await page.keyboard.insertText(search);
      await page.getByText(`${count} of 3,001 instances`, { exact: true }).waitFor();
      expect([await ids.count(), await ids.first().textContent()]).toEqual([count, first]);
    }
    await expectAccessible('instances');
    await tabTo(page.getByRole('combobox', { name: 'Health' }));
    await page.keyboard.press('ArrowDown');
    await page.waitForURL('**/ui/services/web?filter=host-59-eu&status=critical');
    await page.reload();
    await ids.first().waitFor();
    expect(await ids.allTextContents()).toEqual(['web-2999']);
  });

  test.each([
    ['services', developer, 'web'],
    ['keys', editorOfKeys, 'shop/'],
  ])('starts with the %s that the token may see', async (start, secret, link) => {
    await put('kv/shop/any');
    await page.goto(`${gateway.url}/ui/`);
    await page.getByText('Nothing is visible without a token.').waitFor();
    await logIn(secret);
    await page.getByRole('link', { name: link }).waitFor();
    expect([page.url(), await page.getByRole('alert').count()]).toEqual([`${gateway.url}/ui/${start}`, 0]);
    const pages = page.getByRole('navigation', { name: 'Pages' }).getByRole('link');
    await until(async () => (await pages.allTextContents()).join() === 'Services,Nodes,Keys,Locks');
    await expectAccessible(`start-${start}`);
  });

  test('sees no refusal of the anonymous request after the login, even before the next response', async () => {
    await page.goto(`${gateway.url}/ui/keys/common/motd`);
    await page.getByText('Nothing is visible without a token.').waitFor();
    await expectAccessible('login');
    await page.route('**/v1/kv/**', () => undefined);
    await logIn(developer);
    await page.getByText('Asking the gateway…').waitFor();
    expect(await page.getByRole('alert').count()).toBe(0);
  });

  test('has the token remembered only on request, and logs out of all tabs, also of one that is elsewhere', async () => {
    const address = `${gateway.url}/ui/keys/common/motd`;
    await page.goto(address);
    await logIn(developer);
    const away = await context.newPage();
    page = away;
    await page.goto(address);
    await logIn(developer);
    await page.goto('about:blank');
    page = await context.newPage();
    await page.goto(address);
    await logIn(developer, { remember: true });
    page = await context.newPage();
    await page.goto(address);
    await value().waitFor();
    await press(button('Log out'));
    await away.goBack();
    for (page of context.pages()) {
      await page.getByText('Nothing is visible without a token.').waitFor();
      expect(await page.evaluate('JSON.stringify([localStorage, sessionStorage])')).not.toContain(developer);
    }
    await logIn(developer);
    await page.reload();
    await value().waitFor();
  });
});
