import { expect, test } from '@jest/globals';
import { keptAgentSettings } from '../../../migration/acl/agent-settings.ts';

test("Consul's settings are read again at once after a failure, and are reused after a success", async () => {
  const body = Buffer.from('{"Config":{"Server":true}}');
  const statuses = [500, 200, 500];
  const settings = keptAgentSettings({
    ask: () =>
      Promise.resolve({ kind: 'answer', status: statuses.shift() ?? 500, body, header: () => undefined }),
  });
  await expect(settings()).rejects.toThrow('with 500');
  expect(await settings()).toMatchObject({ isServer: true });
  expect(await settings()).toMatchObject({ isServer: true });
});
