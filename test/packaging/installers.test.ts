import { expect, test } from '@jest/globals';
import { installers } from '../site/installers.ts';
import { describeUnderSystemd, stepMsMax } from '../site/under-systemd.ts';
import { inspect, migrate } from './installers/inspector.ts';

const withThreeServers = new Set(['the deployment guide', 'the Ansible role']);

describeUnderSystemd(
  'a site',
  'is migrated by the printed commands, reloads as before, and opens nothing',
  () => {
    test.each(Object.entries(installers))(
      '%s',
      async (name, installer) => {
        await expect(
          inspect(installer, withThreeServers.has(name) ? 3 : 1, migrate),
        ).resolves.toBeUndefined();
      },
      stepMsMax,
    );
  },
);
