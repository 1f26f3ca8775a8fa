import { consulRuns } from '../../support/consul-runs.ts';
import { expect, test } from '@jest/globals';
import { commandsIn } from '../../support/printed-commands.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { describeUnderSystemd, stepMsMax } from '../../site/under-systemd.ts';
import { inspect, type Inspector } from './inspector.ts';
import { strictUnit } from '../../site/installers.ts';

async function swapAndReboot(inspector: Inspector): Promise<void> {
  const { all } = inspector.site;
  const said = await inspector.type('grapevine migrate init');
  const leftOut =
    /do not apply to \S+: ExecReload, ExecStopPost, KillSignal, MemoryDenyWriteExecute, Restart$/m;
  expect(said).toMatch(leftOut);
  const { host } = inspector;
  // All steps but the cutover and the finish.
  const printed = commandsIn(said);
  for (const line of printed.slice(0, -2)) await inspector.type(line);
  expect(await host.system.run('journalctl --output=cat --unit=grapevine-agent')).toMatch(leftOut);
  const expectOneStart = async (): Promise<void> => {
    for (const { system } of all) {
      expect(await system.run('wc -l </run/starts')).toBe('1');
      await eventually(async () => (await system.run('wc -l </run/redirect')) === '1');
      await system.run("grep -qE '(light agent|gateway) is running' /var/log/consul.log");
      const environment = 'sort -z /proc/$(systemctl show --value -p MainPID grapevine-agent)/environ';
      expect(await system.run(environment)).toMatch(/NODE_OPTIONS=.*SWAP_FLAGS=-keep-node/);
    }
  };
  await expectOneStart();

  for (const { system } of all) system.write('etc/broken', '');
  await Promise.all(all.map(({ system }) => system.boot()));
  for (const { system } of all) expect(await system.run('ss -Hlnt; rm /etc/broken')).toBe('');

  await inspector.reboot();
  await Promise.all(
    all.map(({ system }) => system.run('systemctl daemon-reload; systemctl restart grapevine-agent')),
  );
  await expectOneStart();

  let last = '';
  for (const line of printed.slice(-2)) last = await inspector.type(line);
  for (const line of commandsIn(last)) await inspector.type(line);
  const { system } = inspector.site.first;
  expect(await system.run(`wc -l </run/redirect; ! ${consulRuns}`)).toBe('1');
  // As on a new server, whose file was installed by the runbook's command.
  await system.run(
    'chown root:root /etc/grapevine-agent.hcl; chmod 600 /etc/grapevine-agent.hcl; systemctl restart consul',
  );
}

describeUnderSystemd(
  'a swapped machine',
  "keeps the dependencies and the environment of Consul's unit",
  () => {
    test(
      'and its log file, runs its ExecStartPre and ExecStartPost once in each boot, and names the settings that it leaves out',
      () => inspect(strictUnit, 1, swapAndReboot),
      stepMsMax,
    );
  },
);
