import type { Result } from '../../src/kernel/result.ts';
import { err, ok } from '../../src/kernel/result.ts';
import { authorizerOf, type Authorizer, type DefaultPolicy } from './authorizer.ts';
import { globalRules } from './identities.ts';
import { readPolicy, type Rules } from './rules.ts';
import { syntheticPolicies } from './synthetic-policies.ts';

/** What a token or a role grants by name. `datacenters`: empty for all of them. */
export interface Grants {
  /** Ids of policies. */
  readonly policies: readonly string[];
  readonly serviceIdentities: readonly { readonly name: string; readonly datacenters: readonly string[] }[];
  readonly nodeIdentities: readonly { readonly name: string; readonly datacenter: string }[];
  readonly templatedPolicies: readonly {
    readonly template: string;
    readonly name: string;
    readonly datacenters: readonly string[];
  }[];
}

export interface TokenRecord extends Grants {
  readonly accessorId: string;
  readonly description?: string | undefined;
  /** The auth method whose login has made the token. */
  readonly authMethod?: string | undefined;
  /** Ids of roles. */
  readonly roles: readonly string[];
  /** Milliseconds since the epoch; undefined: never. */
  readonly expiresMs: number | undefined;
  /** For a token from before policies existed: its own rules, in which `key "a"` stands for all keys that begin so. */
  readonly legacyRules: string | undefined;
}

export interface PolicyRecord {
  readonly id: string;
  readonly name?: string;
  readonly rules: string;
  /** Where it is in force; empty: everywhere. */
  readonly datacenters: readonly string[];
}

export const globalManagementId = '00000000-0000-0000-0000-000000000001';
const globalReadOnlyId = '00000000-0000-0000-0000-000000000002';
/** The accessor ID of the anonymous token, which requests without a token get. It equals the ID above, but names a token. */
export const anonymousAccessorId = '00000000-0000-0000-0000-000000000002';

export interface Scene {
  readonly datacenter: string;
  readonly defaultPolicy: DefaultPolicy;
  /** Lists of keys require the permission `list` on their prefix. */
  readonly keyListPolicy: boolean;
}

/**
 * What a token may do in this datacenter. `policies` has every policy that the token and its roles name and that exists.
 * The error names a policy that cannot be read: such a token must not be given the rest of its permissions, since what is missing
 * may be what denies.
 */
export function permissionsOf(
  token: TokenRecord,
  roles: readonly Grants[],
  policies: ReadonlyMap<string, PolicyRecord>,
  { datacenter, defaultPolicy, keyListPolicy }: Scene,
): Result<Authorizer, string> {
  const all: Rules[] = [];
  const here = (datacenters: readonly string[]): boolean =>
    datacenters.length === 0 || datacenters.includes(datacenter);
  if (token.legacyRules !== undefined) {
    const parsed = readPolicy(token.legacyRules);
    if (!parsed.ok) return err(`the rules of token ${token.accessorId}: ${parsed.error}`);
    const { named, plain } = parsed.value.rules;
    all.push({ plain, named: named.map((rule) => ({ ...rule, isPrefix: true })) });
  }
  for (const grants of [token, ...roles]) {
    for (const id of grants.policies) {
      const builtIn = id === globalManagementId ? 'write' : id === globalReadOnlyId ? 'read' : undefined;
      if (builtIn !== undefined) {
        all.push(globalRules(builtIn));
        continue;
      }
      const policy = policies.get(id);
      // Deleted at Consul since the token was read.
      if (policy === undefined || !here(policy.datacenters)) continue;
      const parsed = readPolicy(policy.rules);
      if (!parsed.ok) return err(`policy ${id}: ${parsed.error}`);
      all.push(parsed.value.rules);
    }
  }
  for (const { rules, datacenters } of syntheticPolicies([token, ...roles])) {
    if (here(datacenters)) all.push(rules);
  }
  return ok(authorizerOf(all, defaultPolicy, keyListPolicy));
}
