import { expect, test } from '@jest/globals';
import { describeSites, migrate, siteMsMax } from './operator.ts';
import { strictUnit } from './sites.ts';

describeSites("what a swapped machine takes from Consul's unit", (drill) => {
  test(
    'a strict unit keeps its order and environment, and its ExecStartPre runs once in each boot and must succeed',
    () =>
      drill(strictUnit, 1, (operator) =>
        migrate(operator, async () => {
          const { all } = operator.site;
          for (const { system } of all) {
            await system.run(
              'systemctl restart grapevine-agent; systemctl daemon-reload; systemctl restart grapevine-agent',
            );
            expect(await system.run('wc -l </run/starts')).toBe('1');
            expect(
              await system.run('cat /proc/$(systemctl show --value -p MainPID grapevine-agent)/environ'),
            ).toMatch(/NODE_OPTIONS=.*SWAP_FLAGS=-keep-node/);
          }
          for (const { system } of all) system.write('etc/broken', '');
          await Promise.all(all.map(({ system }) => system.boot()));
          for (const { system } of all) expect(await system.run('ss -Hlnt; rm /etc/broken')).toBe('');
          await operator.reboot();
        }),
      ),
    siteMsMax,
  );
});
