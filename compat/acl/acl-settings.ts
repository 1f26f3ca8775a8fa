import type { DefaultPolicy } from './authorizer.ts';

/** What counts while it cannot be asked what a token may do: see Consul's `acl.down_policy`. */
export type DownPolicy = 'allow' | 'deny' | 'extend-cache' | 'async-cache';

/** Permissions of tokens. Which there are is known by the Consul that is moved away from. */
export interface AclSettings {
  /** How long what is known of a token, a policy or a role counts before it is asked for again. */
  readonly tokenTtlMs: number;
  readonly policyTtlMs: number;
  readonly roleTtlMs: number;
  readonly downPolicy: DownPolicy;
  /** For requests without a token; '': none. */
  readonly defaultToken: string;
  /** For questions by DNS; '': none. */
  readonly dnsToken: string;
  /** May pause copying and start a panic whatever Consul says, and nothing else; '': none. */
  readonly recoveryToken: string;
  /** Lists of keys require the permission `list` on their prefix, also where Consul does not report that setting. */
  readonly keyListPolicy: boolean;
}

/** What the fleet's own access control lists need beside that. */
export interface FleetAclSettings {
  readonly enabled: boolean;
  /** `acl.enabled` is not set, and `migration.source` is: the gateway enforces the ACLs that a migration imports. */
  readonly followsSource?: boolean;
  /** Decides where no rule does. */
  readonly defaultPolicy: DefaultPolicy;
  /** `acl.default_policy` is not set. Imported ACLs then keep that of their Consul. */
  readonly isPolicyUnset?: boolean;
  /** Secret of a token with all permissions, made at the start where there is none; '': none. */
  readonly initialManagementToken: string;
  /** Held for Consul's clients that set and read them; a gateway needs none of them. */
  readonly agentToken: string;
  readonly replicationToken: string;
  readonly configFileToken: string;
  /** How long tokens count at a gateway that cannot confirm its lists; 0: without a limit. */
  readonly staleMsMax: number;
  /** Tokens that were set over HTTP survive a restart. */
  readonly persistsTokens: boolean;
}
