import { Resolver } from 'node:dns/promises';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { leaderOf } from '../../../bench/drills/leader.ts';
import type { Report } from '../../../migration/report/model.ts';
import { valuesOf } from '../../../migration/report/responses.ts';
import { must } from '../../../src/kernel/assert.ts';
import { refusalOfRevokedToken } from '../../site/diff-verdict.ts';
import { projectRoot, runCommand } from '../../support/agent-process.ts';
import { saveSnapshot } from '../../support/consul-snapshot.ts';
import { placeholdersIn } from '../../support/placeholder.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { until } from '../../support/until.ts';
import { ConsulLock, DayClients } from './day-clients.ts';
import { patientConsulConfig, shortQueries } from '../../support/patience.ts';
import { filesOfInit } from '../../support/reference/init-files.ts';

const lockKey = 'app/leader/.lock';

// The test of docs/separate-gateways.md.
describeRealConsul('the day of the runbook on the reference fleet, with two regions and zones', () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  let clients: DayClients;
  const locks: ConsulLock[] = [];
  /** What the operator has typed, without the swaps on the hosts. */
  const commands: string[] = [];
  afterAll(async () => {
    for (const { child } of locks) child.kill('SIGKILL');
    await clients?.close();
    await fleet?.close();
    await consul?.close();
  }, 120_000);

  const lock = (url: string): ConsulLock =>
    must(locks[locks.push(new ConsulLock(url, consul.tokens.app)) - 1]);

  function type(...args: readonly string[]): Promise<string> {
    commands.push(args.join(' '));
    return fleet.run(args);
  }

  async function refused(why: string, ...args: readonly string[]): Promise<void> {
    const { code, stdout, stderr } = await fleet.command(['migrate', ...args]);
    expect([code, stdout + stderr]).toEqual([1, expect.stringContaining(why)]);
  }

  function dryRun(host: Machine): ReturnType<typeof runCommand> {
    const [program, ...args] = fleet.swapCommand(host);
    const env = { CONSUL_HTTP_TOKEN: consul.tokens.root };
    return runCommand(must(program), [...args, '-dry-run'], { cwd: host.directory, env });
  }

  test('needs no -force, and no client loses a request, a write or its lock', async () => {
    consul = await ReferenceFleet.start({
      system: 'consul',
      layout: 'one region',
      hosts: ['eu', 'eu'],
      serverConfig: { ...patientConsulConfig, ...shortQueries },
      hostConfig: patientConsulConfig,
    });
    fleet = await ReferenceFleet.start({
      source: consul,
      prepare: filesOfInit(consul),
      serverConfig: { migration: { bypass_window: '10s' } },
    });
    const [leader, standby] = [consul.machine('web-1'), consul.machine('web-2')];
    const from = `-from=${must(consul.servers[0]).url}`;
    const eu1 = fleet.machine('eu-1');
    const resolver = new Resolver({ timeout: 10_000 });
    resolver.setServers([`${eu1.address}:8600`]);
    clients = new DayClients(consul);
    await clients.start();
    const { client: balanced } = clients.balancer;

    fleet.takeOver(consul.balancer);
    const holder = lock(consul.balancer.url);
    await until(() => holder.output !== '');
    const held = must(await balanced.key(lockKey, 'consistent'));
    const pids = fleet.servers.map(({ process }) => process.pid);

    /** `refusedMax`: how many conditional writes of each counter may have been refused since the last part. */
    const after = async (part: string, refusedMax = 0): Promise<void> => {
      const { harm, refused: byCounter } = await clients.noticed();
      expect([part, harm, byCounter.filter(({ length }) => length > refusedMax)]).toEqual([part, [], []]);
      const { session, lockIndex } = must(await balanced.key(lockKey, 'consistent'));
      expect([part, session, lockIndex, holder.output]).toEqual([part, held.session, 1, 'leading\n']);
      expect([part, await resolver.resolve4('eu-1.node.consul')]).toEqual([part, [eu1.address]]);
      expect([part, new Set(await resolver.resolve4('web.service.consul'))]).toEqual([
        part,
        new Set([leader.address, standby.address]),
      ]);
    };

    await type('acl', 'set-agent-token', 'dns', consul.tokens.dns);
    expect(await type('migrate', 'plan')).toMatch(/-keep-node.*eu\/locks\/web-1 +web-1 +web-1/s);
    await refused('Not cut over yet', 'finish', '-yes');
    await after('passthrough');

    // The agent would read a file that ends with .json.
    const reportFile = (moment: string): string => join(leader.directory, `${moment}.report`);
    const saveReport = async (moment: string): Promise<void> =>
      writeFileSync(reportFile(moment), await fleet.run(['migrate', 'report', '-json', '-reveal']));
    /** This day has too few requests for the exit code 0, which `npm run chaos -- cut` requires. */
    const expectNobodyHarmed = async (first: string, second: string): Promise<void> => {
      await saveReport(second);
      const { stdout } = await fleet.command(['report', 'diff', reportFile(first), reportFile(second)]);
      expect(stdout).toContain('What clients got');
      const lines = stdout.split('\n').filter((line) => !refusalOfRevokedToken.test(line));
      expect(lines.join('\n')).not.toMatch(
        /^ +WORSE +(?:[\d,]+ )?(?:token|host|service|prefix|failed hosts|critical instances)(?!.*(?:800 ms|was behind))/im,
      );
    };
    await type('migrate', 'run', '-to=shadow');
    // The leader's host holds a lock, which a plain swap would lose.
    expect(await dryRun(leader)).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/Loss: session "web-1".*"eu\/locks\/web-1"/),
    });
    await clients.during(leader, () => fleet.swap(leader, '-keep-node'));
    await after('the swap in shadow');
    expect(await type('migrate', 'report')).toContain('What clients would notice');
    expect(await type('migrate', 'run', '-to=local-reads')).toContain(
      'keys below "us/": shadow -> local-reads',
    );
    // One host is swapped, and the other one still uses Consul.
    await clients.shared.untilRounds();
    await after('local-reads');
    // The counter below us/ is read with ?consistent, which Consul serves.
    const readBelowUs = async (): Promise<void> => {
      for (let n = 0; n < 50; n++) await balanced.get(`/v1/kv/us/absent-${n}`);
    };
    await readBelowUs();
    await saveReport('before-swaps');

    expect(await dryRun(standby)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('session "web-2"'),
    });
    await clients.during(standby, () => fleet.swap(standby, '-keep-node'));
    await after('the swaps');
    await expectNobodyHarmed('before-swaps', 'before-cutover');

    const saveConsul = async (file: string, at?: Machine): Promise<void> => {
      const words = ['snapshot', 'save', join(leader.directory, file)];
      const log = (): string => consul.servers.map((each) => each.output()).join('');
      expect(await saveSnapshot(() => consul.command(words, at), log)).toMatchObject({ code: 0, stderr: '' });
    };
    const backUp = async (): Promise<void> => {
      await saveConsul('consul.snap');
      await fleet.run(['snapshot', 'save', join(leader.directory, 'gateways.snap')]);
    };
    commands.push('snapshot save');
    await saveConsul('forwarded.snap', eu1);
    await backUp();
    const { responses = [], coverage } = JSON.parse(
      await type('migrate', 'report', '-evidence=2s', '-json'),
    ) as Report;
    expect(valuesOf(responses, 'kind')).toEqual(
      expect.arrayContaining(['kv-read', 'kv-write', 'session', 'dns']),
    );
    expect(coverage.hosts).toEqual({ swapped: consul.hosts.length, direct: 0 });
    const unconfirmed = await fleet.command(['migrate', 'run', '-to=cutover', '-evidence=2s']);
    expect(unconfirmed.stdout + unconfirmed.stderr).toMatch(
      /authoritative for .*, although only .* compared .*Type "yes"/,
    );
    const cutOver = (): Promise<string> => type('migrate', 'run', '-to=cutover', '-evidence=2s', '-yes');
    await cutOver();
    expect(await fleet.machine('eu-1').api.get('/v1/snapshot')).toMatchObject({
      status: 409,
      text: expect.stringContaining('Consul still owns the ACLs'),
    });
    await backUp();
    await refused('-from', 'finish', '-yes');
    await refused('Stopped before final', 'finish', from);
    await after('the cutover');
    await expectNobodyHarmed('before-cutover', 'after-cutover');

    // The rollback waits for the leader of the group us, which restarts meanwhile.
    expect(fleet.servers.map(({ process }) => process.pid)).toEqual(pids);
    const usLeader = await leaderOf(fleet, 'us');
    clients.shared.history.indexesMayChange = true;
    await usLeader.kill();
    await Promise.all([
      type('migrate', 'run', '-to=local-reads'),
      delay(2000).then(() => usLeader.restart()),
    ]);
    await after('the rollback', 1);
    clients.shared.history.indexesMayChange = false;

    await cutOver();
    await after('the second cutover');
    commands.push('migrate finish');
    const finished = await fleet.command(['migrate', 'finish', '-yes', from]);
    expect(finished).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/Delete the migration token.*Consul can be turned off/s),
    });
    expect((finished.stdout + finished.stderr).match(/The import cannot be rolled back/g)).toHaveLength(1);
    await Promise.all(consul.servers.map((server) => server.kill()));
    await refused('finished', 'run', '-to=local-reads');
    await refused('finished', 'phase', '', 'cutover');
    expect(await type('migrate', 'status')).toContain('The migration is finished');
    expect(await fleet.run(['migrate', 'zones'])).toMatch(
      /of [\d,]+ writes since .* would stay in their region/,
    );
    expect(await fleet.run(['zone', 'list'])).not.toContain('_gw/rehearsal');
    expect(await clients.replaceLargeList()).toBe(true);
    await after('Consul is off');
    await until(() => consul.hosts.every(({ dataDir }) => placeholdersIn(dataDir).length === 0), 120_000);
    await after('the end of the placeholders');
    expect(await clients.audit(fleet.servers)).toEqual([]);
    expect(commands.length).toBeLessThanOrEqual(12);

    // Nothing asks for Consul, and the lock passes on.
    const status = await eu1.api.get('/v1/grapevine/migration/status');
    expect(status.text).not.toMatch(/"problem":"|"running":true/);
    const next = lock(standby.url);
    holder.child.stdin?.end();
    await until(() => next.output === 'leading\n');

    // Every command in the shell blocks of the runbook has run.
    const runbook = readFileSync(join(projectRoot(), 'docs/separate-gateways.md'), 'utf8');
    const lines = [...runbook.matchAll(/^```sh\n(.*?)\n```/gms)].flatMap(([, block = '']) =>
      block.split('\n'),
    );
    const printed = lines.map(
      (line) => /^(?:grapevine|consul) ([a-z]+(?: [a-z][a-z-]+)?)/.exec(line)?.[1] ?? line,
    );
    const run = ['migrate init', 'migrate zones', 'swap', 'report diff', ...commands];
    expect(printed.length).toBeGreaterThan(6);
    expect(printed.filter((command) => !run.some((each) => each.startsWith(command)))).toEqual([]);

    // It can be finished again without Consul, and a restarted server keeps Consul's ACLs.
    expect(await fleet.command(['migrate', 'finish'])).toMatchObject({ code: 0 });
    const server = fleet.machine('eu-2');
    expect((await server.api.get('/v1/catalog/nodes')).text).not.toContain('consul-eu');
    await server.restart();
    await fleet.untilWhole();
    expect((await server.client().get(`/v1/kv/${lockKey}`)).status).toBe(403);
    expect((await server.api.put('/v1/acl/token', '{}')).text).toContain('SecretID');
  }, 1_500_000);
});
