import { describe, expect, test } from '@jest/globals';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { hasCommit, releasedProgram } from '../support/released.ts';

const release06 = 'eda9dbd6';

(hasCommit(release06) ? describeRealConsul : describe.skip)('a migration that began under 0.6', () => {
  test('only warns of a setting that 0.6 did not compare', async () => {
    const consul = await startRealConsul({ config: { translate_wan_addrs: true } });
    let fleet: FleetProcess | undefined;
    try {
      fleet = await FleetProcess.start({
        regions: ['eu'],
        program: releasedProgram(release06),
        config: { migration: { source: consul.url, limits: { lag: '30s' } } },
      });
      const gateway = fleet.gateway('g1');
      const migrate = async (...args: string[]): Promise<string> => {
        const { code, stdout, stderr } = await gateway.cli('migrate', ...args);
        return `${code}: ${stdout}${stderr}`;
      };
      expect(await migrate('run', '-kind=catalog', '-to=shadow')).toMatch(/^0: /);

      await gateway.restart({ program: gatewayCommand() });
      const warned = /^0: .*translate_wan_addrs/s;
      expect(
        await migrate('run', '-kind=catalog', '-to=local-reads', '-skip=report-tail-lag', '-reason=a test'),
      ).toMatch(warned);
      expect(await migrate('status')).toMatch(/^0: /);
    } finally {
      await fleet?.close();
      await consul.stop();
    }
  }, 400_000);
});
