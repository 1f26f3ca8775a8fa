import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { source as accessibilityChecker } from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { must } from '../../src/kernel/assert.ts';
import { projectRoot } from '../support/agent-process.ts';
import { describeBrowser, startBrowser } from '../support/browser.ts';
import type { FleetClient } from '../support/fleet-client.ts';
import { eventually, ReferenceFleet } from '../support/reference/fleet.ts';
import type { Machine } from '../support/reference/machine.ts';

/** A directory into which pictures are saved, for a person to look at. */
const screenshots = process.env['GRAPEVINE_SCREENSHOTS'];

describeBrowser('an incident on a host in eu, seen from a gateway in us', describe, () => {
  let browser: Browser;
  let fleet: ReferenceFleet;
  let host: Machine;
  let there: Machine;
  let page: Page;
  let job: FleetClient;
  let looping: Promise<void> | undefined;
  const over = new AbortController();
  const [jobSecret, key, good] = [randomUUID(), 'eu/shop/config', 'pool: 20\r\nname: shop\r\n'];
  const byTheJob = /changed by token [\da-f-]{36} \(nightly-job\) from web-1 via /;
  const run = (...args: readonly string[]): Promise<string> => fleet.run(args, there);

  async function tokenFor(Name: string, Rules: string, SecretID = randomUUID()): Promise<string> {
    await there.api.json('/v1/acl/policy', { Name, Rules });
    await there.api.json('/v1/acl/token', { SecretID, Description: Name, Policies: [{ Name }] });
    return SecretID;
  }

  async function clickFromStart(...links: readonly string[]): Promise<void> {
    await page.goto(`${there.url}/ui/`);
    for (const name of links) await page.getByRole('link', { name, exact: true }).click();
  }

  async function expectAccessible(name: string): Promise<void> {
    await page.evaluate(accessibilityChecker);
    expect(await page.evaluate('axe.run().then((found) => found.violations.map(({ id }) => id))')).toEqual(
      [],
    );
    if (screenshots !== undefined)
      await page.screenshot({ path: `${screenshots}/${name}.png`, fullPage: true });
  }

  async function overwrite(): Promise<void> {
    await job.putKey(key, 'pool: 0\nname: shop\n');
    await there.api.untilKey(key, 'pool: 0\nname: shop\n');
  }

  beforeAll(async () => {
    const history = readFileSync(join(projectRoot(), 'deploy/fleet/history.hcl'), 'utf8');
    const prepare = (machine: Machine): void =>
      machine.isServer ? machine.write('history.hcl', history) : undefined;
    fleet = await ReferenceFleet.start({ hosts: ['eu'], prepare });
    [host, there, browser] = [fleet.machine('web-1'), fleet.machine('us-2'), await startBrowser()];
    page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 1100, height: 620 } });
    page.setDefaultTimeout(60_000);
    await page.addInitScript(`sessionStorage.setItem('grapevine-token', '${fleet.tokens.root}')`);
    job = host.client(await tokenFor('nightly-job', 'key_prefix "eu/" { policy = "write" }', jobSecret));
    const looper = host.client(await tokenFor('looper', 'key_prefix "flags/" { policy = "read" }'));
    await there.api.putKey(key, good);
    await host.api.put(
      '/v1/agent/service/register',
      JSON.stringify({ Name: 'cart', Check: { TTL: '1h', Status: 'passing' } }),
    );
    looping = (async () => {
      while (!over.signal.aborted)
        await Promise.allSettled([looper.get('/v1/kv/flags/on'), looper.get('/v1/kv/payroll/x'), delay(50)]);
    })();
  });
  afterAll(async () => {
    over.abort();
    await looping;
    await Promise.all([browser?.close(), fleet?.close()]);
  });

  describe.each(['with all servers', 'after the leader was killed'])('%s', (round) => {
    test('one command names the job, and the command that it prints puts the value back', async () => {
      await overwrite();
      if (round.includes('killed')) {
        await (await fleet.leader()).kill();
        await eventually(async () => (await there.api.put('/v1/kv/eu/probe', 'x')).text === 'true');
      }
      const printed = await run('kv', 'history', key);
      expect(printed.split('\n')[0]).toMatch(byTheJob);
      expect(printed).toMatch(/-pool: 20[^]*\+pool: 0/);
      await run(...must(/grapevine (kv history -restore.*)/.exec(printed)?.[1]).split(' '));
      await host.api.untilKey(key, good);
    });

    test('two clicks show the job and the difference, and the editor puts the value back', async () => {
      await overwrite();
      await clickFromStart('Keys', key);
      const newest = page.getByRole('region', { name: 'History' }).getByRole('group').first();
      await newest.getByText(byTheJob).waitFor();
      expect(await newest.getByRole('deletion').innerText()).toContain('pool: 20');
      await expectAccessible('key-history');
      await newest.getByRole('button', { name: 'Put into the editor' }).click();
      await page.getByRole('button', { name: 'Save…' }).click();
      await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
      await host.api.untilKey(key, good);
    });

    test('the start page, the service and `why` show since when a check fails, and that it flaps', async () => {
      for (const [at, Status] of ['warning', 'passing', 'critical'].entries()) {
        const Output = `result ${at} ${round}`;
        await host.api.put('/v1/agent/check/update/service:cart', JSON.stringify({ Status, Output }));
        await there.api.untilAnswer('/v1/health/checks/cart?stale', ({ text }) => text.includes(Output));
      }
      for (const flag of ['-service=cart', '-node=web-1'])
        expect(await run('why', flag)).toMatch(
          new RegExp(
            `cart on web-1, .*: critical since .* ago\\)\n.*critical +result 2 ${round}\n.*passing +result 1.*\n.*warning +result 0`,
          ),
        );
      await clickFromStart();
      const first = page.getByRole('status').getByRole('listitem').first();
      await first.getByText(/The service cart has 1 failing check since/).waitFor();
      await expectAccessible('failing-services');
      await first.getByRole('link').click();
      await page.getByRole('list', { name: 'Last changes' }).getByText(`result 1 ${round}`).waitFor();
      await expectAccessible('flapping');
      expect(host.output()).toContain('Check is now passing');
    });

    test('`top` and one click show the looping client', async () => {
      const printed = await run('top');
      expect(printed).toMatch(
        /Busiest.*\ntoken \S+ \(looper\) .* reads of keys\n[^]*host web-1 [^]*prefix flags\//,
      );
      expect(printed).toMatch(/Most refused.*\ntoken \S+ \(looper\) .* 403\n[^]*prefix payroll\//);
      expect(/The clients of eu-\d .* are missing/.test(printed)).toBe(round.includes('killed'));
      await clickFromStart('Clients');
      await page
        .getByRole('table', { name: 'Busiest' })
        .getByRole('row')
        .nth(1)
        .getByText('looper')
        .waitFor();
      await expectAccessible('top');
    });
  });

  test('a narrow token learns nothing about what it may not read', async () => {
    const paths = [`history/kv/${key}`, 'history/kv/?recurse', 'why/service/cart', 'why/node/web-1', 'top'];
    const facts = {
      key,
      value: btoa(good),
      author: '"Token"',
      description: 'nightly-job',
      host: 'web-1',
      output: 'result 2',
      prefix: 'payroll/',
    };
    const learnt = async (rules: string): Promise<readonly string[]> => {
      const client = there.client(await tokenFor(randomUUID(), rules));
      const answers = await Promise.all(paths.map((path) => client.get(`/v1/grapevine/${path}`)));
      const all = answers.map(({ status, text }) => (status === 403 ? '' : text)).join();
      return Object.entries(facts).flatMap(([name, text]) => (all.includes(text) ? name : []));
    };
    const [writer, operator] = ['key_prefix "eu/" { policy = "write" }', 'operator = "read"'];
    const reads = (resource: string): string => `${resource}_prefix "" { policy = "read" }`;
    expect(await learnt(reads('key'))).toEqual([]);
    expect(await learnt(reads('service'))).toEqual([]);
    expect(await learnt(operator)).toEqual([]);
    expect(await learnt(`${operator} ${reads('node')}`)).toEqual(['host']);
    expect(await learnt(writer)).toEqual(['key', 'value']);
    expect(await learnt(`${writer} ${operator}`)).toEqual(['key', 'value', 'author']);
    expect(
      await learnt([writer, operator, 'acl = "read"', ...['key', 'node', 'service'].map(reads)].join('\n')),
    ).toEqual(Object.keys(facts));
    const stored = Buffer.concat(
      ['history.db', 'history.db-wal'].map((name) => readFileSync(join(there.dataDir, name))),
    );
    expect([stored.includes(good), stored.includes(jobSecret)]).toEqual([true, false]);
  });
});
