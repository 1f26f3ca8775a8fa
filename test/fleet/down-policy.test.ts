import { afterEach, describe, expect, test } from '@jest/globals';
import { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';

const root = '11111111-aaaa-bbbb-cccc-222222222222';
const madeUp = '99999999-aaaa-bbbb-cccc-222222222222';

const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).toReversed()) await cleanUp();
});

function client(url: string, token: string): FleetClient {
  const made = new FleetClient(url, { token });
  cleanUps.push(() => made.close());
  return made;
}

describe.each(['allow', 'deny'])('with down_policy = "%s"', (down_policy) => {
  test('a gateway without the owner of the ACLs, and its host, admit valid tokens and no others', async () => {
    const acl = {
      enabled: true,
      default_policy: 'deny',
      down_policy,
      token_ttl: '1ms',
      tokens: { agent: root },
    };
    const config = { acl: { ...acl, tokens: { agent: root, initial_management: root, default: root } } };
    const fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu', 'us'], config });
    cleanUps.push(() => fleet.close());
    const { url } = fleet.gateway('g2').agent;
    const host = await startLightAgent([url], { config: { node_name: 'host', acl } });
    cleanUps.push(() => host.stop());
    await client(host.url, root).putKey('app/x', 'hidden');
    await fleet.gateway('g1').kill();

    const statusesOf = (token: string): Promise<readonly number[]> =>
      Promise.all(
        [url, host.url]
          .flatMap((at) => [
            client(at, token).get('/v1/kv/app/x?stale'),
            client(at, token).get('/v1/agent/self'),
            client(at, token).put('/v1/agent/service/register', '{"Name":"web"}'),
          ])
          .map(async (answer) => (await answer).status),
      );
    expect(new Set(await statusesOf(madeUp))).toEqual(new Set([500]));
    expect(new Set(await statusesOf('anonymous'))).toEqual(new Set([403]));
    expect(new Set(await statusesOf(root))).toEqual(new Set([200]));
  });
});
