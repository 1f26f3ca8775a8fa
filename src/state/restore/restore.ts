import type { ArchiveDiff } from './archive-diff.ts';
import { compareVersions } from '../../crdt/version.ts';
import { bytesEqual } from '../../kernel/codec.ts';
import type { Steps } from '../../kernel/steps.ts';
import { applyCatalogSideEffects } from '../catalog/side-effects.ts';
import { getNode } from '../catalog/catalog.ts';
import { sealingKeys } from '../acl/secrets.ts';
import { getAcl } from '../acl/values.ts';
import { Kind } from '../kinds.ts';
import { defaultSourceTerm } from '../migration/mirror.ts';
import type { Refusal } from '../refusal.ts';
import { rowsInPages } from '../scan-rows.ts';
import { isGatewayVersion } from '../catalog/own-node-version.ts';
import { sessionValue } from '../sessions/health.ts';
import { getSession } from '../sessions/sessions.ts';
import type { ReadView, Row } from '../store.ts';
import { keySeparator } from '../catalog/key.ts';
import { decodeKv, encodeKv } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import { isInCopy } from '../sharing/in-copy.ts';
import { followOfKey } from '../sharing/settings.ts';

/**
 * Replaces the state of the datacenter with that of an archive, in one commit. It is an ordinary, large write of the
 * owner: an equal register stays as it is and wakes nobody, a different one gets a new stamp and index, and one that
 * the archive does not have gets a tombstone. So no index falls, watchers see every change, and the archive wins
 * over what other gateways hold.
 *
 * Zones, copies from other datacenters, the gateway's own node with its services and checks, and its agent's definitions are not touched. This
 * command cannot be sent to another gateway: `archive` is an open database.
 */
export interface Restore {
  readonly kind: 'restore';
  readonly archive: ReadView;
  /** What was compared already. Left out: everything is compared now. */
  readonly diff?: Pick<ArchiveDiff, 'result'>;
  /** Name of this gateway's node. */
  readonly ownNode: string;
  /** Node name of the gateway that made the archive. That gateway may be gone. */
  readonly archiveNode: string;
}

export interface Restored {
  readonly kind: 'restored';
  readonly written: number;
  readonly deleted: number;
  readonly unchanged: number;
}

export type RestoreOutcome = Restored | Refusal;

/** In this order, because a session needs its node, and a lock or a prepared query its session. */
const replacedKinds = [
  Kind.node,
  Kind.service,
  Kind.check,
  Kind.coordinate,
  Kind.session,
  Kind.kv,
  Kind.preparedQuery,
  Kind.acl,
] as const;

type Counts = { -readonly [name in 'written' | 'deleted' | 'unchanged']: number };

export function* applyRestore(scope: WriteScope, command: Restore): Steps<RestoreOutcome> {
  const outcome = yield* restoreReplicated(() => scope, command);
  restoreLocal(scope, command);
  return outcome;
}

/** The registers that only this gateway has. */
export function restoreLocal(scope: WriteScope, { archive }: Restore): void {
  restoreSealingKeys(scope, archive);
  restoreMirrorProgress(scope, archive);
}

/** A group writes these in several batches, so each step asks for its scope. */
export function* restoreReplicated(scopeNow: () => WriteScope, command: Restore): Steps<RestoreOutcome> {
  const counts: Counts = { written: 0, deleted: 0, unchanged: 0 };
  const isKept = keptRows(scopeNow(), command);
  for (const kind of replacedKinds) {
    if (kind === Kind.acl && !replacesAcls(scopeNow().view, command.archive)) continue;
    if (kind === Kind.kv && command.diff !== undefined) {
      yield* restoreKeys(scopeNow, command.archive, command.diff, counts);
      continue;
    }
    for (const row of rowsInPages(command.archive, kind)) {
      yield;
      const restored = restorable(scopeNow(), row);
      if (restored !== undefined && !isKept(row)) writeRow(scopeNow(), restored, counts);
    }
    for (const row of rowsInPages(scopeNow().view, kind)) {
      yield;
      if (row.value === null || isKept(row)) continue;
      const archived = command.archive.get(kind, row.key);
      if (archived !== undefined && restorable(scopeNow(), archived) !== undefined) continue;
      scopeNow().delete(kind, row.key);
      counts.deleted += 1;
      applyCatalogSideEffects(scopeNow(), row, { ...row, value: null });
    }
  }
  return { kind: 'restored', ...counts };
}

/** Restores the keys that may differ. */
function* restoreKeys(
  scopeNow: () => WriteScope,
  archive: ReadView,
  diff: NonNullable<Restore['diff']>,
  counts: Counts,
): Steps<void> {
  const { keys, same } = diff.result();
  counts.unchanged += same;
  for (const key of keys) {
    yield;
    if (followOfKey(scopeNow().view, key) !== undefined) continue;
    const archived = archive.get(Kind.kv, key);
    const restored = archived && restorable(scopeNow(), archived);
    if (restored !== undefined) writeRow(scopeNow(), restored, counts);
    else if (scopeNow().delete(Kind.kv, key)) counts.deleted += 1;
  }
}

/**
 * Answers whether a row must be left alone: it belongs to the node of a gateway, or is a session that another
 * gateway created. The node of the gateway that made the archive is not restored either.
 */
function keptRows(scope: WriteScope, { archive, ownNode, archiveNode }: Restore): (row: Row) => boolean {
  const nodes = new Set([ownNode.toLowerCase(), archiveNode.toLowerCase()]);
  for (const view of [archive, scope.view]) {
    for (const row of rowsInPages(view, Kind.node)) if (isGatewayVersion(row)) nodes.add(row.key);
  }
  return (row) => {
    if (isInCopy(scope.view, row)) return true;
    if (row.kind === Kind.kv || row.kind === Kind.preparedQuery || row.kind === Kind.acl) return false;
    if (row.kind !== Kind.session) return nodes.has(row.key.split(keySeparator, 1)[0] as string);
    const held = scope.view.get(Kind.session, row.key);
    return held !== undefined && !scope.isOwn(held);
  };
}

/** The row as it can be restored; undefined when it cannot: a tombstone, or something without its node or session. */
function restorable(scope: WriteScope, row: Row): Row | undefined {
  if (row.value === null) return undefined;
  if (row.kind === Kind.session) {
    return getNode(scope.view, sessionValue(row).node) === undefined ? undefined : row;
  }
  if (row.ix === null || getSession(scope.view, row.ix) !== undefined) return row;
  // A prepared query ends with its session.
  if (row.kind === Kind.preparedQuery) return undefined;
  if (row.kind !== Kind.kv) return row;
  // The session that held the lock was not restored, so the lock is released.
  return { ...row, ix: null, value: encodeKv({ ...decodeKv(row.value), session: '' }) };
}

function writeRow(scope: WriteScope, row: Row, counts: Counts): void {
  const value = row.value as Uint8Array;
  const held = scope.view.get(row.kind, row.key);
  if (held?.value && held.ix === row.ix && bytesEqual(held.value, value)) {
    counts.unchanged += 1;
    return;
  }
  counts.written += 1;
  // A record of a source Consul keeps its version, so that copying continues from there.
  const mirrored = row.term === defaultSourceTerm && (held === undefined || compareVersions(row, held) > 0);
  const written = mirrored
    ? scope.putVersion(row.kind, row.key, row, value, row.ix, row.born)
    : scope.put(row.kind, row.key, value, row.ix);
  applyCatalogSideEffects(scope, held, written);
}

/**
 * An archive from before the fleet had access control lists would take everybody's rights away. And a fleet that has none may
 * have gateways that must not get secrets.
 */
function replacesAcls(view: ReadView, archive: ReadView): boolean {
  return [view, archive].every((each) => getAcl(each, 'bootstrap', '') !== undefined);
}

/** Adds the keys to the archive's secrets, at a gateway that keeps such keys: a server of a fleet with access control lists. */
function restoreSealingKeys(scope: WriteScope, archive: ReadView): void {
  if (sealingKeys(scope.view).length === 0) return;
  for (const { id, bytes } of sealingKeys(archive)) scope.put(Kind.sealingKey, id, bytes);
}

/** Restores the progress of copying from a source, which must match the restored registers. */
function restoreMirrorProgress(scope: WriteScope, archive: ReadView): void {
  for (const row of rowsInPages(archive, Kind.copyProgress)) {
    if (row.value !== null) scope.put(Kind.copyProgress, row.key, row.value, row.ix);
  }
  for (const row of rowsInPages(scope.view, Kind.copyProgress)) {
    if (!archive.get(Kind.copyProgress, row.key)?.value) scope.delete(Kind.copyProgress, row.key);
  }
}
