import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type { CutCost, Cuts } from '../../../compat/incident/clients/cut-text.ts';
import { must } from '../../../src/kernel/assert.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import type { Day, Step } from './day.ts';
import { Job } from './job.ts';
import { init, regionFlag } from './migration-steps.ts';
import { importAt } from './programs.ts';

export const linkMbit = 20;

export const addRegion: Step = {
  name: 'region',
  claim: 'The hosts in us get their own gateways, with their keys, locks and sessions',
  isNeeded: true,
  async run(day) {
    const { operator, printed, gateways } = day;
    const beforeMs = await medianWriteMs(day);
    for (let line; (line = printed.shift()) !== undefined;) {
      if (line.includes('migrate init'))
        printed.unshift(
          ...(await init(day, line.replace(/-region NAME=\S+/, regionFlag('us', gateways.us)))),
        );
      else if (line.endsWith('.sh')) await operator.script(line);
      else operator.report(await operator.type(line));
    }
    // A lock's intent lasts about a minute, and its session moves after that.
    await eventually(async () =>
      (await costOf(day, 'us')).Sessions.First.every(({ Keys }) =>
        Keys.some((key) => key.startsWith('service/billing/')),
      ),
    );
    assert.deepEqual((await costOf(day, 'us')).Hosts.First, []);
    const afterMs = await medianWriteMs(day);
    operator.report(
      `A write in us took ${beforeMs.toFixed(1)} ms, and takes ${afterMs.toFixed(1)} ms now (medians).`,
    );
  },
};

export const cut: Step = {
  name: 'cut',
  claim: 'An import, a cut and its backlog cost us only what `status` has named',
  // Each side of a cut shows the other side's hosts as critical.
  mayLose: () => ({ health: true }),
  async run(day) {
    const { wan, hosts, operator, spread, counts } = day;
    const gatewayInEu = must(day.gateways.eu[0]);
    // Both jobs run in us, and get a standby in eu. The lock of the nightly one has moved to us, and that of the new one is in eu.
    const report = await new Job(day.site, 'reports/daily').contend(hosts.leaders);
    for (const each of [day.job, report]) await each.contend(hosts.inEu);
    await expectNamed(day, report);

    await expectToCross(day, 'An import', () => importAt(gatewayInEu, 'import/before/'));
    await day.expectLeaders('after the import');
    assert.deepEqual(
      [report.runs, report.isAt(hosts.leaders)],
      [['us'], true],
      'the job whose lock is in eu, after the import',
    );

    const cutMs = day.form.isSmall ? 30_000 : 120_000;
    operator.report(`eu is cut off for ${cutMs / 1000} s.`);
    counts.clear();
    await wan.cut();
    const [backlog] = await Promise.all([importAt(gatewayInEu, 'import/during/'), delay(cutMs)]);
    for (const name of Object.keys(day.operations)) assert.ok((counts.get(name) ?? 0) > 3, `${name} went on`);
    await day.expectLeaders('during the cut');
    const writeToRoot = async (): Promise<number> => (await hosts.application.api.put('/v1/kv/up')).status;
    assert.equal(await writeToRoot(), 500, 'a write to the root zone, which status has named');
    if (spread !== undefined) {
      assert.equal(await spread.leader(), 1, 'the standby in eu has taken over');
      const { status } = await hosts.leaders.api.get(`/v1/kv/${spread.lockKey}`);
      assert.equal(status, 500, 'a read of its lock by the primary in us, which has lost it');
    }
    operator.report(
      `These went on in us: ${[...counts].map(([name, count]) => `${name} (${count})`).join(', ')}.`,
    );

    await expectToCross(day, 'A backlog', () => wan.heal().then(() => backlog));
    await eventually(async () => (await writeToRoot()) === 200);
    await eventually(async () => report.runs.length > 1);
    assert.deepEqual(report.runs, ['us', 'eu'], 'the runs of the job whose lock status has named as lost');
    operator.report('The job whose lock was lost has moved to its standby in eu, and no job ran twice.');
  },
};

export const loseUs: Step = {
  name: 'lost-region',
  claim: 'us is lost with its machines and programs, and the standby of its Patroni takes over in eu',
  isFor: ({ isInPlace }) => !isInPlace,
  async run(day) {
    const { site, hosts } = day;
    const spread = must(day.spread);
    const [inUs, inEu] = [must(spread.nodes[0]), must(spread.nodes[1])];
    const body = JSON.stringify({ leader: hosts.inEu.name, candidate: hosts.leaders.name });
    await eventually(async () => {
      if ((await spread.leader()) === 0) return true;
      await (await fetch(new URL('/switchover', inEu.leaderUrl), { method: 'POST', body })).text();
      return false;
    });
    await eventually(async () => (await fetch(new URL('/replica', inEu.leaderUrl))).ok);
    // The last writes of a lost region are lost with it.
    await day.audit();
    const lost = site.machines.filter(({ region }) => region === 'us');
    await site.saveLogs(lost);
    const startMs = performance.now();
    await day.wan.cut();
    inUs.child.kill('SIGKILL');
    await Promise.all(lost.map(({ system }) => system.crash()));
    await eventually(async () => (await spread.leader()) === 1);
    assert.equal(spread.doubled, 0, 'how often Patroni had two leaders');
    day.operator.report(
      `The standby in eu took over after ${Math.round((performance.now() - startMs) / 1000)} s.`,
    );
  },
};

/** `status` names what a cut would cost, and nothing else. */
async function expectNamed(day: Day, report: Job): Promise<void> {
  const { form, gateways, job, spread } = day;
  const standbysInEu = async (): Promise<readonly string[]> =>
    must((await costOf(day, form.isInPlace ? 'dc1' : 'eu')).Standbys).First.map(({ Key }) => Key);
  await eventually(async () => (await standbysInEu()).length > 0);
  assert.deepEqual(await standbysInEu(), [job.key], 'the locks that no standby in eu could take over');
  const { NewHostsLack, Locks, Prefixes } = await costOf(day, 'us');
  assert.deepEqual(
    NewHostsLack,
    form.isInPlace ? gateways.us.map(({ address }) => address).toSorted() : [],
    'what new hosts in us lack',
  );
  const dependent = [...Locks.First.map(({ Key }) => Key), ...Prefixes.First.map(({ Prefix }) => Prefix)];
  // Each host has written the key `up` once, at the top level.
  assert.deepEqual(
    dependent.filter((name) => name !== '' && !name.startsWith('service/billing/')),
    [report.key, 'reports/daily/'],
    'what else needs eu',
  );
  assert.equal(
    dependent.includes('service/billing/leader'),
    spread !== undefined,
    'the lock with a standby in eu is named',
  );
}

/** A burst of eu may cross the link only about once. */
async function expectToCross(
  { wan, gateways, operator }: Day,
  what: string,
  begin: () => ReturnType<typeof importAt>,
): Promise<void> {
  const [bytesBefore, startMs] = [await wan.bytesIntoUs(), performance.now()];
  const { bytes, isAt } = await begin();
  for (const gateway of gateways.us) await eventually(() => isAt(gateway));
  const times = ((await wan.bytesIntoUs()) - bytesBefore) / bytes;
  const seconds = Math.round((performance.now() - startMs) / 1000);
  operator.report(
    `${what} of ${bytes / 1e6} MB crossed ${linkMbit} Mbit/s in ${seconds} s, ${times.toFixed(2)} times.`,
  );
  assert.ok(times <= 1.6, `${what} crosses about once`);
}

async function costOf({ gateways }: Day, region: string): Promise<CutCost> {
  const { Cuts } = await must(gateways.us[0]).api.json<{ Cuts: Cuts }>('/v1/grapevine/status?cuts');
  assert.deepEqual([Cuts.Missed, Cuts.Regions.filter(({ HasGateways }) => !HasGateways)], [[], []]);
  return must(Cuts.Regions.find(({ Region }) => Region === region));
}

async function medianWriteMs({ operations }: Day): Promise<number> {
  const times: number[] = [];
  for (let n = 0; n < 21; n++) {
    const startMs = performance.now();
    await must(operations['write'])();
    times.push(performance.now() - startMs);
  }
  return must(times.toSorted((a, b) => a - b)[10]);
}
