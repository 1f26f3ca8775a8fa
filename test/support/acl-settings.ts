import type { AclSettings } from '../../compat/acl/acl-settings.ts';

/** Those of Consul. */
export const defaultAclSettings: AclSettings = {
  tokenTtlMs: 30_000,
  policyTtlMs: 30_000,
  roleTtlMs: 30_000,
  downPolicy: 'extend-cache',
  defaultToken: '',
  dnsToken: '',
  recoveryToken: '',
  keyListPolicy: false,
};
