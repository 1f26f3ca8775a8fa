import { expect, test } from '@jest/globals';
import { commandsIn, describeSites, siteMsMax, type Operator } from './operator.ts';
import { strictUnit } from './sites.ts';

async function swapAndReboot(operator: Operator): Promise<void> {
  const { all } = operator.site;
  // All steps but the cutover and the finish.
  for (const line of commandsIn(await operator.type('grapevine migrate init')).slice(0, -2))
    await operator.type(line);
  const expectOneStart = async (): Promise<void> => {
    for (const { system } of all) {
      expect(await system.run('wc -l </run/starts')).toBe('1');
      const environment = 'sort -z /proc/$(systemctl show --value -p MainPID grapevine-agent)/environ';
      expect(await system.run(environment)).toMatch(/NODE_OPTIONS=.*SWAP_FLAGS=-keep-node/);
    }
  };
  await expectOneStart();

  for (const { system } of all) system.write('etc/broken', '');
  await Promise.all(all.map(({ system }) => system.boot()));
  for (const { system } of all) expect(await system.run('ss -Hlnt; rm /etc/broken')).toBe('');

  await operator.reboot();
  await Promise.all(
    all.map(({ system }) => system.run('systemctl daemon-reload; systemctl restart grapevine-agent')),
  );
  await expectOneStart();
}

describeSites("a swapped machine keeps the dependencies and the environment of Consul's unit", (drill) => {
  test(
    'and its ExecStartPre, which runs once in each boot and must succeed',
    () => drill(strictUnit, 1, swapAndReboot),
    siteMsMax,
  );
});
