import { expect, test } from '@jest/globals';
import { loadAgentConfig } from '../../../../compat/config/load-config.ts';
import { noOptions } from '../../../../compat/config/load-options.ts';
import { isGiven } from '../../../../daemon/gateway/open-migration.ts';
import {
  agentSelfOf,
  comparedKeys,
  settingsBlock,
} from '../../../../migration/consul/rules/agent-settings.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { consulIsAtLeast, describeRealConsul, startRealConsul } from '../../../support/real-consul.ts';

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
  limits: { kv_max_value_size: 1_048_576, txn_max_req_len: 2_097_152 },
  http_config: { block_endpoints: ['/v1/event'], allow_write_http_from: ['127.0.0.0/8'] },
  acl: { down_policy: 'deny' },
};

async function departuresOf(
  config: object,
): Promise<NonNullable<ReturnType<typeof agentSelfOf>>['departures']> {
  const consul = await startRealConsul({ config });
  try {
    return must(agentSelfOf(await (await fetch(`${consul.url}/v1/agent/self`)).text())).departures;
  } finally {
    await consul.kill().then(() => consul.stop());
  }
}

async function configOf(hcl: string): Promise<ReturnType<typeof loadAgentConfig>> {
  return loadAgentConfig({ ...noOptions, devMode: true, hcl: [hcl] });
}

describeRealConsul("the settings of Consul's servers", () => {
  test('a Consul with its defaults departs in nothing, and a gateway with its defaults sets nothing', async () => {
    expect(await departuresOf({ session_ttl_min: '10s', domain: 'consul' })).toEqual([]);
    const loaded = await configOf('');
    expect(comparedKeys.filter((key) => !loaded.ok || isGiven(loaded.value.given, key))).toEqual([]);
  });

  test('every compared key is found, and the printed block gives a gateway the same configuration', async () => {
    const departures = await departuresOf(everything);
    const expected = comparedKeys.filter((key) => isGiven(everything, key));
    expect(expected.length).toBeGreaterThanOrEqual(comparedKeys.length - 1);
    expect(departures.map(({ key }) => key)).toEqual(expected);

    const pasted = await configOf(settingsBlock(departures).join('\n'));
    const original = await loadAgentConfig({ ...noOptions, devMode: true, flags: everything });
    const [got, wanted] = [pasted, original].map((loaded) => {
      if (!loaded.ok) throw new Error(JSON.stringify(loaded.error));
      const { dns, limits, http, acl, given } = loaded.value;
      return {
        dns,
        limits,
        http,
        acl,
        ttl: given.session_ttl_min,
        set: expected.filter((key) => isGiven(given, key)),
      };
    });
    expect(got).toEqual(wanted);
  });
});
