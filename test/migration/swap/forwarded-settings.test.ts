import { expect, test } from '@jest/globals';
import { loadAgentConfig } from '../../../compat/config/load-config.ts';
import { noOptions } from '../../../compat/config/load-options.ts';
import { apiSettingsOf } from '../../../migration/consul/rules/agent-settings.ts';
import { forwardedSettingsFindings } from '../../../migration/swap/forwarded-settings.ts';

/** `server`: fields of its `DebugConfig`. */
async function findingsOf(
  hcl: string,
  server: Readonly<Record<string, unknown>>,
  isFederated = true,
): Promise<readonly string[]> {
  const flags = { data_dir: 'data', node_name: 'h1', bind_addr: '127.0.0.1' };
  const loaded = await loadAgentConfig({ ...noOptions, flags, hcl: [hcl] });
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.error.problems));
  const settings = apiSettingsOf((path) => server[path], isFederated);
  return forwardedSettingsFindings(loaded.value, settings).map(({ level, text }) => `${level}: ${text}`);
}

test.each([
  ['limits { kv_max_value_size = 2000000 }', {}, /^loses: .*kv_max_value_size = 2000000.*allows 524288/],
  ['limits { txn_max_req_len = 2000000 }', {}, /^loses: .*txn_max_req_len = 2000000/],
  ['', { KVMaxValueSize: 1000 }, /^loses: .*allows 1000/],
  [
    'limits { kv_max_value_size = 9000000 }',
    { KVMaxValueSize: 9_000_000 },
    /^note: .*only if the gateways have it/,
  ],
  ['http_config { max_header_bytes = 2000000 }', {}, /^loses: .*max_header_bytes/],
  [
    '',
    { HTTPBlockEndpoints: ['/v1/agent/self', '/v1/kv/secret'] },
    /^loses: .*refuses "\/v1\/kv\/secret" until/,
  ],
  ['translate_wan_addrs = true', {}, /^loses: .*translate_wan_addrs = true/],
  ['', { TranslateWANAddrs: true }, /^loses: .*translate_wan_addrs = false/],
  [
    'disable_kv_key_validation = true',
    { DisableKVKeyValidation: false },
    /^loses: .*disable_kv_key_validation/,
  ],
  ['discovery_max_stale = "5s"', {}, /^note: .*discovery_max_stale/],
])('a host with `%s` behind a server with %j is told of it', async (hcl, server, finding) => {
  expect(await findingsOf(hcl, server)).toEqual([expect.stringMatching(finding)]);
});

test.each([
  ['', {}],
  ['limits { kv_max_value_size = 2000000, txn_max_req_len = 2000000 }', { KVMaxValueSize: 8_388_608 }],
  ['http_config { block_endpoints = ["/v1/kv"] }', { HTTPBlockEndpoints: ['/v1/kv/secret'] }],
  ['discovery_max_stale = "5s"', { DiscoveryMaxStale: '5s' }],
])('a host with `%s` loses nothing behind a server with %j', async (hcl, server) => {
  expect(await findingsOf(hcl, server)).toEqual([]);
});

test('translate_wan_addrs does not matter in a single datacenter', async () => {
  expect(await findingsOf('translate_wan_addrs = true', {}, false)).toEqual([]);
});
