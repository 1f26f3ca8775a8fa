import { createHash } from 'node:crypto';
import type { Caller } from '../acl/access-control.ts';
import {
  covers,
  describedAuthorizer,
  describePermissions,
  type Authorizer,
  type PermissionsDescription,
} from '../acl/authorizer.ts';
import { nameBytes } from '../acl/name-bytes.ts';
import type { Level } from '../acl/rules.ts';

// How a gateway tells a light agent what a client's token may do at the agent's own endpoints.
//
// The agent asks with the client's token, so every client can read the response. But a token may not read its own rules: they
// name keys and services that it is denied. Names are therefore sent as digests. With those the agent can check a name that it
// knows, as any client can at /v1/internal/acl/authorize, but nobody can list the names.

/** The endpoints of an agent check no other named resource. */
const resources = ['agent', 'event', 'node', 'service'] as const;

/** `bytes`: the length of a prefix; -1 for an exact name. */
type DigestRule = readonly [resource: string, bytes: number, digest: string, level: Level];

export interface HostPermissions {
  readonly accessorId: string;
  /** If omitted: the token does not expire. A duration, because the host's clock may be wrong. */
  readonly expiresInMs?: number;
  /** Null: the token may do everything. It has no named rules. */
  readonly rights: PermissionsDescription | null;
  /** In place of `rights.named`. Left out with null. */
  readonly digests?: readonly DigestRule[];
}

export function hostPermissions(caller: Caller, nowMs: number): HostPermissions {
  const { accessorId, expiresMs } = caller;
  const token = { accessorId, ...(expiresMs !== undefined && { expiresInMs: expiresMs - nowMs }) };
  const all = describePermissions(caller.permissions);
  if (all === null) return { ...token, rights: null };
  const rulesOf = (resource: string) => all.named.find(([each]) => each === resource)?.[1] ?? [[], []];
  const digests = resources.flatMap((resource): DigestRule[] => {
    const [exact, prefixes] = rulesOf(resource).map((rules) =>
      rules.map(([name, level]) => ({ bytes: nameBytes(name), level })),
    );
    return [
      ...(exact ?? []).map(({ bytes, level }) => [resource, -1, digestOf(accessorId, bytes), level] as const),
      ...(prefixes ?? []).map(
        ({ bytes, level }) => [resource, bytes.length, digestOf(accessorId, bytes), level] as const,
      ),
    ];
  });
  return { ...token, rights: { ...all, named: [] }, digests };
}

/** Undefined: the token may do everything. */
export function hostAuthorizer({
  accessorId,
  rights,
  digests = [],
}: HostPermissions): Authorizer | undefined {
  if (rights === null) return undefined;
  const described = describedAuthorizer(rights);
  const rules = new Map(
    digests.map(([resource, bytes, digest, level]) => [`${resource} ${bytes} ${digest}`, level]),
  );
  const lengths = [...new Set([-1, ...digests.map(([, bytes]) => bytes).toSorted((a, b) => b - a)])];
  const levelOf = (resource: string, name: string): Level => {
    if (!resources.some((each) => each === resource)) return 'deny';
    const bytes = nameBytes(name);
    for (const length of lengths.filter((each) => each <= bytes.length)) {
      const digest = digestOf(accessorId, length < 0 ? bytes : bytes.slice(0, length));
      const level = rules.get(`${resource} ${length} ${digest}`);
      if (level !== undefined) return level;
    }
    return rights.defaultPolicy === 'allow' ? 'write' : 'deny';
  };
  return {
    fingerprint: digestOf(described.fingerprint, JSON.stringify(digests)),
    allows: (resource, name, access) => covers(levelOf(resource, name), access),
    allowsEvery: () => false,
    allowsPlain: (resource, access) => described.allowsPlain(resource, access),
    allowsIntentions: () => false,
    allowsKeyTree: () => false,
    allowsKeyList: () => false,
  };
}

function digestOf(salt: string, bytes: string): string {
  return createHash('sha256').update(`${salt} ${bytes}`, 'latin1').digest('base64url').slice(0, 22);
}
