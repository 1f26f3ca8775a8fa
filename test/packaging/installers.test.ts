import { expect, test } from '@jest/globals';
import { installers } from '../site/installers.ts';
import { describeUnderSystemd, stepMsMax } from '../site/under-systemd.ts';
import { sampleOf } from '../support/seed.ts';
import { inspect, migrate } from './installers/inspector.ts';

// All of them take 20 minutes, so with GRAPEVINE_SEED, as in the release check, the seed chooses two.

const withThreeServers = new Set(['the deployment guide', 'the Ansible role']);

describeUnderSystemd(
  'a site',
  'is migrated by the printed commands, reloads as before, and opens nothing',
  () => {
    test.each(
      sampleOf(Object.entries(installers), process.env['GRAPEVINE_SEED'] === undefined ? undefined : 2),
    )(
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
