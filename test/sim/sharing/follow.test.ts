import { expect, test } from '@jest/globals';
import type { SharingPort } from '../../../compat/routes/grapevine/sharing-port.ts';
import { atOnce } from '../../../src/kernel/steps.ts';
import { preview } from '../../../src/sharing/preview.ts';
import { followsOf } from '../../../src/state/sharing/settings.ts';
import { ask } from '../../support/ask.ts';
import { FakeFleet } from '../../support/fleet.ts';
import { fleetAgent, StateFixture } from '../../support/state.ts';
import { share } from './operators.ts';
import { World } from './world.ts';

test('follow refuses if a local key is written during its comparison, and names the key the next time', async () => {
  const world = new World(3);
  const [home, here] = [world.datacenter(0), world.datacenter(2)];
  for (const each of [home, here]) each.put('global/a', 'same');
  share(home, ['global/']);
  const ports: Parameters<typeof preview>[0] = {
    view: here.view,
    scheduler: { run: (_, steps) => atOnce(steps) },
    monoMs: () => world.nowMs,
    after: (ms, run) => world.after(ms, run),
    gatewaysOf: () => home.gateways,
    call: (id, body, waitMs) => world.call(here, id, body, waitMs),
  };
  const sharing: SharingPort = {
    propose: (command) => Promise.resolve(here.writer.do(command)),
    confirm: () => Promise.resolve(undefined),
    preview: (copy) => preview(ports, copy),
    freshness: () => undefined,
    ask: () => Promise.reject(new Error('no request is forwarded')),
  };
  const fleet = new FakeFleet('a');
  const fixture = new StateFixture({ view: here.view, sharing, agent: fleetAgent(fleet) });
  const follow = async (): Promise<string> => {
    const asked = ask(fixture, 'PUT', '/v1/grapevine/sharing/follow', { Home: home.name, Keys: ['global/'] });
    await world.run(2000);
    const { status, body } = await asked;
    return `${status} ${body}`;
  };
  // The comparison is on its way to the home by then.
  world.after(1, () => here.put('global/a', 'local'));
  expect(await follow()).toMatch(/^409 .*written in this datacenter during the comparison/);
  expect(await follow()).toMatch(/^409 .*other values for global\/a/);
  expect(followsOf(here.view)).toEqual([]);
  here.put('global/a', 'same');
  expect(await follow()).toMatch(/^200 /);
  expect(followsOf(here.view)).toHaveLength(1);
});
