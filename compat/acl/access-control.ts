import { allowsAll, type Authorizer, type DefaultPolicy } from './authorizer.ts';
import type { PolicyWarning } from './rules.ts';

/** The identity and permissions of the sender of a request. */
export interface Caller {
  readonly permissions: Authorizer;
  /** The token's public id, which is safe to show in messages. It is '' for the anonymous token. */
  readonly accessorId: string;
  /** The token's description, for the history of keys. Only callers with `acl:read` may see it. */
  readonly description?: string;
  /** A cache key: callers with the same value may share responses. It is '' only for `unrestricted`. */
  readonly shares: string;
  /** When the token expires, in milliseconds since the epoch. Absent if it never does. */
  readonly expiresMs?: number;
  /** The error for every request: 403 if the token does not exist, 500 if its permissions cannot be determined. */
  readonly refusal?: { readonly status: 403 | 500; readonly message: string };
  /** The request has the agent's recovery token, which routes with `takesRecoveryToken` accept even if Consul does not. */
  readonly mayRecover?: boolean;
}

export type Resolution =
  | { readonly kind: 'caller'; readonly caller: Caller }
  /** There is no such token, or it has expired: 403 with this message, also from endpoints that only filter. */
  | { readonly kind: 'refused'; readonly message: string }
  /**
   * The permissions cannot be determined: 500 with this message. After a 403 "ACL not found", Terraform would consider its
   * resources deleted. `standsAlone`: the failure is not specific to this token, so the message is not wrapped. `isLasting`:
   * a policy of the token is unusable, so a retry does not help.
   */
  | {
      readonly kind: 'unavailable';
      readonly message: string;
      readonly standsAlone?: true;
      readonly isLasting?: true;
    };

/** Resolves tokens to permissions. */
export interface AccessControl {
  /**
   * `secret` is '' for a request without a token. A recently used token resolves synchronously. `queueAs`: the request's host,
   * if it is no priority request. A new token then waits in a queue that is fair among hosts.
   */
  resolve(secret: string, queueAs?: string): Resolution | Promise<Resolution>;
  /** Applies where no rule matches. Every response names it in a header. */
  readonly defaultPolicy: DefaultPolicy;
  /** The token that is used for requests without one, or '' if none is configured. */
  readonly defaultToken: string;
  /** Warnings about the fleet's own policies, and about those of Consul that clients have used at this gateway. */
  policyWarnings?(): readonly PolicyWarning[];
}

export function callerWith(
  permissions: Authorizer,
  accessorId: string,
  expiresMs?: number,
  description?: string,
): Caller {
  const shares = `${accessorId === '' ? 'anonymous' : 'token'} ${permissions.fingerprint}`;
  return {
    permissions,
    accessorId,
    shares,
    ...(expiresMs !== undefined && { expiresMs }),
    ...(description && { description }),
  };
}

/** The caller of every request where ACLs are off. */
export const unrestricted: Caller = { permissions: allowsAll, accessorId: '', shares: '' };

/** Whether ACLs are not enforced for this caller. False for every resolved token, even a management token. */
export function isUnrestricted(caller: Caller): boolean {
  return caller.shares === unrestricted.shares;
}

const anybody: Resolution = { kind: 'caller', caller: unrestricted };

/** With ACLs off, tokens are ignored and every request is allowed. */
export const noAccessControl: AccessControl = {
  defaultPolicy: 'allow',
  defaultToken: '',
  resolve: () => anybody,
};
