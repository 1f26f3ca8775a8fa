import type { AclSettings, DownPolicy, FleetAclSettings } from '../acl/acl-settings.ts';
import { showValue } from './problems.ts';
import type { Settings } from './settings.ts';
import { combinedKeys } from './own-keys.ts';

const downPolicies: readonly DownPolicy[] = ['allow', 'deny', 'extend-cache', 'async-cache'];

/**
 * How this gateway keeps what tokens may do while it learns that from the Consul that it is moved away from. The older spellings
 * of Consul count where the newer ones are not set.
 */
export function resolveAcl(settings: Settings): AclSettings {
  const { set } = settings;
  const acl = set.acl ?? {};
  const ttlMs = (name: 'token_ttl' | 'policy_ttl' | 'role_ttl', older?: string): number =>
    settings.durationMs(`acl.${name}`, acl[name] ?? older, 30_000);
  const given = acl.down_policy ?? set.acl_down_policy ?? 'extend-cache';
  const downPolicy = downPolicies.find((each) => each === given);
  if (downPolicy === undefined) {
    settings.reject('acl.down_policy', `acl.down_policy: ${showValue(given)}`, downPolicies.join(', '));
  }
  const defaultToken = acl.tokens?.default ?? set.acl_token ?? '';
  return {
    tokenTtlMs: ttlMs('token_ttl', set.acl_ttl),
    policyTtlMs: ttlMs('policy_ttl'),
    roleTtlMs: ttlMs('role_ttl'),
    downPolicy: downPolicy ?? 'extend-cache',
    defaultToken,
    dnsToken: acl.tokens?.dns ?? defaultToken,
    recoveryToken: acl.tokens?.agent_recovery ?? acl.tokens?.agent_master ?? set.acl_agent_master_token ?? '',
    keyListPolicy: acl.enable_key_list_policy ?? set.acl_enable_key_list_policy ?? false,
  };
}

/** The settings of the fleet's own access control lists. */
export function resolveFleetAcl(settings: Settings, hasSource: boolean): FleetAclSettings {
  const { set } = settings;
  const { tokens = {}, ...acl } = set.acl ?? {};
  const given = (acl.default_policy ?? set.acl_default_policy ?? 'allow').toLowerCase();
  if (given !== 'allow' && given !== 'deny') {
    settings.reject('acl.default_policy', `acl.default_policy: ${showValue(given)}`, 'allow, deny');
  }
  const initialManagementToken = tokens.initial_management ?? tokens.master ?? set.acl_master_token ?? '';
  const staleMsMax = combinedKeys.aclStaleMsMax.read(settings);
  if (staleMsMax > 0 && staleMsMax < 1000) {
    settings.reject(
      'acl.max_stale',
      `acl.max_stale: ${showValue(acl.max_stale)}`,
      '"1s" or more; "0s" for no limit',
    );
  }
  return {
    staleMsMax,
    enabled: acl.enabled ?? (set.acl_datacenter ?? '') !== '',
    followsSource: hasSource && acl.enabled === undefined,
    isPolicyUnset: (acl.default_policy ?? set.acl_default_policy) === undefined,
    defaultPolicy: given === 'deny' ? 'deny' : 'allow',
    initialManagementToken,
    agentToken: tokens.agent ?? set.acl_agent_token ?? '',
    replicationToken: tokens.replication ?? set.acl_replication_token ?? '',
    configFileToken: tokens.config_file_service_registration ?? '',
    persistsTokens: acl.enable_token_persistence ?? false,
  };
}
