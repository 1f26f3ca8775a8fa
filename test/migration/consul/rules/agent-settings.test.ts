import { expect, test } from '@jest/globals';
import { loadAgentConfig } from '../../../../compat/config/load-config.ts';
import { noOptions } from '../../../../compat/config/load-options.ts';
import { isGiven } from '../../../../daemon/gateway/open-migration.ts';
import {
  agentSelfOf,
  hostDifferences,
  setKeysOf,
  settingsBlock,
} from '../../../../migration/consul/rules/agent-settings.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { consulIsAtLeast, describeRealConsul, startRealConsul } from '../../../support/real-consul.ts';
import { debugConfig } from '../../../../compat/agent/debug-config.ts';
import type { AgentConfig } from '../../../../compat/config/agent-config.ts';
import { fragmentSchema } from '../../../../compat/config/config-schema.ts';
import { keysOf } from '../../../../compat/config/schema-keys.ts';
import { settings } from '../../../../migration/consul/rules/settings-table.ts';
import { notCompared } from './not-compared.ts';

const everything = {
  domain: 'corp',
  alt_domain: 'alt',
  recursors: ['127.0.0.9'],
  session_ttl_min: '2s',
  dns_config: {
    only_passing: true,
    allow_stale: false,
    max_stale: '5s',
    node_ttl: '1m',
    service_ttl: { '*': '5s', 'db-*': '1s' },
    a_record_limit: 2,
    udp_answer_limit: 5,
    enable_truncate: true,
    disable_compression: true,
    enable_additional_node_meta_txt: false,
    recursor_timeout: '3s',
    soa: { expire: 1, min_ttl: 2, refresh: 3, retry: 4 },
    ...(consulIsAtLeast('1.11') && { recursor_strategy: 'random' }),
  },
  limits: {
    kv_max_value_size: 1_048_576,
    txn_max_req_len: 2_097_152,
    http_max_conns_per_client: 5000,
    https_handshake_timeout: '6s',
    ...(consulIsAtLeast('1.15') && {
      request_limits: { mode: 'permissive', read_rate: 900, write_rate: 800 },
    }),
  },
  http_config: {
    block_endpoints: ['/v1/event'],
    allow_write_http_from: ['127.0.0.0/8'],
    response_headers: { B: '1', A: '*' },
    ...(consulIsAtLeast('1.11') && { max_header_bytes: 9000 }),
  },
  acl: {
    down_policy: 'deny',
    token_ttl: '1s',
    policy_ttl: '2s',
    role_ttl: '3s',
    enable_key_list_policy: true,
  },
  translate_wan_addrs: true,
  discovery_max_stale: '3s',
  disable_coordinates: true,
  default_query_time: '1m',
  max_query_time: '2m',
  reconnect_timeout: '9h',
  performance: { rpc_hold_timeout: '9s' },
  ui: true,
  ui_content_path: '/look/',
  telemetry: {
    prometheus_retention_time: '1m',
    disable_hostname: true,
    metrics_prefix: 'site',
    dogstatsd_tags: ['a:b'],
  },
};

async function selfOf(config: object): Promise<string> {
  const consul = await startRealConsul({ config });
  try {
    return await (await fetch(`${consul.url}/v1/agent/self`)).text();
  } finally {
    await consul.kill().then(() => consul.stop());
  }
}

async function configOf(hcl: readonly string[], flags: object = {}): Promise<AgentConfig> {
  const own = { data_dir: '/unused', bind_addr: '127.0.0.1', server: true };
  const loaded = await loadAgentConfig({ ...noOptions, flags: { ...own, ...flags }, hcl: [hcl.join('\n')] });
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.error));
  return loaded.value;
}

const keysSetBy = (given: object): readonly string[] => setKeysOf((key) => isGiven(given, key));
const covers = (name: string, key: string): boolean => key === name || key.startsWith(`${name}.`);

test('every key that Grapevine implements is compared, or has a reason why not', () => {
  const keys = keysOf(fragmentSchema).flatMap(({ name, ignored }) => (ignored ? [] : [name]));
  const compared = new Set(settings.flatMap(({ key, aliases }) => [key, ...aliases]));
  const names = [...compared, ...Object.values(notCompared).flat()];
  expect(keys.filter((key) => names.filter((name) => covers(name, key)).length !== 1)).toEqual([]);
  expect(names.filter((name) => !keys.some((key) => covers(name, key)))).toEqual([]);
});

describeRealConsul("the settings of Consul's agents", () => {
  test('a Consul with its defaults departs in nothing, and a gateway with its defaults sets nothing', async () => {
    const self = await selfOf({
      session_ttl_min: '10s',
      domain: 'consul',
      limits: { http_max_conns_per_client: 200 },
    });
    expect(agentSelfOf(self)?.departures).toEqual([]);
    expect(keysSetBy((await configOf([])).given)).toEqual([]);
  });

  test("a server's keys are found, and the printed block gives a gateway the same configuration", async () => {
    const { departures } = must(agentSelfOf(await selfOf(everything)));
    expect(departures.map(({ key }) => key)).toEqual(keysSetBy(everything));

    const both = [await configOf(settingsBlock(departures)), await configOf([], everything)];
    const [got, wanted] = both.map((config) => ({
      ...config,
      loadOptions: undefined,
      given: keysSetBy(config.given),
    }));
    expect(got).toEqual(wanted);
  });

  test("a host's settings differ from a successor's until that has the printed block", async () => {
    const own = {
      node_meta: { rack: 'r1', api_key: 'k' },
      enable_script_checks: true,
      unix_sockets: { mode: '0660' },
    };
    const { DebugConfig } = JSON.parse(await selfOf({ ...everything, ...own })) as { DebugConfig: object };
    const lostWith = async (hcl: readonly string[]): Promise<ReturnType<typeof hostDifferences>> =>
      hostDifferences(DebugConfig, debugConfig(await configOf(hcl), { nodeId: '', version: '' }));
    const lost = await lostWith([]);
    expect(lost.map(({ key }) => key)).toEqual(
      expect.arrayContaining(['domain', 'node_meta', 'ports.http', 'enable_script_checks']),
    );
    expect(await lostWith(settingsBlock(lost))).toEqual([]);
  });
});
