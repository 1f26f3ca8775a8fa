import { randomUUID } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { FleetClient } from '../../support/fleet-client.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { until } from '../../support/until.ts';

test('the users of a folder are shown only to a token that may read the prefix under which it is counted', async () => {
  const [root, SecretID] = [randomUUID(), randomUUID()];
  const acl = { enabled: true, default_policy: 'deny', tokens: { master: root, default: root } };
  const gateway = await startGateway({ config: { acl } });
  const admin = new FleetClient(gateway.url, { token: root });
  const client = new FleetClient(gateway.url, { token: SecretID });
  try {
    await until(async () => (await admin.put('/v1/kv/a/b/c/theirs', 'v')).text === 'true');
    const folders = ['own/', 'a/b/c/own/', 'top'];
    const rules = folders.map((each) => `key_prefix "${each}" { policy = "read" }`);
    await admin.json('/v1/acl/policy', { Name: 'own', Rules: ['operator = "read"', ...rules].join('\n') });
    await admin.json('/v1/acl/token', { SecretID, Policies: [{ Name: 'own' }] });
    const answers = await Promise.all(
      folders.map((each) => client.get(`/v1/grapevine/users?prefix=${each}`)),
    );
    expect(answers.map(({ status }) => status)).toEqual([200, 403, 403]);
  } finally {
    admin.close();
    client.close();
    await gateway.stop();
  }
}, 60_000);
