import { ask, isUnknownToken, type Problem } from '../live.ts';
import { token } from '../token.ts';
import { conflict, type Write } from '../write.ts';
import { differingFields, idOf, singular, type AclEntry, type AclKind } from './entries.ts';

export function entryPath(kind: AclKind, id: string): string {
  return `/v1/acl/${singular[kind]}/${encodeURIComponent(id)}`;
}

/** Old versions of Consul respond with 403 both for a missing entry and for an unknown token of the caller. */
export async function isMissing(problem: Problem): Promise<boolean> {
  if (problem.status === 404) return true;
  if (!isUnknownToken(problem)) return false;
  return token.get() === '' || (await ask('/v1/acl/token/self', { secret: token.get() })).ok;
}

/** Consul's ACL endpoints have no `cas`, so the entry is read once more just before the write. */
async function changeSince(kind: AclKind, seen: AclEntry): Promise<Problem | undefined> {
  const now = await ask(entryPath(kind, idOf(seen)), { secret: token.get() });
  const what = `this ${singular[kind]} since you opened it`;
  if (!now.ok)
    return (await isMissing(now.problem)) ? conflict(`Somebody else has deleted ${what}.`) : now.problem;
  const stored = now.body as AclEntry;
  const fields = differingFields(seen, stored);
  if (stored.ModifyIndex === seen.ModifyIndex && fields.length === 0) return undefined;
  return conflict(
    `Somebody else has changed ${what}${fields.length === 0 ? '' : ` (${fields.join(', ')})`}, so nothing was changed. Load the present version first.`,
  );
}

async function isStored(path: string, wanted: AclEntry): Promise<boolean> {
  const now = await ask(path, { secret: token.get() });
  return now.ok && differingFields(wanted, now.body as AclEntry).length === 0;
}

/** A new token brings its accessor ID, and a policy or role has a unique name, so a second attempt creates no second entry. */
export function creation(kind: AclKind, wanted: AclEntry): Write {
  const path = `/v1/acl/${singular[kind]}`;
  const stored = `${path}/${wanted.AccessorID ?? `name/${encodeURIComponent(wanted.Name ?? '')}`}`;
  return { method: 'PUT', path, body: JSON.stringify(wanted), isApplied: () => isStored(stored, wanted) };
}

export function update(kind: AclKind, seen: AclEntry, wanted: AclEntry): Write {
  const path = entryPath(kind, idOf(seen));
  return {
    method: 'PUT',
    path,
    body: JSON.stringify(wanted),
    check: () => changeSince(kind, seen),
    isApplied: () => isStored(path, wanted),
  };
}

export function deletion(kind: AclKind, seen: AclEntry): Write {
  const path = entryPath(kind, idOf(seen));
  const isApplied = async (): Promise<boolean> => {
    const now = await ask(path, { secret: token.get() });
    return !now.ok && isMissing(now.problem);
  };
  return { method: 'DELETE', path, check: () => changeSince(kind, seen), isApplied };
}

/** `crypto.randomUUID` exists only on pages that are served over HTTPS. */
export function newAccessorId(): string {
  const digits = [...crypto.getRandomValues(new Uint8Array(16))].map((byte) =>
    byte.toString(16).padStart(2, '0'),
  );
  return digits.join('').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}
