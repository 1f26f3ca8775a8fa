import { expect, test } from '@jest/globals';
import { errorOf, loadJson } from '../config/loading.ts';

const tokens = { agent: 'c', default: 'd', replication: 'e' };
const settings = {
  enabled: true,
  default_policy: 'deny',
  down_policy: 'deny',
  token_ttl: '7s',
  enable_key_list_policy: true,
};
const newest = { acl: { ...settings, tokens: { ...tokens, initial_management: 'a', agent_recovery: 'b' } } };
const oldest = {
  acl_datacenter: 'dc1',
  acl_default_policy: 'deny',
  acl_down_policy: 'deny',
  acl_ttl: '7s',
  acl_enable_key_list_policy: true,
  enable_acl_replication: true,
  acl_enforce_version_8: true,
  acl_master_token: 'a',
  acl_agent_master_token: 'b',
  acl_agent_token: 'c',
  acl_token: 'd',
  acl_replication_token: 'e',
};

test.each([
  ['the newest Consul', newest],
  ['Consul 1.4 to 1.10', { acl: { ...settings, tokens: { ...tokens, master: 'a', agent_master: 'b' } } }],
  ['Consul before 1.4', oldest],
  [
    'the newest Consul, beside older ones that differ,',
    { ...newest, acl_default_policy: 'allow', acl_token: 'x', acl_master_token: 'x' },
  ],
])('the keys of %s set up access control', async (_, given) => {
  expect(await loadJson(given)).toMatchObject({
    acl: { downPolicy: 'deny', tokenTtlMs: 7000, keyListPolicy: true, recoveryToken: 'b', defaultToken: 'd' },
    fleetAcl: {
      enabled: true,
      defaultPolicy: 'deny',
      initialManagementToken: 'a',
      agentToken: 'c',
      replicationToken: 'e',
      staleMsMax: 0,
    },
  });
});

test('acl.max_stale is refused where no confirmation could come in time', async () => {
  expect(await errorOf({ acl: { max_stale: '10ms' } })).toMatch(/acl.max_stale.*"1s" or more/s);
});
