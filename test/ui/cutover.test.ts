import { readFile } from 'node:fs/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Browser, Page } from 'playwright-core';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../support/real-consul.ts';
import { until } from '../support/until.ts';

// One migration goes through the phases in the order of the tests. Every command is given in the browser.
describeBrowser('a migration to a group of three, made in the browser', describeRealConsul, () => {
  let consul: RealConsul;
  let source: FleetClient;
  let fleet: FleetProcess;
  let gateway: FleetGateway;
  let browser: Browser;
  let page: Page;
  const skipped: string[] = [];

  const open = (path: string) => page.goto(`${gateway.agent.url}/ui/${path}`);
  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const dialog = () => page.locator('dialog[aria-busy=false]');
  const report = () => page.frameLocator('iframe');

  /** Looks again until all gates are green, and then makes the step. */
  async function step(phase: string, of = 'all keys'): Promise<void> {
    await open('migration');
    await button(`On to ${phase}: ${of}`).click();
    await page.locator('#step-reason').fill('a test');
    if (phase === 'cutover') await page.getByLabel('Evidence to accept').fill('1s');
    let shown = '';
    await until(async () => {
      shown = await dialog().innerText();
      if (shown.includes('The step is made.')) return true;
      await button(shown.includes('the step could be made') ? `Step to ${phase}` : 'Look again').click();
      return false;
    }).catch((cause: unknown) => {
      throw new Error(shown, { cause });
    });
  }

  /** Changes a key, and finds a lock and a service. Returns the alerts of those pages. */
  async function alertsOfPages(value: string): Promise<readonly string[]> {
    const alerts = () => page.getByRole('alert').allTextContents();
    await open('keys/app/colour');
    await page.getByRole('textbox', { name: 'Value' }).fill(value);
    await button('Save…').click();
    await button('Save').click();
    await source.untilKey('app/colour', value);
    const ofKey = await alerts();
    await open('locks');
    if (value === 'passthrough') await button('Read all keys from Consul').click();
    await page.getByRole('row', { name: 'cron' }).getByRole('link', { name: 'app/leader' }).waitFor();
    const ofLocks = await alerts();
    await open('services/web');
    await page.getByRole('table', { name: 'Instances' }).getByRole('link', { name: 'host' }).waitFor();
    return [...ofKey, ...ofLocks, ...(await alerts())];
  }

  /** Reads until the report has over 1,000 more comparisons. */
  async function readOften(): Promise<void> {
    const compared = async (): Promise<number> =>
      (await gateway.json<{ totals: { compared: number } }>('/v1/grapevine/migration/report')).totals
        .compared;
    const before = await compared();
    await until(async () => {
      for (let n = 0; n < 100; n++)
        await Promise.all(fleet.gateways.map((each) => each.key(`app/${n % 20}`)));
      return (await compared()) > before + 1000;
    }, 120_000);
  }

  beforeAll(async () => {
    [consul, browser] = await Promise.all([startRealConsul(), startBrowser()]);
    source = new FleetClient(consul.url);
    const migration = {
      source: consul.url,
      limits: { lag: '30s', requests_per_second: 400 },
      shadow: { percent: 100, requests_per_second: 5000 },
    };
    fleet = await FleetProcess.start({ isGroup: true, regions: ['eu', 'eu', 'eu'], config: { migration } });
    gateway = fleet.gateway('g1');
    await until(async () =>
      (await gateway.get('/v1/grapevine/groups')).text.includes('"FailureTolerance":1'),
    );
    for (const name of ['colour', ...Array.from({ length: 20 }).keys()])
      await source.putKey(`app/${name}`, 'v');
    await source.json('/v1/catalog/register', {
      Node: 'host',
      Address: '127.0.0.9',
      Service: { Service: 'web' },
    });
    const { ID } = await gateway.json<{ ID: string }>('/v1/session/create', { Name: 'cron', TTL: '3600s' });
    await gateway.put(`/v1/kv/app/leader?acquire=${ID}`, 'me');
    page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    page.on('request', (request) => {
      if (request.url().endsWith('/step'))
        skipped.push(...(request.postDataJSON() as { skip: string[] }).skip);
    });
  });
  afterAll(async () => {
    source?.close();
    await Promise.all([browser?.close(), fleet?.close(), consul?.stop()]);
  });

  test.each(['passthrough', 'mirror', 'dual', 'shadow'])(
    'in %s the pages of keys, locks and services work',
    async (phase) => {
      if (phase !== 'passthrough') await step(phase);
      expect(await alertsOfPages(phase)).toEqual([]);
    },
  );

  test('two clean reports of over 1,000 comparisons each are comparable, and show no difference and no harmed client', async () => {
    await readOften();
    await open('reports');
    const [saved] = await Promise.all([page.waitForEvent('download'), button('Save as JSON').click()]);
    await readOften();
    await page.locator('input[type=file]').setInputFiles(await saved.path());
    const windows = report().locator('#runs tbody td:last-child');
    await windows.first().waitFor({ state: 'attached' });
    const compared = (await windows.allTextContents()).map((text) => Number(text.replaceAll(',', '')));
    expect(compared.map((count) => count > 1000)).toEqual([true, true]);
    expect(await report().locator('#new, #harmed, #obstacles').allTextContents()).toEqual([]);
  });

  test('in local-reads the pages work', async () => {
    await step('local-reads');
    expect(await alertsOfPages('local-reads')).toEqual([]);
  });

  test('a red gate is named in the headline, until the window of the report is restarted', async () => {
    await gateway.get('/v1/connect/intentions');
    await open('migration');
    const gate = page.locator('[data-state=red]').filter({ hasText: 'report-unsupported-calls' });
    await gate.waitFor();
    expect(await page.locator('.headline').textContent()).toContain('1 rule has a red gate.');
    await open('reports');
    await button('Restart the window…').click();
    await page.getByLabel('What was fixed').fill('the client was stopped');
    await button('Restart').click();
    await page.getByRole('dialog').getByText('A new window has begun.').waitFor();
    await button('Close').click();
    await page.getByLabel('Evidence to accept').fill('1s');
    await button('Gather evidence').click();
    await report().getByText('judged with -evidence').first().waitFor({ state: 'attached' });
    expect(await report().locator('main').textContent()).toContain('the client was stopped');
  });

  test('the cutover needs no skipped gate, and the pages work after it', async () => {
    await open('migration');
    await button('Rehearse…').click();
    await button('Rehearse').click();
    await page.getByRole('dialog').getByText('Went well').waitFor();
    await step('cutover');
    expect(await alertsOfPages('cutover')).toEqual([]);
    expect(skipped).toEqual([]);
  });

  test('the report names a contested key', async () => {
    await source.putKey('app/contested', 'theirs');
    await gateway.putKey('app/contested', 'ours');
    await until(async () =>
      (await gateway.get('/v1/grapevine/migration/quarantine')).text.includes('app/contested'),
    );
    await open('reports');
    await report().locator('#verdict').waitFor();
    expect(await report().locator('main').textContent()).toContain('app/contested');
  });

  test('a saved report or comparison names no key, unless the box is ticked', async () => {
    const saved = async (form: string): Promise<string> => {
      const [download] = await Promise.all([
        page.waitForEvent('download'),
        button(`Save as ${form}`).click(),
      ]);
      return readFile(await download.path(), 'utf8');
    };
    const compareWith = async (name: string, json: string): Promise<void> => {
      const file = { name, mimeType: 'application/json', buffer: Buffer.from(json) };
      await page.locator('input[type=file]').setInputFiles(file);
      await page.getByText(`${name} is compared with the present`).waitFor();
    };
    const box = page.getByRole('checkbox', { name: 'also in saved files' });
    const hidden = [await saved('JSON'), await saved('HTML')];
    await box.check();
    const named = [await saved('JSON'), await saved('HTML')];
    expect([...hidden, ...named].map((text) => text.includes('app/contested'))).toEqual([
      false,
      false,
      true,
      true,
    ]);

    await box.uncheck();
    await compareWith('hidden.json', hidden[0] ?? '');
    expect(await saved('HTML')).toMatch(/^(?![^]*app\/(contested|colour))[^]*Two reports compared/);
    await compareWith('named.json', named[0] ?? '');
    await button('Save as HTML').click();
    await page.getByText('Nothing was saved, because the earlier report names keys').waitFor();
  });

  test('final is not recommended while Consul is down', async () => {
    await consul.kill();
    await open('migration');
    await page.getByRole('region', { name: 'Gates of all keys to final' }).waitFor();
    expect(await page.locator('.headline').textContent()).not.toContain('final');
  });
});
