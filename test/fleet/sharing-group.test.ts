import { randomUUID } from 'node:crypto';
import { afterAll, expect, test } from '@jest/globals';
import type { SharingView } from '../../compat/routes/grapevine/sharing.ts';
import { must } from '../../src/kernel/assert.ts';
import { FleetProcess, newKey } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';

const fleets: FleetProcess[] = [];
afterAll(() => Promise.all(fleets.map((fleet) => fleet.close())), 60_000);

test("a group's next leader goes on with its copies, and its followers go on with another gateway", async () => {
  const encrypt = newKey();
  const one = await FleetProcess.start({ regions: ['a'], namePrefix: 'a', encrypt });
  fleets.push(one);
  const config = { retry_join_wan: [one.endpoint('a1', 'wan')] };
  const two = await FleetProcess.start({
    regions: ['b', 'b', 'b'],
    datacenter: 'dc2',
    namePrefix: 'b',
    encrypt,
    config,
  });
  fleets.push(two);
  const [a1, b1] = [one.gateway('a1'), two.gateway('b1')];
  expect(await b1.cli('group', 'create', 'b1', 'b2', 'b3')).toMatchObject({ code: 0 });
  for (const [home, name, follower] of [
    [a1, 'dc1', b1],
    [b1, 'dc2', a1],
  ] as const) {
    await home.putKey(`${name}/old`, 'x');
    await home.json('/v1/grapevine/sharing/share', { Keys: [`${name}/`] });
    await two.until(`${name} is followed`, () =>
      follower.json('/v1/grapevine/sharing/follow', { Home: name, Keys: [`${name}/`] }).then(() => true),
    );
    await two.until('the copy is complete', async () => (await follower.key(`${name}/old`))?.value === 'x');
  }

  let address = '';
  await two.until(
    'dc2 has a leader',
    async () => (address = await b1.json<string>('/v1/status/leader')) !== '',
  );
  const leader = must(two.gateways.find(({ agent }) => address.endsWith(`:${agent.ports.server}`)));
  const survivor = must(two.gateways.find((each) => each !== leader));
  await leader.kill();
  await a1.ask('DELETE', '/v1/kv/dc1/old');
  await a1.putKey('dc1/new', 'y');
  await two.until(
    'dc2 takes a write',
    async () => (await survivor.put('/v1/kv/dc2/new', 'z')).text === 'true',
  );
  await two.until(
    'dc2 has the changes',
    async () => [...(await survivor.keys('dc1/')).keys()].join() === 'dc1/new',
  );
  await two.until('dc1 has the change', async () => (await a1.key('dc2/new'))?.value === 'z');
  await two.until('the age is renewed', async () => {
    const [copy] = (await survivor.json<SharingView>('/v1/grapevine/sharing')).Copies;
    return copy?.Problem === '' && (copy.AgeMs ?? Infinity) < 5000;
  });
  await two.until(
    'the copy is read-only',
    async () => (await survivor.put('/v1/kv/dc1/mine')).status === 409,
  );
}, 400_000);

test('a gateway whose clock is ahead serves a copy to a token that is valid by the time of its fleet', async () => {
  const [encrypt, master] = [newKey(), randomUUID()];
  const acl = {
    enabled: true,
    default_policy: 'deny',
    tokens: { initial_management: master, default: master },
  };
  const one = await FleetProcess.start({
    regions: ['a'],
    namePrefix: 'a',
    encrypt,
    config: { acl },
  });
  fleets.push(one);
  const config = {
    retry_join_wan: [one.endpoint('a1', 'wan')],
    primary_datacenter: 'dc1',
    acl: { enabled: true },
  };
  const two = await FleetProcess.start({
    regions: ['b', 'b'],
    datacenter: 'dc2',
    namePrefix: 'b',
    encrypt,
    config,
  });
  fleets.push(two);
  const [node, ...program] = gatewayCommand();
  const twoHoursAhead = '--import=data:text/javascript,Date.now=(now=>()=>now()+7200000)(Date.now)';
  const ahead = await two.add({ name: 'b3', region: 'b', program: [node, twoHoursAhead, ...program] });
  const [a1, b1] = [one.gateway('a1'), two.gateway('b1')];
  await a1.putKey('global/colour', 'blue');
  const { SecretID } = await a1.json<{ SecretID: string }>('/v1/acl/token', {
    Policies: [{ Name: 'global-management' }],
    ExpirationTTL: '1h',
  });
  await a1.json('/v1/grapevine/sharing/share', { Keys: ['global/'], ACL: true });
  for (const feed of [{ ACL: true }, { Keys: ['global/'] }])
    await two.until('dc1 is followed', () =>
      b1.json(`/v1/grapevine/sharing/follow?token=${master}`, { Home: 'dc1', ...feed }).then(() => true),
    );
  const read = async (query: string): Promise<string> =>
    (await ahead.get(`/v1/kv/global/colour?raw&token=${SecretID}${query}`)).text;
  await two.until('the copy is complete', async () => (await read('')) === 'blue');
  await one.close();
  expect(await read('&dc=dc1&stale')).toBe('blue');
}, 400_000);
