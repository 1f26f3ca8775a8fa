import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { CutCost, Cuts } from '../../../compat/incident/clients/cut-text.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Operator } from '../../../test/site/operator.ts';
import { federablePackage } from '../../../test/site/packaged.ts';
import { Site, type Machine } from '../../../test/site/site.ts';
import { consulIsAtLeast } from '../../../test/support/real-consul.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import type { Region } from '../../../test/support/reference/machine.ts';
import { patroniOf, vault } from '../leader-programs.ts';
import { Job } from './job.ts';
import { Election, importAt, operationsAt, outsideRestarts, Traffic, type Operation } from './programs.ts';
import { Wan } from './wan.ts';

// One form of the drill, in namespaces that run.ts has made: `perform.ts FORM DIRECTORY`. It writes the logs into the directory. Its
// processes end with the namespaces.

const [form, directory] = process.argv.slice(2) as ['in-place' | 'separate' | 'small', string];
const isSmall = form === 'small';
const size = isSmall ? 1 : 3;
const cutMs = isSmall ? 30_000 : 120_000;
const linkMbit = 20;

const wan = await Wan.open(tmpdir());
const hosts: readonly Region[] = isSmall ? ['us'] : ['us', 'us', 'eu', 'eu'];
const site = new Site(
  { installer: federablePackage, servers: size, hosts, hasSsh: true, logs: directory },
  wan,
);
const operator = new Operator(site);
const elections: Election[] = [];
try {
  await perform();
} catch (error) {
  console.error(error);
  const quarantine = await site.servers[0]?.api.get('/v1/grapevine/quarantine').catch(() => undefined);
  if (quarantine?.status === 200) console.error(`In quarantine: ${quarantine.text}`);
  process.exitCode = 1;
}
for (const { name, nodes } of elections)
  for (const [at, node] of nodes.entries())
    writeFileSync(join(directory, `${name} ${at + 1}.log`), node.output());
await site.close();
process.exit();

async function perform(): Promise<void> {
  await wan.narrow(linkMbit);
  await site.start();
  // The last host is down during the first script.
  const [first, second = first, abroad, down] = site.hosts as [Machine, Machine?, Machine?, Machine?];
  const eu = form === 'in-place' ? [] : await addGateways('eu');
  const us = await addGateways('us');

  // All programs have one token, and both Patronis have their primary on one host.
  const job = await new Job(site, 'jobs/nightly').contend(first);
  const local = isSmall
    ? []
    : [
        await Election.start('Patroni', patroniOf('db'), [first, second]),
        await Election.start('Vault', vault, [first, second]),
      ];
  const spread =
    abroad && (await Election.start('Patroni with a standby in eu', patroniOf('billing'), [first, abroad]));
  elections.push(...local, ...(spread ? [spread] : []));
  const operations = await operationsAt(second);
  const traffic = new Traffic();
  for (const [name, operation] of Object.entries(operations)) traffic.repeat(name, operation);
  const holders = (): Promise<readonly unknown[]> =>
    Promise.all(
      [job.key, 'orders/leader', ...local.map(({ lockKey }) => lockKey)].map(async (key) => [
        key,
        (await second.api.key(key))?.session,
      ]),
    );
  const elected = await holders();
  const expectLeaders = async (when: string): Promise<void> => {
    assert.deepEqual(await holders(), elected, `the holders of the locks in us, ${when}`);
    assert.deepEqual([job.runs, job.isAt(first)], [['us'], true], `the runs of the nightly job, ${when}`);
    for (const each of local) assert.equal(await each.leader(), 0, `the leader of ${each.name}, ${when}`);
  };
  const beforeMs = await medianMs(must(operations['write']));

  const gateways =
    form === 'separate'
      ? [regionFlag('eu', eu), regionFlag('us', us)]
      : isSmall
        ? [regionFlag('eu', eu)]
        : [];
  await untilCoordinatesShow(first);
  await eventually(() => must(operations['DNS'])().then(() => true));
  traffic.take();
  await follow(['grapevine migrate init', ...gateways].join(' '), us, down);
  for (const { system } of site.machines) await system.run('! grep -qx consul /proc/[0-9]*/comm');
  await expectLeaders('after the migration');

  // A lock's intent lasts about a minute, and its session moves after that.
  await eventually(async () =>
    (await costOf('us', us)).Sessions.First.every(({ Keys }) =>
      Keys.some((key) => key.startsWith('service/billing/')),
    ),
  );
  const { failures: ofMigration } = traffic.take();
  // In place each of Consul's servers restarts, which fails a write that Consul's agent has under way. Before 1.15 there is also an election.
  const ofConsul = consulIsAtLeast('1.15') ? /: 500 (rpc error making call: )+EOF$/ : /: 500 /;
  assert.deepEqual(
    (await outsideRestarts(second, ofMigration)).filter(
      ({ text }) => form !== 'in-place' || !ofConsul.test(text),
    ),
    [],
    'operations in us during the migration',
  );
  console.log(
    `${operator.typed} commands. ${ofMigration.length} operations in us have met a restart of an agent.`,
  );
  assert.deepEqual((await costOf('us', us)).Hosts.First, []);
  const afterMs = await medianMs(must(operations['write']));
  console.log(
    `A write in us took ${beforeMs.toFixed(1)} ms with Consul, and takes ${afterMs.toFixed(1)} ms now (medians).`,
  );

  // Both jobs run in us, and get a standby in eu. The lock of the nightly one has moved to us, and that of the new one is in eu.
  const gatewayInEu = must(eu[0] ?? site.servers[0]);
  const inEu = abroad ?? gatewayInEu;
  const report = await new Job(site, 'reports/daily').contend(first);
  for (const each of [job, report]) await each.contend(inEu);
  const standbysInEu = async (): Promise<readonly string[]> =>
    must((await costOf(form === 'in-place' ? 'dc1' : 'eu', us)).Standbys).First.map(({ Key }) => Key);
  await eventually(async () => (await standbysInEu()).length > 0);
  assert.deepEqual(await standbysInEu(), [job.key], 'the locks that no standby in eu could take over');
  const named = await costOf('us', us);
  assert.deepEqual(
    named.NewHostsLack,
    form === 'separate' ? [] : us.map(({ address }) => address).toSorted(),
    'what new hosts in us lack',
  );
  const dependent = [
    ...named.Locks.First.map(({ Key }) => Key),
    ...named.Prefixes.First.map(({ Prefix }) => Prefix),
  ];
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

  /** Nothing in us may fail while a burst of eu crosses the link, and it may cross only about once. */
  const expectToCross = async (what: string, begin: () => ReturnType<typeof importAt>): Promise<void> => {
    const [bytesBefore, startMs] = [await wan.bytesIntoUs(), performance.now()];
    const { bytes, isAt } = await begin();
    for (const gateway of us) await eventually(() => isAt(gateway));
    const times = ((await wan.bytesIntoUs()) - bytesBefore) / bytes;
    const seconds = Math.round((performance.now() - startMs) / 1000);
    console.log(
      `${what} of ${bytes / 1e6} MB crossed ${linkMbit} Mbit/s in ${seconds} s, ${times.toFixed(2)} times.`,
    );
    assert.ok(times <= 1.6, `${what} crosses about once`);
    assert.deepEqual(traffic.take().failures, [], `operations in us: ${what}`);
  };
  traffic.take();
  await expectToCross('An import', () => importAt(gatewayInEu, 'import/before/'));
  await expectLeaders('after the import');
  assert.deepEqual(
    [report.runs, report.isAt(first)],
    [['us'], true],
    'the job whose lock is in eu, after the import',
  );

  console.log(`eu is cut off for ${cutMs / 1000} s.`);
  await wan.cut();
  const [backlog] = await Promise.all([importAt(gatewayInEu, 'import/during/'), delay(cutMs)]);
  const { counts, failures } = traffic.take();
  assert.deepEqual(failures, [], 'operations in us during the cut');
  for (const name of Object.keys(operations)) assert.ok((counts.get(name) ?? 0) > 3, `${name} went on`);
  await expectLeaders('during the cut');
  assert.equal(
    (await second.api.put('/v1/kv/up')).status,
    500,
    'a write to the root zone, which status has named',
  );
  if (spread !== undefined) {
    assert.equal(await spread.leader(), 1, 'the standby in eu has taken over');
    const { status } = await first.api.get(`/v1/kv/${spread.lockKey}`);
    assert.equal(status, 500, 'a read of its lock by the primary in us, which has lost it');
  }
  console.log(
    `No leader of a program that runs only in us has changed, and none of these failed: ${[...counts].map(([name, count]) => `${name} (${count})`).join(', ')}.`,
  );
  await expectToCross('A backlog', () => wan.heal().then(() => backlog));
  await eventually(async () => (await second.api.put('/v1/kv/up')).status === 200);
  await expectLeaders('after the cut');
  await eventually(async () => report.runs.length > 1);
  assert.deepEqual(report.runs, ['us', 'eu'], 'the runs of the job whose lock status has named as lost');
  console.log('The job whose lock was lost has moved to its standby in eu, and no job ran twice.');

  if (spread !== undefined) await loseUs(spread);
  assert.deepEqual(
    elections.filter(({ doubled }) => doubled > 0).map(({ name }) => name),
    [],
    'programs with two leaders at once',
  );
  console.log('No program had two leaders at once.');
}

/** New machines, with nothing but Grapevine's package. */
async function addGateways(region: Region): Promise<readonly Machine[]> {
  const added: Machine[] = [];
  for (let n = 1; n <= size; n++) added.push(await site.add(`${region}-${n}`, 'gateway', region));
  await Promise.all(added.map(({ system }) => system.run('dpkg -i /var/cache/grapevine-1.deb')));
  return added;
}

function regionFlag(name: string, machines: readonly Machine[]): string {
  return `-region ${name}=${machines.map(({ address }) => address).join()}`;
}

/** Types `migrate init`, and then the commands that it lists with its scripts. The step that adds a region gets the machines in us. */
async function follow(init: string, us: readonly Machine[], down?: Machine): Promise<void> {
  const said = await operator.type(init.replace(/-region NAME=\S+/, () => regionFlag('us', us)));
  // Coordinates may show the hosts of one region as two places.
  for (const line of new Set(said.match(/(?<=^ {2}\$ ).*/gm))) {
    if (line.includes('migrate init')) await follow(line, us);
    else if (line.endsWith('.sh')) await operator.script(line, line.endsWith('swap.sh') ? down : undefined);
    else if (line.includes('migrate zones')) operator.report(await operator.type(line));
    else await operator.type(line);
  }
}

/** The primary goes back to us. Then us is lost with its machines and programs. */
async function loseUs(spread: Election): Promise<void> {
  const [inUs, inEu] = [must(spread.nodes[0]), must(spread.nodes[1])];
  const body = JSON.stringify({ leader: 'host-3', candidate: 'host-1' });
  await eventually(async () => {
    if ((await spread.leader()) === 0) return true;
    await (await fetch(new URL('/switchover', inEu.leaderUrl), { method: 'POST', body })).text();
    return false;
  });
  await eventually(async () => (await fetch(new URL('/replica', inEu.leaderUrl))).ok);
  console.log('us is lost, while it has the primary of the Patroni with a standby in eu.');
  const lost = site.machines.filter(({ region }) => region === 'us');
  await site.saveLogs(lost);
  const startMs = performance.now();
  await wan.cut();
  inUs.child.kill('SIGKILL');
  await Promise.all(lost.map(({ system }) => system.crash()));
  await eventually(async () => (await spread.leader()) === 1);
  console.log(`The standby in eu took over after ${Math.round((performance.now() - startMs) / 1000)} s.`);
}

/** Consul learns distances from its gossip, and stores them every 15 s. A site that is migrated has run for longer. */
async function untilCoordinatesShow(host: Machine): Promise<void> {
  const { name } = must(site.servers[0]);
  await eventually(async () => {
    const { stdout } = await operator.terminal.type(`grapevine rtt ${name} ${host.name}`);
    return Number(/rtt: ([\d.]+) ms/.exec(stdout)?.[1]) > 50;
  });
}

async function costOf(region: string, [gateway]: readonly Machine[]): Promise<CutCost> {
  const { Cuts } = await must(gateway).api.json<{ Cuts: Cuts }>('/v1/grapevine/status?cuts');
  assert.deepEqual([Cuts.Missed, Cuts.Regions.filter(({ HasGateways }) => !HasGateways)], [[], []]);
  return must(Cuts.Regions.find(({ Region }) => Region === region));
}

async function medianMs(operation: Operation): Promise<number> {
  const times: number[] = [];
  for (let n = 0; n < 21; n++) {
    const startMs = performance.now();
    await operation();
    times.push(performance.now() - startMs);
  }
  return must(times.toSorted((a, b) => a - b)[10]);
}
