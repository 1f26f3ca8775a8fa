import { expect, jest, test } from '@jest/globals';
import { Sealing } from '../../../compat/acl/sealing.ts';
import { serverTag } from '../../../compat/acl/servers.ts';
import { must } from '../../../src/kernel/assert.ts';
import { sealingKeys } from '../../../src/state/acl/secrets.ts';
import type { AclCommand } from '../../../src/state/acl/commands.ts';
import { cutRegion, regionsOfThree, serversOf } from '../lib/regions.ts';

test('without the root region, the key of a login is stored once, by the own group', async () => {
  const quiet = await regionsOfThree(2);
  const sealings = quiet.fleet.gateways.map((gateway) => {
    const {
      machine: { swim },
      port,
      services,
    } = gateway.process;
    swim.updateSelf(
      { ...swim.self.facts, tags: { ...swim.self.facts.tags, [serverTag]: '1' } },
      gateway.now.monoMs,
    );
    const sealing = new Sealing({
      view: gateway.store,
      fleet: port,
      // Only the way of the key is under test.
      propose: (command) =>
        command.kind === 'local' ? quiet.send(gateway, command) : Promise.resolve({ kind: 'catalog' }),
      randomBytes: (count) => new Uint8Array(count),
      random: () => 0,
    });
    services.sealingKey = (body, from) => sealing.keyFor(body, from);
    return sealing;
  });
  await quiet.pass(3000);
  cutRegion(quiet, 0);
  const create = async (authMethod: string): Promise<string> => {
    const command = {
      kind: 'acl-token-put',
      isNew: true,
      token: { secretId: 's', authMethod },
    } as AclCommand;
    return (await quiet.result(must(sealings[1]).propose(command))).kind;
  };
  expect(await create('idp')).toBe('catalog');
  expect(serversOf(quiet, 1).filter(({ store }) => sealingKeys(store).length > 0).length).toBeGreaterThan(1);
  const calls = jest.spyOn(quiet.at(1).process.port, 'call');
  expect(await create('idp')).toBe('catalog');
  expect(calls).not.toHaveBeenCalled();
  expect(await create('')).toBe('not-owned');
});
