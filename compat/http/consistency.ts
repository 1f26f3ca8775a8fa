import type { Confirmation, Freshness, Unconfirmed } from '../fleet/fleet-port.ts';
import type { LeadersWord } from '../fleet/leader-catch-up.ts';
import type { Read } from '../wire/http.ts';
import { backendHeader, unansweredHeaders } from '../wire/query-meta.ts';
import type { ReadOptions } from '../wire/read-options.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import type { FlatHeaders } from './reply-writer.ts';

// Decides whether a read needs a confirmation by the owners of its keys before it is answered here, and writes the
// headers that tell how fresh the answer is.

export interface FreshnessPort {
  readonly freshness: (scope: ReadScope) => Freshness;
  /** Resolves when this replica has all that the owners had. Left out: this gateway owns everything. */
  readonly confirm?: (scope: ReadScope) => Promise<Confirmation>;
  /** See `LeaderCatchUp.of`. Left out: this gateway is no standby of a group. */
  readonly catchUp?: (scopes: readonly ReadScope[]) => Promise<LeadersWord> | undefined;
  /**
   * Whether a client that came `waitedMs` ago with the index of the present result provably has that result, whichever gateway
   * it had asked. Left out: never.
   */
  readonly isCommonIndex?: (scope: ReadScope, index: number, waitedMs: number) => boolean;
}

/** Where an answer came from. */
export interface AnswerProvenance {
  /** Whether the result was kept from an earlier evaluation. */
  readonly cached?: boolean;
  /** Whether the owners confirmed that this replica was up to date. */
  readonly confirmed: boolean;
}

/** Headers that Consul sends with the error of a failed read, except for reads of keys. */
export const unansweredRead: FlatHeaders = Object.entries(unansweredHeaders).flat();
const backend: FlatHeaders = Object.entries(backendHeader).flat();

export const noScopes: readonly ReadScope[] = [];
const catalogScope: ReadScope = { kind: 'catalog' };
const confirmedFreshness: Freshness = { knownLeader: true, lastContactMs: 0 };

/** The scopes whose owners must confirm before the read is answered here. */
export function scopesToConfirm(
  { freshness, confirm }: FreshnessPort,
  scopes: readonly ReadScope[],
  options: ReadOptions | undefined,
): readonly ReadScope[] {
  if (options === undefined || confirm === undefined) return noScopes;
  if (options.consistency === 'consistent') return scopes;
  const staleMsMax = options.maxStaleMs ?? 0;
  if (staleMsMax <= 0) return noScopes;
  return scopes.filter((scope) => freshness(scope).lastContactMs > staleMsMax);
}

/** What a read with default consistency has to wait for at a standby of a group; undefined: nothing. */
export function leadersWord(
  { catchUp }: FreshnessPort,
  scopes: readonly ReadScope[],
  options: ReadOptions | undefined,
): Promise<LeadersWord> | undefined {
  return options?.consistency === 'default' && !options.cached ? catchUp?.(scopes) : undefined;
}

export function readScopes(read: Read): readonly ReadScope[] {
  return read.agentLocal === true || read.copyFreshness ? noScopes : [read.scope ?? catalogScope];
}

/** Whether a read may need a confirmation. False for reads with default consistency, which thus skip the rest. */
export function mayAskOwners(options: ReadOptions | undefined): options is ReadOptions {
  return options !== undefined && (options.consistency !== 'default' || options.maxStaleMs !== undefined);
}

/** Resolves when all scopes are confirmed, or with the first problem. */
export async function confirmAll(
  confirm: NonNullable<FreshnessPort['confirm']>,
  scopes: readonly ReadScope[],
): Promise<Unconfirmed | undefined> {
  const confirmations = await Promise.all(scopes.map((scope) => confirm(scope)));
  return confirmations.find((confirmation) => confirmation.kind === 'unconfirmed');
}

/** Headers for the 500 of a read that could not be confirmed. */
export function failedHeaders(read: Read): FlatHeaders {
  return read.scope?.kind === 'key' || read.scope?.kind === 'prefix' ? [] : unansweredRead;
}

/**
 * Adds X-Consul-Knownleader, X-Consul-Lastcontact, X-Consul-Query-Backend, X-Consul-Effective-Consistency, and the
 * headers of Consul's agent cache.
 */
export function pushConsistency(
  headers: FlatHeaders,
  { freshness }: FreshnessPort,
  read: Read,
  options: ReadOptions | undefined,
  { cached, confirmed }: AnswerProvenance,
): void {
  const { knownLeader, lastContactMs, remote }: Freshness = confirmed
    ? confirmedFreshness
    : (read.copyFreshness?.() ?? freshness(read.scope ?? catalogScope));
  if (read.agentLocal !== true) {
    headers.push('X-Consul-Knownleader', knownLeader ? 'true' : 'false');
    headers.push('X-Consul-Lastcontact', String(lastContactMs), ...backend);
  }
  if (read.effectiveConsistency === true) {
    headers.push('X-Consul-Effective-Consistency', effectiveConsistency(options, confirmed, remote === true));
  }
  if (options?.cached !== true) return;
  headers.push('X-Cache', cached === true ? 'HIT' : 'MISS');
  // A kept result is always current on this replica, so it is as old as the replica's last proof of being up to
  // date.
  if (cached === true) headers.push('Age', String(Math.round(lastContactMs / 1000)));
}

/** The value of X-Consul-Effective-Consistency. `leader`: answered or confirmed by the owner. */
function effectiveConsistency(options: ReadOptions | undefined, confirmed: boolean, remote: boolean): string {
  const consistency = options?.consistency ?? 'default';
  if (consistency === 'consistent') return 'consistent';
  if (confirmed) return 'leader';
  return consistency === 'stale' || remote ? 'stale' : 'leader';
}
