import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { source as accessibilityChecker } from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import { ReferenceFleet } from '../support/reference/fleet.ts';

/** A directory into which pictures are saved, for a person to look at. */
const screenshots = process.env['GRAPEVINE_SCREENSHOTS'];

describeBrowser('the UI of the reference fleet', describe, () => {
  let browser: Browser;
  const fleets: ReferenceFleet[] = [];

  async function open(fleet: ReferenceFleet, server: string, path: string): Promise<Page> {
    fleets.push(fleet);
    const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 1100, height: 620 } });
    page.setDefaultTimeout(60_000);
    await page.goto(`${fleet.machine(server).url}/ui/${path}`);
    return page;
  }

  async function logIn(page: Page, token: string): Promise<void> {
    await page.getByLabel('Enter a token').fill(token);
    await page.getByRole('button', { name: 'Log in' }).click();
  }

  async function picture(page: Page, name: string): Promise<void> {
    if (screenshots !== undefined) await page.screenshot({ path: `${screenshots}/${name}.png` });
  }

  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(async () => {
    await Promise.all([browser?.close(), ...fleets.map((fleet) => fleet.close())]);
  });

  test('starts with regions, groups, leaders and zones, and shows a dead server', async () => {
    const fleet = await ReferenceFleet.start();
    const page = await open(fleet, 'eu-1', '');
    await logIn(page, fleet.tokens.root);
    await page.getByText('Nothing needs attention.').waitFor();
    const us = page.getByRole('region', { name: 'Region us' });
    await us.getByText('tolerates 1 failure').waitFor();
    await us.getByText('us/', { exact: true }).waitFor();
    expect(await us.getByRole('listitem').filter({ hasText: 'leader' }).count()).toBe(1);
    await picture(page, 'overview');

    await fleet.machine('us-2').kill();
    await us
      .getByRole('listitem')
      .filter({ hasText: /us-2 (unreachable|suspect|failed)/ })
      .waitFor();
    await page.getByRole('status').getByText('us-2').first().waitFor();
    await picture(page, 'overview-dead-server');
    await page.getByRole('link', { name: 'Gateways' }).click();
    await page.getByRole('row', { name: /^us-2 .* until the last contact/ }).waitFor();
  });

  test('asks for a token in place of showing no keys, and switches to another datacenter', async () => {
    const fleet = await ReferenceFleet.start({ layout: 'two datacenters' });
    await fleet.machine('eu-1').api.putKey('of-dc1', 'one');
    await fleet.machine('us-1').api.putKey('of-dc2', 'two');
    const page = await open(fleet, 'eu-1', 'keys');
    for (const name of ['Overview', 'Services', 'Nodes', 'Locks', 'Gateways', 'Access', 'Keys']) {
      await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name }).click();
      await page.getByText('Nothing is visible without a token.').waitFor();
      expect([name, await page.getByRole('alert').count()]).toEqual([name, 0]);
    }
    await picture(page, 'without-token');
    await logIn(page, fleet.tokens.app);
    await page.getByRole('link', { name: 'of-dc1' }).waitFor();

    await page.getByRole('combobox', { name: 'Datacenter' }).selectOption('dc2');
    await page.getByRole('link', { name: 'of-dc2' }).click();
    await page.getByRole('textbox', { name: 'Value' }).fill('changed');
    await page.getByRole('button', { name: 'Save…' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
    await fleet.machine('us-1').api.untilKey('of-dc2', 'changed');
    expect(await fleet.machine('eu-1').api.key('of-dc2')).toBeUndefined();
    await picture(page, 'other-datacenter');

    const far = fleet.machine('us-1').api;
    const { ID } = await far.json<{ ID: string }>('/v1/session/create', { Name: 'cron' });
    await far.put(`/v1/kv/lock-of-dc2?acquire=${ID}`);
    await far.json('/v1/catalog/register', { Node: 'far', Address: '127.0.0.9', Service: { Service: 'db' } });
    const pages = page.getByRole('navigation', { name: 'Pages' });
    await pages.getByRole('link', { name: 'Locks' }).click();
    await page.getByRole('button', { name: 'Read all keys' }).click();
    await page.getByRole('row', { name: 'cron' }).getByRole('link', { name: 'lock-of-dc2' }).waitFor();
    await pages.getByRole('link', { name: 'Services' }).click();
    await page.getByRole('link', { name: 'db', exact: true }).click();
    await page.getByRole('table', { name: 'Instances' }).getByRole('link', { name: 'far' }).waitFor();

    // dc2 follows a folder of dc1.
    await fleet.machine('eu-1').api.putKey('global/colour', 'blue');
    await fleet.run(['share', '-keys=global/']);
    await fleet.run(['follow', 'dc1', '-keys=global/'], fleet.machine('us-1'));
    await fleet.machine('us-1').api.untilKey('global/colour', 'blue');
    await page.goto(`${fleet.machine('us-1').url}/ui/keys/global/colour`);
    await logIn(page, fleet.tokens.app);
    await page.getByText(/This is a read-only copy, [\d.]+ s old\. Its home is dc1/).waitFor();
    await page.getByRole('textbox', { name: 'Value' }).waitFor();
    expect(await page.getByRole('button', { name: /Delete|Save/ }).count()).toBe(0);
    await page.evaluate(accessibilityChecker);
    expect(await page.evaluate('axe.run().then((found) => found.violations.map(({ id }) => id))')).toEqual(
      [],
    );
    await picture(page, 'followed-key');
    await page.getByRole('link', { name: 'Open it in dc1' }).press('Enter');
    await page.getByRole('button', { name: 'Delete' }).waitFor();
  });
});
