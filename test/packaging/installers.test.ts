import { expect, test } from '@jest/globals';
import { describeSites, migrate, siteMsMax } from './installers/operator.ts';
import { installers } from './installers/sites.ts';

const withThreeServers = new Set(['the deployment guide', 'the Ansible role']);

describeSites('a site is migrated by the printed commands, reloads as before, and opens nothing', (drill) => {
  test.each(Object.entries(installers))(
    '%s',
    async (name, installer) => {
      await expect(drill(installer, withThreeServers.has(name) ? 3 : 1, migrate)).resolves.toBeUndefined();
    },
    siteMsMax,
  );
});
