import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { compareReports } from '../../../../migration/report/diff.ts';
import { comparisonText } from '../../../../migration/report/report-text.ts';
import { defaultThresholds } from '../../../../migration/report/thresholds.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { Rng } from '../../../sim/lib/rng.ts';
import { projectRoot } from '../../../support/agent-process.ts';
import { CountingFleet, type Sent } from './rig.ts';
import { clientCount, everyday, fill, habitOf } from './site.ts';

const phases = ['passthrough', 'mirror', 'dual', 'shadow', 'local-reads', 'cutover'] as const;
const manual = readFileSync(join(projectRoot(), 'docs/report.md'), 'utf8').replaceAll(/\s+/g, ' ');

const below = (rng: Rng, end: number): number => Math.floor(rng.range(0, end));
const anyOf = <T>(rng: Rng, all: readonly T[]): T => must(all[below(rng, all.length)]);

/** Another status, body, header or time, whether or not that is harm. */
function changeOf(rng: Rng, { path }: Sent): Partial<Sent> {
  const tookMs = Math.floor(10 ** rng.range(0, 4.5));
  if (!path.includes('/'))
    return anyOf(rng, [{ tookMs }, { got: anyOf(rng, ['NXDOMAIN', 'SERVFAIL', 'REFUSED']) }]);
  const value = anyOf(rng, ['false', 'true', String(tookMs)]);
  const header = anyOf(rng, ['Knownleader', 'Lastcontact', 'Results-Filtered-By-Acls', 'Other']);
  return anyOf(rng, [
    { got: String(anyOf(rng, [200, 300, 400, 400, 500]) + below(rng, 10)) },
    { body: anyOf(rng, ['false', 'null', '[]', '{}', JSON.stringify([{ ID: tookMs }])]) },
    { headers: [`X-Consul-${header}`, value] },
    { tookMs },
  ]);
}

/** The words under which the manual says that a diff cannot see this change. Undefined: it must see it. */
function blindSpotOf({ path }: Sent, { got, body, headers, tookMs }: Partial<Sent>): string | undefined {
  const isWrite = path.startsWith('PUT');
  if (got !== undefined)
    return Number(got) < 400 || got === '401' || (got === '409' && path.includes('txn'))
      ? 'another status below 400, 401, or a 409'
      : undefined;
  if (tookMs !== undefined) {
    if (path.includes('index=')) return tookMs < 100 ? undefined : 'how long a blocking query waits';
    return tookMs < 800 ? 'times below 800 ms' : undefined;
  }
  if (body !== undefined) {
    const isTelling = isWrite ? body === 'false' : path.includes('/health/') && body.length <= 5;
    return isTelling ? undefined : 'other values or fields in a body';
  }
  const isTelling = /Knownleader,false|Acls,true|Lastcontact,\d{5}/.test(String(headers));
  return isTelling && !isWrite ? undefined : 'other headers';
}

test("when one client's responses change at random from a random moment on, the diff names it, or the manual says that it cannot", () => {
  const rng = new Rng('victims');
  let named = 0;
  for (let round = 0; round < 150; round += 1) {
    const fleet = new CountingFleet();
    fill(fleet);
    const victim = 30 + below(rng, clientCount - 30);
    const habit = habitOf(victim);
    const change = changeOf(rng, habit);
    fleet.phase = anyOf(rng, phases);
    everyday(fleet, rng);
    const before = fleet.report(fleet.phase);
    fleet.phase = anyOf(rng, phases);
    everyday(fleet, rng, (n) => (n === victim ? 'away' : {}));
    fleet.send(habit, Math.floor(10 ** rng.range(0, 7)));
    for (let turn = 0; turn < 20; turn += 1) {
      fleet.pass(3000);
      fleet.send({ ...habit, ...change }, 3);
    }
    const comparison = compareReports(before, fleet.report(fleet.phase), defaultThresholds);
    const hosts = new Set(comparisonText(comparison).match(/10\.1\.0\.\d+/g));
    const blindSpot = blindSpotOf(habit, change);
    expect({ habit, change, hosts }).toEqual({
      habit,
      change,
      hosts: new Set(blindSpot === undefined ? [habit.host] : []),
    });
    expect(manual.includes(blindSpot ?? '')).toBe(true);
    named += hosts.size;
  }
  expect(named).toBeGreaterThan(50);
}, 120_000);

test('100 clean pairs with deploys, queues, contended locks, new hosts and services that scale to zero are never WORSE', () => {
  const rng = new Rng('clean');
  const some = (): number => 20 + below(rng, 500);
  for (let round = 0; round < 100; round += 1) {
    const fleet = new CountingFleet();
    fill(fleet);
    const as = (name: string, path: string, got = '200'): Sent => ({ host: name, token: name, path, got });
    const [poll, call] = [
      as('worker', '/v1/kv/queue/?keys'),
      as('caller', '/v1/health/service/night?passing'),
    ];
    const lookUp = as('resolver', 'night.service.consul', 'ok');
    const acquire = { ...as('standby', 'PUT /v1/kv/locks/leader?acquire=s'), body: 'true' };
    const swap = (body: string): Sent => ({
      ...as('counter', `PUT /v1/kv/app/0?cas=${fleet.indexOf('app/0')}`),
      body,
    });

    fleet.phase = must(phases[round % 6]);
    fleet.write('PUT', 'kv/queue/job');
    fleet.register('night');
    everyday(fleet, rng);
    for (const each of [poll, call, lookUp, acquire, swap('true')]) fleet.send(each, some());
    const before = fleet.report(fleet.phase);

    fleet.phase = anyOf(rng, phases.slice(round % 6));
    everyday(fleet, rng, (n) =>
      must(
        [{ token: `new-${n}` }, { host: `10.2.0.${n}` }, 'away' as const, {}][Math.min(3, below(rng, 12))],
      ),
    );
    fleet.write('DELETE', 'kv/queue/job');
    fleet.send({ ...poll, got: '404' }, some());
    fleet.deregister('night');
    fleet.send({ ...call, got: 'empty' }, some());
    fleet.send({ ...lookUp, got: 'NXDOMAIN' }, some());
    // Before the copy, only the report can ask whether a service is registered (docs/development/report-internals.md).
    if (fleet.phase === 'passthrough' || fleet.phase === 'mirror') fleet.unregistered.add('night');
    else fleet.register('night');
    fleet.lock('locks/leader');
    for (let turn = 0; turn < 20; turn += 1) {
      fleet.pass(10_000);
      fleet.send({ ...acquire, body: 'false' }, 3);
      const lost = swap('false');
      fleet.write('PUT', 'kv/app/0', String(turn));
      fleet.send(lost, 3);
    }
    // A new host looks for settings and services that do not exist, with its own token and with a known one.
    for (const token of ['fresh', 't30'])
      fleet.send({ ...as('fresh', '/v1/kv/app/fresh', '404'), token }, some());
    fleet.send(as('fresh', 'blue.svc-33.service.consul', 'NXDOMAIN'), 20 * some());
    fleet.send(
      { ...as('fresh', '/v1/catalog/services'), headers: ['X-Consul-Results-Filtered-By-Acls', 'true'] },
      some(),
    );
    const job = as('job', '/v1/kv/app/0');
    fleet.send(job, 40);
    fleet.send({ ...job, path: 'POST /v1/acl/logout' });
    fleet.send({ ...job, got: '403' }, 60);

    const comparison = compareReports(before, fleet.report(fleet.phase), defaultThresholds);
    expect([round, comparison.metrics.filter(({ verdict }) => verdict === 'worse')]).toEqual([round, []]);
    expect(comparisonText(comparison)).not.toMatch(/^SAME/);
    for (const name of ['worker', 'caller', 'standby', 'counter'])
      expect(comparison.listed.join('\n')).toContain(name);
  }
}, 120_000);
