import { readFileSync } from 'node:fs';
import { expect } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { RunbookReports } from '../../migration/proof/runbook-reports.ts';
import { onLoopback } from '../../site/networks.ts';
import { Operator } from '../../site/operator.ts';
import { openPackage, securePackage } from '../../site/packaged.ts';
import { Site, type Description, type Machine } from '../../site/site.ts';
import { describeUnderSystemd, inSteps } from '../../site/under-systemd.ts';
import { commandsIn } from '../../support/printed-commands.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { Programs } from './programs.ts';

const sites = {
  /** Its servers also run the applications. */
  small: { installer: openPackage, servers: 3, hosts: [] },
  dedicated: { installer: securePackage, servers: 3, hosts: ['eu', 'eu', 'eu'] },
} as const satisfies Record<string, Description>;
type SiteKind = keyof typeof sites;

const dropIns = '/etc/systemd/system/grapevine-consul.service.d';
const preventStart = `mkdir ${dropIns}; printf '[Service]\\nLimitNOFILE=100\\n' >${dropIns}/limit.conf`;
/** The runbook has other names for machines and local files. */
const isInRunbook = (line: string): boolean =>
  readFileSync('docs/runbook.md', 'utf8').includes(line.replaceAll(/^ssh \S+ | < .*/g, ''));
const isGateway = async ({ api }: Machine): Promise<boolean> =>
  (await api.get('/v1/grapevine/ready')).status !== 404;

/**
 * An operator migrates a site in place, and types only the single commands that are printed. Each test goes on from the one before. With
 * `GRAPEVINE_DRILL=1`, as in the stage `in-place`, no gate is skipped.
 */
export function describeDrill(kind: SiteKind): void {
  describeUnderSystemd(`the ${kind} site`, 'is migrated in place', () => steps(kind));
}

function steps(kind: SiteKind): void {
  let site: Site;
  let operator: Operator;
  let programs: Programs;
  let printed: readonly string[];
  let untouched: readonly string[];
  const type = (line: string): Promise<string> => operator.type(line);
  const reports = new RunbookReports(`in-place-${kind}`, () =>
    operator.typeAsIs('grapevine migrate report -json -reveal 2>/dev/null'),
  );

  /** The operator's files, and the process of a unit that requires Consul. */
  const fingerprints = (): Promise<readonly string[]> =>
    Promise.all(
      site.all.map(({ system }) =>
        system.run('cksum /etc/consul.d/*; systemctl show -p MainPID application'),
      ),
    );
  const pauses = (): string => programs.clients.map((each) => each.takePauseMs()).join(', ');
  const step = inSteps(
    async () => {
      site = new Site({ ...sites[kind], logs: `tmp/journals/${kind}` }, await onLoopback());
      // With the reads of all keys, a diff soon has enough comparisons.
      operator = new Operator(site, { migrationKeys: ['shadow = { percent = 100 }'] });
      await site.start();
      programs = new Programs(site);
      // Until the reports are compared. More writes fill two cores, and a diff then says that responses have become slow.
      programs.writeEvery(3000);
      await programs.start();
      programs.startReaders();
      untouched = await fingerprints();
    },
    async () => {
      await programs?.close();
      await site?.close();
    },
  );

  step('the commands of `migrate init` swap every machine', async () => {
    printed = commandsIn(await type('grapevine migrate init'));
    for (const line of printed.slice(0, -2)) {
      await type(line);
      if (line.includes('-to local-reads')) await reports.saveFirst();
    }
    operator.report(
      `${programs.lookUps.failed} of ${programs.lookUps.all} look-ups of the primary have failed`,
    );
    await programs.expectUnharmed();
  });

  step('the comparison before the cutover finds nothing worse', () =>
    reports.expectNothingWorse('before-swaps', 'before-cutover'),
  );

  step('the comparison after the cutover finds nothing worse', async () => {
    await type(must(printed.at(-2)));
    await reports.expectNothingWorse('before-cutover', 'after-cutover');
    await programs.expectUnharmed();
  });

  // The small site has no light agent. Patroni and Vault run on the first two hosts.
  if (kind === 'dedicated')
    step('the diff names a host whose light agent is killed, and no other', async () => {
      const doomed = must(site.hosts.at(-1));
      const { name, system } = doomed;
      const dropIn = '/run/systemd/system/grapevine-agent.service.d';
      const kill = (): Promise<string> =>
        system.run(`mkdir -p ${dropIn}; printf '[Service]\\nRestart=no\\n' >${dropIn}/stay-down.conf; systemctl daemon-reload
          kill -9 $(systemctl show -p MainPID --value grapevine-agent)`);
      expect(await fingerprints()).toEqual(untouched);
      await reports.expectNamesDeadHost(
        { name, services: ['db'], locks: [`locks/${name}`], kill },
        site.all.filter((each) => each !== doomed).map((each) => each.name),
        must(site.servers[0]).api,
      );
      await system.run(
        `rm -r ${dropIn}; systemctl daemon-reload; systemctl start grapevine-agent application`,
      );
      await must(programs.clients.at(-1)).start();
      await programs.expectUnharmed();
      // The application of that host may have stopped with its agent.
      untouched = await fingerprints();
    });

  step('after a rollback and an undo Consul has its ports again', async () => {
    programs.writeEvery(200);
    await type('grapevine migrate run -to shadow');
    // The undo of a host ends its sessions, and hosts need one gateway.
    if (kind === 'small') await operator.playbook('-e undo=true');
    else await type(`ssh ${must(site.servers[0]).address} sudo grapevine swap -undo`);
    expect(await isGateway(must(site.servers[0]))).toBe(false);
    await programs.expectUnharmed();
    expect(await fingerprints()).toEqual(untouched);
  });

  if (kind === 'small') {
    // Not at the first server: its `consul lock` gives up after three failed requests, and two restarts can take longer.
    step(
      'a Consul that does not start behind the gateway gets its ports back, and a session that has ended is named',
      async () => {
        const last = must(site.servers[2]);
        await last.system.run(preventStart);
        const said = await type(`ssh ${last.address} sudo grapevine swap -take-ports`).catch(String);
        expect(said).toMatch(/exited with 1.*The swap was undone/s);
        await last.system.run(`rm -r ${dropIns}`);
        await eventually(async () => (await last.api.put('/v1/kv/up')).status === 200);
        expect(await isGateway(last)).toBe(false);
        // Two starts can take longer than Consul's default gossip waits.
        const clients = must(programs.clients[2]);
        const isLost = !(await clients.holdsLock(last.api));
        expect(new RegExp(`sessions have ended .*"${last.name}"`).test(said)).toBe(isLost);
        if (isLost) await clients.start();
        await programs.expectUnharmed();
      },
    );

    step('if the command ends early, its repetition gives such a Consul its ports back', async () => {
      const last = must(site.servers[2]);
      const wrapper = '/usr/sbin/systemd-run';
      await last.system.run(`${preventStart}
        printf '#!/bin/sh\\n/usr/bin/systemd-run "$@"\\nexit 1\\n' >${wrapper}; chmod +x ${wrapper}
        grapevine swap -take-ports 2>&1 | grep 'was not restarted'; rm ${wrapper}
        grapevine swap -take-ports 2>&1 | grep 'The swap was undone'; rm -r ${dropIns}`);
      expect(await isGateway(last)).toBe(false);
    });

    step(
      "a server that crashes before or after Consul's new unit is written serves again by itself",
      async () => {
        const last = must(site.servers[2]);
        for (const [program, at, isSwapped] of [
          ['mv', 'grapevine-consul.service', false],
          ['systemctl', 'kill', true],
        ] as const) {
          // The script ends at this call.
          await last.system
            .run(`printf '#!/bin/sh\\ncase "$*" in *${at}*) exit 1 ;; esac\\nexec /usr/bin/${program} "$@"\\n' >/usr/sbin/${program}
          chmod +x /usr/sbin/${program}; grapevine swap -take-ports 2>&1 | grep 'was not restarted'; rm /usr/sbin/${program}`);
          await last.system.crash();
          await last.system.boot();
          await eventually(async () => (await last.api.put('/v1/kv/up')).status === 200);
          expect(await isGateway(last)).toBe(isSwapped);
        }
        const clients = must(programs.clients[2]);
        if (!(await clients.holdsLock(last.api))) await clients.start();
        untouched = await fingerprints();
      },
    );
  }

  step('the playbook swaps the site again', async () => {
    pauses();
    await operator.playbook('-e server_file=$PWD/grapevine-files/grapevine-agent.hcl');
    operator.report(`longest gap between two writes, about 200 ms apart, on each machine: ${pauses()} ms`);
    for (const machine of site.all) expect(await isGateway(machine)).toBe(true);
    await programs.expectUnharmed();
  });

  step('`finish` says how to turn Consul off, and no leader has changed', async () => {
    await type(must(printed.at(-2)));
    const last = commandsIn(await type(must(printed.at(-1))));
    expect([...printed, ...last].filter((line) => !isInRunbook(line))).toEqual([]);
    for (const line of last) await type(line);
    for (const { system } of site.servers) await system.run('! grep -qx consul /proc/[0-9]*/comm');
    await programs.outlastSessions();
    await programs.expectUnharmed();
    expect(await fingerprints()).toEqual(untouched);
    const errors = programs.clients.flatMap((each) => each.errors);
    operator.report(
      `${1 + printed.length + last.length} commands without the way back; ${errors.length} writes got an error: ${[...new Set(errors)].join('; ')}`,
    );
  });

  step('Consul stays off after `systemctl reenable grapevine-agent` and a reboot', async () => {
    const last = must(site.servers[2]);
    await last.system.run('systemctl reenable grapevine-agent');
    await last.system.boot();
    await eventually(async () => (await last.api.put('/v1/kv/up')).status === 200);
    await last.system.run('! grep -qx consul /proc/[0-9]*/comm');
  });

  if (kind === 'dedicated')
    step(
      "without Consul's package, a host that has not taken the last step serves again after a reboot",
      async () => {
        for (const { system, api } of site.hosts) {
          await system.run('dpkg --purge consul');
          await system.boot();
          await eventually(async () => (await api.put('/v1/kv/up')).status === 200);
          await system.run('systemctl is-active application');
        }
        const { api } = must(site.servers[0]);
        for (const each of programs.clients) expect(await each.lostWrites(api)).toEqual([]);
      },
    );
}
