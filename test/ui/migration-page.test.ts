import assert from 'node:assert/strict';
import { createServer, connect, type Server } from 'node:net';
import { request } from 'node:http';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { source as accessibilityChecker } from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import { startConsulHost } from '../support/consul-host.ts';
import { runCommand } from '../support/agent-process.ts';
import { gatewayCommand, startGateway, type GatewayProcess } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../support/real-consul.ts';
import { mostGates } from '../support/skips.ts';
import { until } from '../support/until.ts';

const base = '/v1/grapevine/migration';
/** What the checker finds, as text. */
const violations =
  'axe.run().then((found) => found.violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html)}`))';
const hostile = '<img src=x onerror="window.pwned=1">';
/** Its last character would turn the direction of the text that follows. */
const hostilePrefix = `${hostile}\u202e`;
const hostileReason = '"><script>window.pwned=1</script>';

/** A relay to the gateway, by which the gateway sees another client address than that of the test. */
function relayFrom(
  localAddress: string,
  port: number,
): Promise<{ readonly server: Server; readonly url: string }> {
  const server = createServer((inner) => {
    const outer = connect({ port, host: '127.0.0.1', localAddress });
    inner.pipe(outer).pipe(inner);
    inner.on('error', () => outer.destroy());
    outer.on('error', () => inner.destroy());
  });
  return new Promise((resolve) =>
    server.listen(0, '127.0.0.1', () => {
      const { port: own } = server.address() as { port: number };
      resolve({ server, url: `http://127.0.0.1:${own}` });
    }),
  );
}

/** Sends headers that `fetch` does not let a test set. */
function askWith(
  url: string,
  method: string,
  headers: Readonly<Record<string, string>>,
  body?: string,
): Promise<{
  readonly status: number;
  readonly text: string;
  readonly headers: Readonly<Record<string, unknown>>;
}> {
  return new Promise((resolve, reject) => {
    const sent = request(url, { method, headers }, (answer) => {
      let text = '';
      answer.setEncoding('utf8');
      answer.on('data', (part: string) => (text += part));
      answer.on('end', () => resolve({ status: answer.statusCode ?? 0, text, headers: answer.headers }));
    });
    sent.on('error', reject);
    sent.end(body);
  });
}

// The tests share a gateway and a browser. Each has a page of its own, and prefixes of its own for what it changes.
describeBrowser('the live page of a migration', describeRealConsul, () => {
  let consul: RealConsul;
  let gateway: GatewayProcess;
  let browser: Browser;
  let page: Page;
  let relay: { readonly server: Server; readonly url: string };
  const complaints: string[] = [];

  const put = async (key: string): Promise<void> => {
    const at = `${consul.url}/v1/kv/${encodeURIComponent(key)}`;
    const answer = await fetch(at, { method: 'PUT', body: 'value' });
    if (!answer.ok) throw new Error(`${key}: ${answer.status}`);
  };
  const order = async (what: string, body: object): Promise<{ readonly result?: string }> => {
    const answer = await fetch(`${gateway.url}${base}/${what}`, {
      method: 'PUT',
      body: JSON.stringify(body),
    });
    return answer.ok ? ((await answer.json()) as { result?: string }) : {};
  };
  const fill = (prefix: string, count: number) =>
    Promise.all(Array.from({ length: count }, (_, i) => put(`${prefix}${hostile}${i}`)));
  /** Gives a new prefix so many keys, and waits until the page shows that they are copied. */
  const mirror = async (prefix: string, count = 3): Promise<void> => {
    await fill(prefix, count);
    await until(async () => (await order('step', { prefix, phase: 'mirror' })).result === 'done');
    await card(prefix).getByText(String(count), { exact: true }).first().waitFor();
    await card(prefix).locator('progress').waitFor({ state: 'detached' });
  };
  /** A dialog makes one dry run. On a busy machine a gate may not be green just then, and the operator looks again. */
  const untilPossible = async (): Promise<void> => {
    const dialog = page.locator('dialog[aria-busy=false]');
    await until(async () => {
      if ((await dialog.textContent())?.includes('the step could be made') === true) return true;
      await button('Look again').click();
      return false;
    });
  };
  const card = (of: string) => page.getByRole('article', { name: `Rule of ${of}`, exact: true });
  const phaseOf = (of: string) => card(of).locator('[aria-current=step]');
  const button = (name: string | RegExp) =>
    page.getByRole('button', { name, exact: typeof name === 'string' });
  const pwned = (): Promise<unknown> => page.evaluate('window.pwned');

  beforeAll(async () => {
    [consul, browser] = await Promise.all([startRealConsul(), startBrowser()]);
    const config = {
      migration: { source: consul.url },
      http_config: { allow_write_http_from: ['127.0.0.1/32'] },
    };
    [gateway] = await Promise.all([startGateway({ config }), fill('largest/', 130)]);
    // Steps are possible once a gateway copies and has reached Consul.
    await until(async () => {
      const status = (await (await fetch(`${gateway.url}${base}/status`)).json()) as Record<string, unknown>;
      return status['source'] !== null && status['runner'] !== null;
    });
    relay = await relayFrom('127.0.0.2', Number(new URL(gateway.url).port));
  });
  beforeEach(async () => {
    page = await browser.newPage({ viewport: { width: 1000, height: 900 } });
    // Long, since the machine may be busy. No test here is about time.
    page.setDefaultTimeout(60_000);
    page.on('pageerror', (error) => complaints.push(error.message));
    page.on('console', (message) => {
      if (message.type() === 'error') complaints.push(message.text());
    });
    page.on('dialog', (dialog) => complaints.push(dialog.message()));
    await page.goto(`${gateway.url}/ui/migration`);
    await page.locator('#new-prefix:enabled').waitFor();
  });
  afterEach(async () => {
    const left = await page.locator('dialog[open]').allTextContents();
    const wasPwned = await pwned();
    await Promise.all([page.close(), order('resume', {})]);
    // After a timeout this shows what the dialog said instead.
    assert.deepEqual(
      { left, wasPwned, complaints: complaints.splice(0) },
      { left: [], wasPwned: undefined, complaints: [] },
    );
  });
  afterAll(async () => {
    relay?.server.close();
    await Promise.all([browser?.close(), gateway?.stop(), consul?.stop()]);
  });

  test('shows Consul, and that the first rules are in phase passthrough', async () => {
    await phaseOf('all keys').waitFor();
    expect(await phaseOf('all keys').textContent()).toBe('passthrough');
    expect(await phaseOf('the catalog').textContent()).toBe('passthrough');
    await page.getByText(consul.url).waitFor();
    await page.getByText('live', { exact: true }).waitFor();
    expect(await page.locator('#read-only').isHidden()).toBe(true);
  });

  test('makes a step after a dry run and with a reason, by keyboard alone', async () => {
    await page.locator('#new-prefix').focus();
    await page.keyboard.type('keyboard/');
    await page.keyboard.press('Enter');
    const dialog = page.getByRole('dialog', { name: 'keyboard/: to mirror' });
    await page.locator('#step-reason:focus').waitFor();
    await untilPossible();
    await dialog.getByText(/\d green gates/).waitFor();
    await dialog.getByText('start the initial copy from Consul').waitFor();
    expect(await button('Step to mirror').isDisabled()).toBe(true);
    await page.locator('#step-reason').focus();
    await page.keyboard.type(`why ${hostileReason}`);
    for (let i = 0; i < 4; i++) await page.keyboard.press('Tab');
    expect(await page.evaluate('document.activeElement.textContent')).toBe('Step to mirror');
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').getByText('The step is made.').waitFor();
    await page.keyboard.press('Escape');
    expect(await page.evaluate('document.activeElement.id')).toBe('new-prefix');
    await phaseOf('keyboard/').getByText('mirror').waitFor();
    await page.getByRole('log').getByText('keyboard/: mirror').waitFor();
  });

  test('skips only the gates that its box named, so a further gate that has turned red stops the step', async () => {
    await mirror('skipping/');
    await stepThrough('skipping/', 'dual', 'shadow', 'local-reads');
    await card('skipping/')
      .getByRole('button', { name: /cutover/ })
      .click();
    const dialog = page.locator('dialog[aria-busy=false]');
    const box = dialog.getByRole('checkbox', { name: /^Skip / });
    const named = async (): Promise<readonly string[]> =>
      /Skip ([\w, -]+): every later report/.exec((await dialog.textContent()) ?? '')?.[1]?.split(', ') ?? [];
    await box.check();
    const accepted = await named();
    expect(accepted).toEqual(expect.arrayContaining(['report-window', 'rollback-rehearsed']));
    await page.locator('#step-reason').fill('a test');

    await order('pause', { reason: 'a test' });
    const sent = page.waitForRequest((each) => each.url().endsWith('/step'));
    await button('Step to cutover').click();
    expect((await sent).postDataJSON()).toMatchObject({ dryRun: false, skip: accepted });
    await dialog.getByText('The step was not made.').waitFor();
    expect((await named()).filter((name) => !accepted.includes(name))).toContain('copying-runs');
    expect([await box.isChecked(), await button('Step to cutover').isDisabled()]).toEqual([false, true]);
    expect(await phaseOf('skipping/').textContent()).toBe('local-reads');
    await button('Cancel').click();
  });

  const stepThrough = async (prefix: string, ...phases: readonly string[]): Promise<void> => {
    for (const phase of phases) {
      const step = { prefix, phase, skip: mostGates, reason: 'a test' };
      await until(async () => (await order('step', step)).result === 'done');
    }
  };

  describe('with a prefix in cutover', () => {
    beforeAll(async () => {
      await put('over/a');
      await stepThrough('over/', 'mirror', 'dual', 'shadow', 'local-reads', 'cutover');
    });

    test('a new rule is refused for it, and the step to final warns that there is no rollback', async () => {
      await phaseOf('over/').getByText('cutover').waitFor();
      for (const prefix of ['over/', 'over/deeper/']) {
        await page.locator('#new-prefix').fill(prefix);
        await button('Check the first step…').click();
        await page.getByText(`${prefix} has a rule already: the rule of over/, in cutover`).waitFor();
        expect(await page.getByRole('dialog').count()).toBe(0);
      }
      await button('On to final: over/').click();
      await page.getByText('This step cannot be undone.').waitFor();
      await button('Cancel').click();
    });

    test('contested keys show both values, and either can be kept', async () => {
      const valueAt = async (url: string, key: string) =>
        (await fetch(`${url}/v1/kv/over/${key}?raw`)).text();
      for (const key of ['x', 'y']) {
        await fetch(`${consul.url}/v1/kv/over/${key}`, { method: 'PUT', body: 'theirs' });
        await fetch(`${gateway.url}/v1/kv/over/${key}`, { method: 'PUT', body: 'ours' });
      }
      await card('over/').getByText('2 contested keys').waitFor();
      for (const [key, label, value] of [
        ['x', 'Keep Consul’s', 'theirs'],
        ['y', 'Keep the gateways’', 'ours'],
      ] as const) {
        await button('Contested keys of over/').click();
        const values = page.getByRole('region', { name: `over/${key}`, exact: true }).locator('pre');
        await values.first().waitFor();
        expect(await values.allTextContents()).toEqual(['ours', 'theirs']);
        await button(`${label}: over/${key}`).click();
        await button('Overwrite').click();
        await page.getByRole('dialog').getByText('They are replicated to Consul again.').waitFor();
        await button('Close').click();
        await until(
          async () =>
            (await valueAt(consul.url, key)) === value && (await valueAt(gateway.url, key)) === value,
        );
      }
    });

    test('the rule around it shows a command that moves that rule alone', async () => {
      await mirror('ove', 1);
      const command = await card('ove').getByText('grapevine migrate').last().innerText();
      expect(command).toBe('grapevine migrate phase ove dual');
      const [program, ...first] = gatewayCommand();
      const env = { CONSUL_HTTP_ADDR: gateway.url };
      await until(
        async () =>
          (await runCommand(program, [...first, ...command.split(' ').slice(1)], { env })).code === 0,
      );
      await phaseOf('ove').getByText('dual').waitFor();
      expect(await phaseOf('over/').textContent()).toBe('cutover');
    });

    test('a rollback whose response is lost has an unknown outcome', async () => {
      await button('Back to local-reads: over/').click();
      await untilPossible();
      await page.locator('#step-reason').fill('a test');
      await page.route('**/migration/step', (route) => route.fetch().then(() => route.abort()));
      await button('Step to local-reads').click();
      await page.getByRole('dialog').getByText('The outcome is unknown').waitFor();
      expect(await page.getByRole('dialog').textContent()).not.toContain('nothing was changed');
      await button('Close').click();
      await phaseOf('over/').getByText('local-reads').waitFor();
      expect(complaints.splice(0).filter((text) => !text.includes('ERR_FAILED'))).toEqual([]);
    });
  });

  test('shows how much is copied, and its lag', async () => {
    await mirror('copied/', 17);
    await page.getByRole('log').getByText('copied/: everything is copied').waitFor();
    await card('copied/').getByRole('img', { name: 'Lag over the last minutes' }).waitFor();
    await card('copied/').locator('path.spark-line').first().waitFor({ state: 'attached' });
    expect(await card('copied/').locator('progress').count()).toBe(0);
  });

  test('keeps the history of its charts over a reload', async () => {
    await mirror('history/');
    const line = card('history/').locator('path.spark-line').first();
    const points = async (): Promise<number> => (await line.getAttribute('d'))?.match(/[ML]/g)?.length ?? 0;
    await until(async () => (await points()) >= 4);
    await page.reload();
    expect(await points()).toBeGreaterThan(4);
  });

  test.each([
    [{ persistent: 54, transient: 0, open: 0 }, '54 reads got another result at Consul'],
    [{ persistent: 0, transient: 0, open: 54 }, '54 mismatches are being checked again'],
    [{ persistent: 0, transient: 54, open: 0 }, '54 reads differed for a short time'],
  ])('does not say that nothing is wrong beside the mismatches %j', async (found, text) => {
    await stepThrough(`mismatches-${found.persistent}-${found.open}/`, 'mirror');
    await page.route('**/migration/gates', async (route) => {
      const { rules } = (await (await route.fetch()).json()) as { rules: readonly { prefix: string }[] };
      const first = rules.find(({ prefix }) => prefix.startsWith('mismatches-'));
      const others = rules.filter((rule) => rule !== first);
      await route.fulfill({ json: { rules: [{ ...first, reads: { compared: 100, ...found } }, ...others] } });
    });
    await page.reload();
    await page.getByText(text).waitFor();
    expect(await page.locator('.headline').textContent()).not.toContain('Nothing is wrong');
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  });

  test('shows no notice of lasting differences for a rule in passthrough', async () => {
    await page.route('**/migration/gates', async (route) => {
      const { rules } = (await (await route.fetch()).json()) as { rules: readonly object[] };
      const reads = { compared: 100, persistent: 54, transient: 3 };
      await route.fulfill({ json: { rules: rules.map((rule) => ({ ...rule, reads })) } });
    });
    await page.reload();
    await page
      .getByText(/reads? differed for a short time|54 reads got another result/)
      .first()
      .waitFor();
    expect(await page.getByText(/Lasting differences in (all keys|the catalog)/).count()).toBe(0);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  });

  test('shows the gates of the next step on the card of each rule', async () => {
    await mirror('gates/');
    const gates = (of: string, to: string) =>
      card(of).getByRole('region', { name: `Gates of ${of} to ${to}`, exact: true });
    await gates('gates/', 'dual').getByText('all 8 gates are green').waitFor();
    const names = card('gates/').locator('[aria-label="Green gates of gates/ before dual"]');
    expect(await names.locator('li').count()).toBe(8);
    expect(await names.isVisible()).toBe(false);
  });

  test('shows what there is to be moved', async () => {
    await button('Plan…').click();
    const dialog = page.getByRole('dialog', { name: 'What there is to migrate' });
    await dialog.getByText('Biggest prefixes').waitFor();
    expect(await dialog.locator('.bars li').first().textContent()).toBe('largest/130');
    expect(await dialog.locator('.figures').textContent()).toMatch(/Keys\d{3}about .*Services1on 1 node/);
    await button('Close').click();
  });

  test('compares all entries of a rule, and shows the result on its card', async () => {
    await mirror('verified/', 12);
    await button('Verify verified/').click();
    await button('Compare everything').click();
    const dialog = page.getByRole('dialog', { name: 'Verify verified/' });
    await dialog.getByText('12 keys, the same on both sides').waitFor();
    await button('Close').click();
    await card('verified/').getByText('12 entries, all equal').waitFor();
    expect(await dialog.isVisible()).toBe(false);
  });

  test('shows markup in names and reasons as text', async () => {
    await page.locator('#new-prefix').fill(hostilePrefix);
    await button('Check the first step…').click();
    await untilPossible();
    await page.locator('#step-reason').fill(hostileReason);
    await button('Step to mirror').click();
    await page.getByRole('dialog').getByText('The step is made.').waitFor();
    await button('Close').click();
    await page.locator('.rule').getByText('onerror="window.pwned=1">\\u{202e}').first().waitFor();
    await page.getByText(hostileReason).first().waitFor();
    expect(await page.locator('img').count()).toBe(0);
  });

  test('asks whether held-back deletes are to be applied, and applies them', async () => {
    await mirror('deleted/', 120);
    await fetch(`${consul.url}/v1/kv/deleted/?recurse`, { method: 'DELETE' });
    const question = page.getByRole('alert').filter({ hasText: 'Many deletes, held back' });
    await question.waitFor();
    expect(await question.textContent()).toContain('120');
    await button('Delete them at the gateways: deleted/').click();
    await page.getByRole('dialog', { name: 'Delete them at the gateways: deleted/' }).waitFor();
    await button('Delete them').click();
    await page.getByRole('dialog').getByText('They are removed.').waitFor();
    await button('Close').click();
    await question.waitFor({ state: 'detached' });
  });

  test('pauses and resumes copying, and shows the reason, also at the gate that it turns red', async () => {
    await mirror('paused/');
    await button('Pause replication…').click();
    await page.locator('#pause-reason').fill('<b>lunch');
    await button('Pause').click();
    await page.getByRole('dialog').getByText('Replication is paused.').waitFor();
    await button('Close').click();
    await page.getByText('“<b>lunch”').first().waitFor();
    const stopping = card('paused/').getByRole('list', { name: 'Gates that stop paused/ before dual' });
    const red = stopping.locator('[data-state=red]').filter({ hasText: 'copying-runs' });
    await red.getByText('replication is paused (<b>lunch)').waitFor();
    await card('paused/').getByText('grapevine migrate run paused/ -to dual').waitFor();
    await button('Resume replication').click();
    await button('Pause replication…').waitFor();
    await red.waitFor({ state: 'detached' });
    expect(await page.locator('#overview').textContent()).not.toContain('lunch');
  });

  test('is read-only for an address that may not write, and says why', async () => {
    await mirror('read-only/');
    const other = await browser.newPage();
    await other.goto(`${relay.url}/ui/migration`);
    const note = other.getByRole('status');
    await note.getByText('Read-only: 127.0.0.2 may not write at this gateway').waitFor();
    await other.locator('.rule').first().waitFor();
    const enabled = await other.locator('main button:enabled, #panic:enabled').count();
    expect(enabled).toBe(0);
    const refused = await other.evaluate(
      `fetch('${base}/panic', { method: 'PUT', headers: { 'Content-Type': 'application/json' }, body: '{}' }).then((r) => r.status)`,
    );
    expect(refused).toBe(403);
    await other.close();
  });

  test('has a strict content security policy, and orders from other pages are refused', async () => {
    await mirror('guarded/');
    const shown = await askWith(`${gateway.url}/ui/migration`, 'GET', {});
    expect(shown.headers['content-security-policy']).toMatch(/default-src 'none'; script-src 'self'/);
    expect(shown.headers['content-security-policy']).toMatch(/frame-ancestors 'none'/);
    expect(shown.headers['x-content-type-options']).toBe('nosniff');
    expect(shown.text).not.toMatch(/<script>|style=|onclick=/);
    expect((await askWith(`${gateway.url}/ui/migration`, 'POST', {})).status).toBe(405);
    for (const path of [
      '/ui/../package.json',
      '/ui/%2e%2e/package.json',
      '/ui/tsconfig.json',
      '/ui/nothing',
    ]) {
      expect((await askWith(gateway.url + path, 'GET', {})).text).not.toMatch(/grapevine|compilerOptions/);
    }
    const body = JSON.stringify({ reason: 'evil' });
    const type = { 'Content-Type': 'application/json' };
    for (const headers of [
      { Origin: 'http://evil.example', ...type },
      { Origin: 'http://evil.example', Host: 'evil.example', ...type },
      { 'Sec-Fetch-Site': 'cross-site', ...type },
      { Origin: gateway.url, 'Content-Type': 'text/plain' },
    ]) {
      const answer = await askWith(`${gateway.url}${base}/panic`, 'PUT', headers, body);
      expect([answer.status, answer.text]).toEqual([403, expect.stringMatching(/^Orders /)]);
    }
    const foreign = await browser.newPage();
    await foreign.goto(relay.url);
    const outcome = await foreign.evaluate(
      `fetch('${gateway.url}${base}/panic', { method: 'PUT', headers: { 'Content-Type': 'application/json' }, body: '{}' }).then((r) => r.status, () => 'refused')`,
    );
    expect(outcome).toBe('refused');
    await foreign.close();
    expect(await phaseOf('guarded/').textContent()).toBe('mirror');
  });

  test('has a name for every control, shows the focus, and fits a phone', async () => {
    await mirror('phone/');
    await page.setViewportSize({ width: 400, height: 800 });
    await button('Panic').focus();
    await page.keyboard.press('Shift+Tab');
    await page.keyboard.press('Tab');
    const outline = await page.evaluate('getComputedStyle(document.activeElement).outlineStyle');
    expect(outline).toBe('solid');
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(400);
    const unnamed = await page.evaluate(
      `[...document.querySelectorAll('button, input, a')].filter((e) => !(e.getAttribute('aria-label') ?? e.textContent + (e.labels?.[0]?.textContent ?? '')).trim()).map((e) => e.outerHTML)`,
    );
    expect(unnamed).toEqual([]);
    const names = await page.evaluate(
      `[...document.querySelectorAll('button:not([hidden])')].map((e) => e.getAttribute('aria-label') ?? e.textContent)`,
    );
    expect(new Set(names as string[]).size).toBe((names as string[]).length);
    await page.evaluate(accessibilityChecker);
    expect(await page.evaluate(violations)).toEqual([]);
  });

  test('shows the present report', async () => {
    const { status, text, headers } = await askWith(`${gateway.url}/ui/report`, 'GET', {});
    expect([status, headers['x-frame-options']]).toEqual([200, 'DENY']);
    expect(text).toMatch(/readconsistency\/1/);
  });

  test('sends everything to Consul once “panic” is typed', async () => {
    await mirror('panic/');
    await button('Panic').click();
    await page.locator('#panic-reason').fill('smoke');
    expect(await button('Everything to Consul').isDisabled()).toBe(true);
    await page.locator('#panic-word').fill('panic');
    await button('Everything to Consul').click();
    await page
      .getByRole('dialog')
      .getByText(/(rule is|rules are) passthrough now/)
      .waitFor();
    await button('Close').click();
    await phaseOf('panic/').getByText('passthrough').waitFor();
  });

  test('says when the gateway does not answer, and goes on when it does', async () => {
    await page.context().setOffline(true);
    await page.getByText('the gateway cannot be reached').waitFor();
    await page.context().setOffline(false);
    await page.getByText('live', { exact: true }).waitFor();
    expect(complaints.splice(0).filter((text) => !text.includes('ERR_INTERNET_DISCONNECTED'))).toEqual([]);
  });

  test("the page lists the hosts that still run Consul's agent", async () => {
    const host = await startConsulHost(consul, gateway.url, { node_name: 'web-1' });
    try {
      await page.getByRole('table', { name: 'Hosts that are left' }).getByText('web-1').waitFor();
      expect(await page.getByText('0 swapped; 1 left.').count()).toBe(1);
    } finally {
      await host.stop();
    }
  });

  test('with Consul dead, the overview shows what `status` shows, and says that Consul owns the keys', async () => {
    await mirror('orphaned/');
    await consul.kill();
    await page.goto(`${gateway.url}/ui/`);
    await page
      .getByText(/migration of keys below orphaned\/: is not fully replicated/)
      .first()
      .waitFor();
    await page.getByText('Consul still owns').waitFor();
    expect(await page.getByText('Nothing needs attention').count()).toBe(0);
    expect(await pwned()).toBeUndefined();
    // While the page is open it asks again, and gets another 500.
    await page.goto('about:blank');
    expect(complaints.splice(0).filter((text) => !text.includes('status of 500'))).toEqual([]);
  });
});
