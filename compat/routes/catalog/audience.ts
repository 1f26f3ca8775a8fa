import { createHash } from 'node:crypto';
import type { Caller } from '../../acl/access-control.ts';
import { covers, describePermissions, type Authorizer } from '../../acl/authorizer.ts';
import { isAscii } from '../../acl/name-bytes.ts';

type ReadRule = readonly [name: string, isPrefix: boolean, mayRead: boolean];

/** All of an authorizer that decides which nodes and services are shown. */
interface ReadRules {
  /** A digest of the default policy and the rules for nodes, and one that also covers `services`. */
  readonly ofNodes: string;
  readonly ofAll: string;
  readonly services: readonly ReadRule[];
}

/** Null: nothing is hidden. */
const known = new WeakMap<Authorizer, ReadRules | null>();

/**
 * As `Caller.shares`, for responses that depend only on which nodes and services may be read. Policies that differ in anything
 * else share them. `service`: the response has only instances of this name, in any letter case.
 */
export function audienceOf({ permissions, accessorId }: Caller, service?: string): string {
  let rules = known.get(permissions);
  if (rules === undefined) known.set(permissions, (rules = readRules(permissions)));
  if (rules === null) return 'all';
  // Only a caller with a token is told that something was hidden.
  const who = accessorId === '' ? 'anonymous' : 'token';
  if (service === undefined) return `${who} ${rules.ofAll}`;
  const lower = service.toLowerCase();
  const mayMatch = ([name, isPrefix]: ReadRule): boolean =>
    !isAscii(name) || (isPrefix ? lower.startsWith(name.toLowerCase()) : lower === name.toLowerCase());
  return `${who} ${rules.ofNodes} ${JSON.stringify(rules.services.filter(mayMatch))}`;
}

function readRules(permissions: Authorizer): ReadRules | null {
  const described = describePermissions(permissions);
  if (
    described === null ||
    (permissions.allowsEvery('node', 'read') && permissions.allowsEvery('service', 'read'))
  )
    return null;
  const rulesOf = (resource: 'node' | 'service'): readonly ReadRule[] => {
    if (permissions.allowsEvery(resource, 'read')) return [['', true, true]];
    const [exact, prefixes] = described.named.find(([each]) => each === resource)?.[1] ?? [[], []];
    return [
      ...exact.map(([name, level]): ReadRule => [name, false, covers(level, 'read')]),
      ...prefixes.map(([name, level]): ReadRule => [name, true, covers(level, 'read')]),
    ];
  };
  const [ofNodes, services] = [digest([described.defaultPolicy, rulesOf('node')]), rulesOf('service')];
  return { ofNodes, ofAll: digest([ofNodes, services]), services };
}

function digest(value: unknown): string {
  return createHash('sha256').update(JSON.stringify(value)).digest('base64url');
}
