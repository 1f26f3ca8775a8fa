import { allowsAll, type Authorizer, type DefaultPolicy } from './authorizer.ts';
import type { PolicyWarning } from './rules.ts';

/** Whoever sent a request, as far as rights are concerned. */
export interface Caller {
  readonly rights: Authorizer;
  /** Names the token in messages without giving its secret away. '': the request had none, and has the anonymous one. */
  readonly accessorId: string;
  /** Callers for whom this is equal get the same answers, so they may share them. '': nothing is hidden from anybody. */
  readonly shares: string;
  /** When the token expires, in milliseconds since the epoch. Left out: never. */
  readonly expiresMs?: number;
  /** What it is answered whatever it asks for: its token does not exist, or nobody knows now what it may do. */
  readonly refusal?: { readonly status: 403 | 500; readonly message: string };
  /** It has the agent's recovery token, which some routes take whatever the source says (`Route.takesRecoveryToken`). */
  readonly mayRecover?: boolean;
}

export type Resolution =
  | { readonly kind: 'caller'; readonly caller: Caller }
  /** There is no such token, or it has expired: 403 with this message, also from endpoints that only filter. */
  | { readonly kind: 'refused'; readonly message: string }
  /**
   * What the token may do cannot be known now: 500 with this message. Not 403: Terraform takes "ACL not found" for the end
   * of what it manages. `standsAlone`: the trouble is not about this token, and the message says all. `isLasting`: a policy of
   * the token cannot be used, so asking again does not help.
   */
  | {
      readonly kind: 'unavailable';
      readonly message: string;
      readonly standsAlone?: true;
      readonly isLasting?: true;
    };

/** Tells what the token of a request allows. */
export interface AccessControl {
  /** `secret` is '' for a request without a token. The answer is at hand for a token that was seen lately. */
  resolve(secret: string): Resolution | Promise<Resolution>;
  /** What decides where no rule does; every answer names it. */
  readonly defaultPolicy: DefaultPolicy;
  /** Counts for a request without a token; '': none does. */
  readonly defaultToken: string;
  /** About the policies that this gateway holds: all of a fleet's own, and those of Consul that clients have used. */
  policyWarnings?(): readonly PolicyWarning[];
}

export function callerWith(rights: Authorizer, accessorId: string, expiresMs?: number): Caller {
  const shares = `${accessorId === '' ? 'anonymous' : 'token'} ${rights.fingerprint}`;
  return { rights, accessorId, shares, ...(expiresMs !== undefined && { expiresMs }) };
}

/** The caller of every request where ACLs are off. */
export const unrestricted: Caller = { rights: allowsAll, accessorId: '', shares: '' };

const anybody: Resolution = { kind: 'caller', caller: unrestricted };

/** Where ACLs are off any token is passed over. */
export const noAccessControl: AccessControl = {
  defaultPolicy: 'allow',
  defaultToken: '',
  resolve: () => anybody,
};
