import type { ArchiveDiff } from './archive-diff.ts';
import { compareVersions } from '../../crdt/version.ts';
import { bytesEqual } from '../../kernel/codec.ts';
import type { Steps } from '../../kernel/steps.ts';
import { applyCatalogSideEffects } from '../catalog/side-effects.ts';
import { sealingKeys } from '../acl/secrets.ts';
import { getAcl } from '../acl/values.ts';
import { isCatalog, Kind } from '../kinds.ts';
import { defaultSourceTerm } from '../migration/mirror.ts';
import type { Refusal } from '../refusal.ts';
import { rowsInPages } from '../scan-rows.ts';
import { isGatewayVersion } from '../catalog/own-node-version.ts';
import { getSession } from '../sessions/sessions.ts';
import type { ReadView, Row } from '../store.ts';
import { keySeparator } from '../catalog/key.ts';
import { decodeKv, encodeKv } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import { isInCopy } from '../sharing/in-copy.ts';
import { followOfKey } from '../sharing/settings.ts';
import { kindsOfStage, putPartsLeft, stages, type RestorePart } from './parts.ts';
import { restoreSessions } from './sessions.ts';

/**
 * Replaces the state of the datacenter with that of an archive, in one commit. It is an ordinary, large write of the
 * owner: an equal register stays as it is and wakes nobody, a different one gets a new stamp and index, and one that
 * the archive does not have gets a tombstone. So no index falls, watchers see every change, and the archive wins
 * over what other gateways hold.
 *
 * Zones, copies from other datacenters, the gateway's own node with its services and checks, and its agent's definitions are not touched. Nor is a key
 * whose lock a surviving session holds, since its client would go on renewing beside a new holder. This
 * command cannot be sent to another gateway: `archive` is an open database.
 */
export interface Restore {
  readonly kind: 'restore';
  readonly archive: ReadView;
  /** What was compared already. If omitted: everything is compared now. */
  readonly diff?: Pick<ArchiveDiff, 'result'>;
  /** Name of this gateway's node. */
  readonly ownNode: string;
  /** Node name of the gateway that made the archive. That gateway may be gone. */
  readonly archiveNode: string;
  /** If omitted: everything, for which one writer must own all zones. */
  readonly part?: RestorePart;
}

export interface Restored {
  readonly kind: 'restored';
  readonly written: number;
  readonly deleted: number;
  readonly unchanged: number;
  /** The keys that differ from the archive, and were left alone because they are locked. */
  readonly spared: readonly string[];
}

export type RestoreOutcome = Restored | Refusal;

type Counts = Record<'written' | 'deleted' | 'unchanged', number> & { readonly spared: string[] };

export function* applyRestore(scope: WriteScope, command: Restore): Steps<RestoreOutcome> {
  const outcome = yield* restoreReplicated(() => scope, command);
  restoreLocal(scope, command);
  return outcome;
}

/** The registers that only this gateway has. */
export function restoreLocal(scope: WriteScope, { archive, part }: Restore): void {
  if (part !== undefined && part.stage !== 'ACLs') return;
  restoreSealingKeys(scope, archive);
  restoreMirrorProgress(scope, archive);
}

/** A group writes these in several batches, so each step asks for its scope. */
export function* restoreReplicated(scopeNow: () => WriteScope, command: Restore): Steps<RestoreOutcome> {
  const { archive, part } = command;
  const counts: Counts = { written: 0, deleted: 0, unchanged: 0, spared: [] };
  const isKept = keptRows(scopeNow(), command);
  const ownStages = part === undefined ? stages : [part.stage];
  for (const kind of ownStages.flatMap((stage) => kindsOfStage[stage])) {
    if (kind === Kind.acl && !replacesAcls(scopeNow().view, archive)) continue;
    if (kind === Kind.session || kind === Kind.kv) {
      yield* kind === Kind.kv
        ? restoreKeys(scopeNow, command, counts)
        : restoreSessions(scopeNow, archive, part, counts);
      continue;
    }
    for (const row of rowsInPages(archive, kind)) {
      yield;
      const restored = restorable(scopeNow(), row);
      if (restored !== undefined && !isKept(row)) writeRow(scopeNow(), restored, counts);
    }
    for (const row of rowsInPages(scopeNow().view, kind)) {
      yield;
      if (row.value === null || isKept(row)) continue;
      const archived = archive.get(kind, row.key);
      if (archived !== undefined && restorable(scopeNow(), archived) !== undefined) continue;
      scopeNow().delete(kind, row.key);
      counts.deleted += 1;
      applyCatalogSideEffects(scopeNow(), row, { ...row, value: null });
    }
  }
  if (ownStages.includes('ACLs')) putPartsLeft(scopeNow(), []);
  return { kind: 'restored', ...counts };
}

/** Restores the writer's own keys, as far as they may differ. */
function* restoreKeys(scopeNow: () => WriteScope, { archive, diff }: Restore, counts: Counts): Steps<void> {
  const { keys, same } = diff?.result() ?? { keys: allKeys(archive, scopeNow().view), same: 0 };
  counts.unchanged += same;
  for (const key of keys) {
    yield;
    const scope = scopeNow();
    if (!scope.mayWrite(Kind.kv, key) || followOfKey(scope.view, key) !== undefined) continue;
    const [archived, existing] = [archive.get(Kind.kv, key), scope.view.get(Kind.kv, key)];
    const restored = archived && restorable(scope, archived);
    // Only a tombstone proves that a session has ended.
    const isLocked =
      existing?.value && existing.ix !== null && scope.view.get(Kind.session, existing.ix)?.value !== null;
    if (isLocked && !(restored && isSame(existing, restored))) counts.spared.push(key);
    else if (restored !== undefined) writeRow(scope, restored, counts);
    else if (scope.delete(Kind.kv, key)) counts.deleted += 1;
  }
}

function* allKeys(archive: ReadView, view: ReadView): Iterable<string> {
  for (const { key } of rowsInPages(archive, Kind.kv)) yield key;
  for (const { key } of rowsInPages(view, Kind.kv)) if (archive.get(Kind.kv, key) === undefined) yield key;
}

function isSame(existing: Row | undefined, { ix, value }: Row): boolean {
  return Boolean(existing?.value && value && existing.ix === ix && bytesEqual(existing.value, value));
}

/**
 * Returns whether a row must be left alone: it is in a copy or in another owner's zone, or belongs to the node of a gateway. The
 * node of the gateway that made the archive is not restored either.
 */
function keptRows(scope: WriteScope, { archive, ownNode, archiveNode }: Restore): (row: Row) => boolean {
  const nodes = new Set([ownNode.toLowerCase(), archiveNode.toLowerCase()]);
  for (const view of [archive, scope.view]) {
    for (const row of rowsInPages(view, Kind.node)) if (isGatewayVersion(row)) nodes.add(row.key);
  }
  return (row) => {
    if (isInCopy(scope.view, row) || !scope.mayWrite(row.kind, row.key)) return true;
    return isCatalog(row.kind) && nodes.has(row.key.split(keySeparator, 1)[0] as string);
  };
}

/** The row as it can be restored; undefined when it cannot: a tombstone, or a prepared query without its session. */
function restorable(scope: WriteScope, row: Row): Row | undefined {
  if (row.value === null) return undefined;
  if (row.ix === null || getSession(scope.view, row.ix) !== undefined) return row;
  // A prepared query ends with its session.
  if (row.kind === Kind.preparedQuery) return undefined;
  if (row.kind !== Kind.kv) return row;
  // The session that held the lock was not restored, so the lock is released.
  return { ...row, ix: null, value: encodeKv({ ...decodeKv(row.value), session: '' }) };
}

function writeRow(scope: WriteScope, row: Row, counts: Counts): void {
  const value = row.value as Uint8Array;
  const existing = scope.view.get(row.kind, row.key);
  if (isSame(existing, row)) {
    counts.unchanged += 1;
    return;
  }
  counts.written += 1;
  // A record of Consul keeps its version, so that copying continues from there.
  const mirrored =
    row.term === defaultSourceTerm && (existing === undefined || compareVersions(row, existing) > 0);
  const written = mirrored
    ? scope.putVersion(row.kind, row.key, row, value, row.ix, row.born)
    : row.kind === Kind.kv
      ? scope.putRestoredKey(row)
      : scope.put(row.kind, row.key, value, row.ix);
  applyCatalogSideEffects(scope, existing, written);
}

/**
 * An archive from before the fleet had access control lists would take everybody's permissions away. And a fleet that has none may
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

/** Restores the progress of copying from Consul, which must match the restored registers. */
function restoreMirrorProgress(scope: WriteScope, archive: ReadView): void {
  for (const row of rowsInPages(archive, Kind.copyProgress)) {
    if (row.value !== null) scope.put(Kind.copyProgress, row.key, row.value, row.ix);
  }
  for (const row of rowsInPages(scope.view, Kind.copyProgress)) {
    if (!archive.get(Kind.copyProgress, row.key)?.value) scope.delete(Kind.copyProgress, row.key);
  }
}
