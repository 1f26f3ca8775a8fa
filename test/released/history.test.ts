import { expect, test } from '@jest/globals';
import type { KeyHistoryBody, TopBody } from '../../compat/incident/bodies.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { hasCommit, releasedProgram } from '../support/released.ts';

/** Release 0.6, the last one without a history. */
const commit = 'eda9dbd6';

const testWithRelease = hasCommit(commit) ? test : test.skip;

testWithRelease(
  'a gateway with a history works beside release 0.6, which opens its data again',
  async () => {
    const old = releasedProgram(commit);
    // That release does not know this key, so only the upgraded program gets it.
    const withHistory = [
      'sh',
      '-c',
      'exec "$@" -hcl="grapevine { history { enabled = true } }"',
      'sh',
      ...gatewayCommand(),
    ];
    const fleet = await FleetProcess.start({ regions: ['eu', 'us'], program: old });
    try {
      const upgraded = fleet.gateway('g2');
      await fleet.delegate('us/', 'g2');
      const keys = ['eu/key', 'us/key'];
      /** Each gateway then writes a key of its own, and one that the other owns. */
      const restartAndWrite = async (program: readonly string[], label: string): Promise<void> => {
        await upgraded.terminate();
        await upgraded.restart({ program });
        await fleet.untilTogether();
        for (const writer of fleet.gateways)
          for (const key of keys) {
            await writer.putKey(key, `${label} ${writer.name}`);
            for (const reader of fleet.gateways) await reader.untilKey(key, `${label} ${writer.name}`);
          }
      };

      await restartAndWrite(withHistory, 'upgraded');
      for (const key of keys)
        await fleet.until(`the history has both writes of ${key}`, async () => {
          const { Changes } = await upgraded.json<KeyHistoryBody>(`/v1/grapevine/history/kv/${key}`);
          return Changes.length === 2;
        });
      expect(await upgraded.json<TopBody>('/v1/grapevine/top')).toMatchObject({
        Gateways: ['g2'],
        Notes: [expect.stringMatching(/^The clients of g1 .*are missing/)],
      });
      await upgraded.putKey('us/kept', 'upgraded');

      await restartAndWrite(old, 'downgraded');
      await upgraded.untilKey('us/kept', 'upgraded');
    } finally {
      await fleet.close();
    }
  },
  240_000,
);
