import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { source as accessibilityChecker } from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { buildReport } from '../../migration/report/build.ts';
import { reportHtml } from '../../migration/report/html/report-html.ts';
import { facts, syntheticEvidence } from '../migration/report/synthetic.ts';
import { describeBrowser, startBrowser } from '../support/browser.ts';

describeBrowser('the page of a report', describe, () => {
  let directory: string;
  let browser: Browser;
  let page: Page;

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-test-report-'));
    const file = join(directory, 'report.html');
    await writeFile(file, reportHtml(buildReport(syntheticEvidence(), facts())));
    browser = await startBrowser();
    page = await browser.newPage();
    await page.goto(pathToFileURL(file).href);
  }, 60_000);
  afterAll(async () => {
    await browser?.close();
    await rm(directory, { recursive: true, force: true });
  });

  test('says first, without statistics, whether the next step may be taken', async () => {
    expect(await page.locator('#verdict .headline').textContent()).toBe(
      'Yes, app/ and config/ and locks/ may go to local-reads.',
    );
  });

  test('unfolds the section that a link leads to', async () => {
    const samples = page.locator('#sample-list');
    expect(await samples.isVisible()).toBe(false);
    await page.goto(`${page.url()}#samples`);
    await samples.waitFor({ state: 'visible' });
  });

  test('passes an accessibility check', async () => {
    // The page allows no other script, and the checker is not part of it.
    await page.evaluate(accessibilityChecker);
    const found = await page.evaluate(
      'axe.run().then(({ violations }) => violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`))',
    );
    expect(found).toEqual([]);
  });

  test('fits on three printed pages', async () => {
    await page.goto(pathToFileURL(join(directory, 'report.html')).href);
    const pdf = (await page.pdf({ format: 'A4' })).toString('latin1');
    expect(pdf.match(/\/Type\s*\/Page[^s]/g)?.length).toBeLessThanOrEqual(3);
  });
});
