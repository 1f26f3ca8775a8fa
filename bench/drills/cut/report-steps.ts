import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { must } from '../../../src/kernel/assert.ts';
import { commandsOf } from '../../../test/support/manual.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import type { Step } from './day.ts';
import { gatewayFlags } from './migration-steps.ts';

/** The runbook's second comparison: the line that saves a report, and the diff. */
function comparison(): readonly [string, string] {
  const [, save = '', diff = ''] = commandsOf('runbook', 'after-cutover.json').split('\n');
  return [save.replace(' > ', `${gatewayFlags()} > `), diff];
}

export const compare: Step = {
  name: 'compare',
  claim: 'The comparison after the cutover finds nothing worse',
  isFor: ({ isSmall }) => !isSmall,
  async run(day) {
    // A diff needs 1,000 requests.
    await delay(20_000);
    const [save, diff] = comparison();
    await day.operator.typeAsIs(save);
    day.operator.report(await day.operator.typeAsIs(diff));
  },
};

export const killHost: Step = {
  name: 'dead-host',
  claim:
    'The same comparison names a host whose agent has died, with its service and its lock, and no other machine',
  isFor: ({ isSmall }) => !isSmall,
  async run(day) {
    const { site, operator, hosts } = day;
    const doomed = must(day.idleHost);
    const { name, system } = doomed;
    await site.ask(doomed, 'PUT /v1/agent/service/register', { Name: 'invoices' });
    const { ID } = await site.ask<{ ID: string }>(doomed, 'PUT /v1/session/create', {});
    assert.equal(await site.ask(doomed, `PUT /v1/kv/payments/leader?acquire=${ID}`), true);
    await eventually(async () =>
      (await hosts.inEu.api.get('/v1/catalog/service/invoices')).text.includes(name),
    );
    // The diff knows a dead host's locks from the first report.
    const [save, diff] = comparison();
    await operator.typeAsIs(save.replace('after-cutover', 'before-failure'));
    await system.crash();
    await eventually(async () =>
      (await hosts.inEu.api.get(`/v1/health/node/${name}`)).text.includes('critical'),
    );
    await operator.typeAsIs(save);
    const { code, stdout } = await operator.terminal.type(diff.replace('before-cutover', 'before-failure'));
    await system.boot();
    await site.untilWritable(doomed);
    const [headline = '', ...lines] = stdout.split('\n');
    const worse = lines.filter((line) => /^ *WORSE/.test(line)).join('\n');
    assert.deepEqual(
      {
        code,
        unnamed: [name, 'invoices', 'payments/leader'].filter((each) => !headline.includes(each)),
        blamed: site.machines
          .filter((each) => each !== doomed && worse.includes(each.name))
          .map((each) => each.name),
      },
      { code: 1, unnamed: [], blamed: [] },
      stdout,
    );
  },
};
