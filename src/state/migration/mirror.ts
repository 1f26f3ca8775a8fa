import { compareVersions, type Version } from '../../crdt/version.ts';
import { merge } from '../../crdt/merge.ts';
import { bytesEqual } from '../../kernel/codec.ts';
import { applyCatalogSideEffects } from '../catalog/side-effects.ts';
import { isCatalog, Kind } from '../kinds.ts';
import { migrationSource } from './rules.ts';
import { refused, type Refusal } from '../refusal.ts';
import { sourceVersionOver } from '../catalog/own-node-version.ts';
import type { Row, ReadView } from '../store.ts';
import { keySeparator } from '../catalog/key.ts';
import { decodeValue, encodeValue } from '../values.ts';
import { hasTooLongName } from '../write-limits.ts';
import type { WriteScope } from '../write-scope.ts';
import { checksOfNode, getNode, servicesOfNode } from '../catalog/catalog.ts';

/** A register copied from Consul, with Consul's version: its stamp is the ModifyIndex. */
export interface MirrorRecord {
  readonly kind:
    | typeof Kind.kv
    | typeof Kind.node
    | typeof Kind.service
    | typeof Kind.check
    | typeof Kind.preparedQuery;
  readonly key: string;
  /** ModifyIndex at Consul. For a deletion: the index at which the absence was proved. */
  readonly stamp: number;
  /** CreateIndex at Consul. */
  readonly born: number;
  /** `null`: deleted at Consul. */
  readonly value: Uint8Array | null;
  readonly ix: string | null;
  /** For a deleted catalog entry: its name in Consul's spelling. */
  readonly name?: string;
}

/** A batch from one Consul cluster, with the progress that it completes. Both are committed together. */
export interface MirrorApply {
  readonly kind: 'mirror-apply';
  readonly source: string;
  readonly timeline: number;
  readonly records: readonly MirrorRecord[];
  readonly cursors: Readonly<Record<string, string>>;
}

export interface MirrorConflict {
  readonly kind: Kind;
  readonly key: string;
  /**
   * The version that is kept because it was written at the gateways under a higher term. All zero when Consul no longer
   * owns this register, since its migration has reached the cutover, and there is no row.
   */
  readonly held: Version;
}

/**
 * - `unchanged`: the value was equal. A newer version is stored all the same, or else every later comparison of
 *   versions would find the difference again.
 * - `older`: there is another value with the same or a higher version of Consul.
 */
export interface MirrorApplied {
  readonly kind: 'mirror';
  readonly applied: number;
  readonly unchanged: number;
  readonly older: number;
  readonly conflicts: readonly MirrorConflict[];
}

export type MirrorOutcome = MirrorApplied | Refusal;

export interface MirrorState {
  readonly source: string;
  readonly timeline: number;
  readonly cursors: Readonly<Record<string, string>>;
}

/**
 * The term of what Consul writes outside of any migration. Owners write with higher terms. In a zone that
 * is lent to Consul its records have the zone's term.
 */
export const defaultSourceTerm = 0;

/**
 * Applies Consul's writes. What was written at the gateways under a higher term is kept, and so are locks held at the gateways; such
 * records are returned as conflicts.
 */
export function applyMirror(scope: WriteScope, command: MirrorApply): MirrorOutcome {
  const before = readMirrorState(scope, command.source);
  if (command.timeline < before.timeline) {
    const { source, timeline } = command;
    return refused(
      `timeline ${timeline} of source ${JSON.stringify(source)} is over: ${before.timeline} is the current one`,
      409,
    );
  }
  const agreed = migrationSource(scope.view);
  if (agreed !== undefined && agreed.id === command.source && command.timeline < agreed.timeline) {
    return refused(
      `timeline ${command.timeline} of the migration's source is over: ${agreed.timeline} is the current one`,
      409,
    );
  }
  let applied = 0;
  let unchanged = 0;
  let older = 0;
  const conflicts: MirrorConflict[] = [];
  for (const record of command.records) {
    let held = scope.view.get(record.kind, record.key);
    const term = scope.sourceTermOf(record.kind, record.key);
    if (term === undefined) {
      conflicts.push({ kind: record.kind, key: record.key, held: held ?? nothingStored });
      continue;
    }
    // Replication lists such an entry as not copied. Its deletion must leave no tombstone either.
    if (held === undefined && hasTooLongName(record)) continue;
    const told = { term, timeline: command.timeline, stamp: record.stamp };
    if (held !== undefined && losesByTerm(held, told)) held = relayAgain(scope, held) ?? held;
    const version = isCatalog(record.kind) ? sourceVersionOver(held, told) : told;
    const outcome = merge(held, { ...version, value: record.value });
    const kept = keptInstead(scope, record, held, version.term);
    if (isRespelled(record, held)) {
      older += 1;
    } else if (kept !== undefined) {
      conflicts.push({ kind: record.kind, key: record.key, held: kept });
    } else if (outcome.kind === 'apply') {
      const row = scope.putVersion(record.kind, record.key, version, record.value, record.ix, record.born);
      applyCatalogSideEffects(scope, held, row);
      if (held !== undefined && sameValue(held.value, record.value)) unchanged += 1;
      else applied += 1;
    } else if (outcome.kind === 'duplicate') {
      unchanged += 1;
    } else {
      older += 1;
    }
  }
  keepProgress(scope, before, command);
  return { kind: 'mirror', applied, unchanged, older, conflicts };
}

/** Whether only its lower term puts a version below another one. */
export function losesByTerm(loser: Version, winner: Version): boolean {
  return loser.term < winner.term && (loser.timeline - winner.timeline || loser.stamp - winner.stamp) > 0;
}

/**
 * Relays a row of an earlier term again under the present one. A lent zone gets a new term with each grant, and a gateway that has
 * not heard of that goes on relaying under the old one. An older decision of Consul would then replace a newer one.
 */
export function relayAgain(scope: WriteScope, row: Row): Row | undefined {
  const { kind, key, timeline, stamp } = row;
  const term = scope.sourceTermOf(kind, key);
  if (term === undefined || !scope.isLentSince(row)) return undefined;
  const version = { term, timeline, stamp };
  const held = scope.view.get(kind, key);
  if (held === undefined || compareVersions(version, held) <= 0) return undefined;
  const relayed = scope.putVersion(kind, key, version, row.value, row.ix, row.born);
  applyCatalogSideEffects(scope, held, relayed);
  return relayed;
}

function keepProgress(
  scope: WriteScope,
  before: MirrorState,
  { source, timeline, cursors }: MirrorApply,
): void {
  // The cursor of a large tree is long, and most batches leave it as it is.
  const isKept = Object.keys(before.cursors).length > 0 && before.timeline === timeline;
  if (isKept && Object.keys(cursors).length === 0) return;
  const state: MirrorState = { source, timeline, cursors: { ...before.cursors, ...cursors } };
  scope.put(Kind.copyProgress, source, encodeValue(state));
}

const nothingStored: Version = { term: 0, timeline: 0, stamp: 0 };

/**
 * The row that was written at the gateways and is kept instead of applying the record. A node is kept while it has a service or
 * check that was registered at the gateways.
 */
function keptInstead(
  scope: WriteScope,
  record: MirrorRecord,
  held: Row | undefined,
  term: number,
): Row | undefined {
  if (held !== undefined && held.term > term) return held;
  if (record.kind !== Kind.node || record.value !== null) return undefined;
  return ownEntryOf(scope.view, record.key, term);
}

/**
 * Whether a deletion concerns an old spelling of a name. Names are compared without case at the gateways, but with case by the
 * reader of Consul: when an entry came back in another spelling, the end of the old one must not delete it.
 */
function isRespelled(record: MirrorRecord, held: Row | undefined): boolean {
  if (record.name === undefined || held === undefined || held.value === null) return false;
  return mirrorName(held) !== record.name;
}

/** `node`, `node/service` or `node/check` in their original spelling. A tombstone has only the lower-case form. */
export function mirrorName(row: Row): string {
  if (row.value === null) return row.key.replace(keySeparator, '/');
  const { node, id, checkId } = decodeValue<{ node: string; id?: string; checkId?: string }>(row.value);
  if (row.kind === Kind.node) return node;
  return `${node}/${row.kind === Kind.check ? checkId : id}`;
}

function sameValue(a: Uint8Array | null, b: Uint8Array | null): boolean {
  return a === null || b === null ? a === b : bytesEqual(a, b);
}

function readMirrorState(scope: WriteScope, source: string): MirrorState {
  return mirrorState(scope.view.get(Kind.copyProgress, source)?.value ?? null, source);
}

/** Committed progress of copying from a Consul cluster; empty when nothing was copied from it. */
export function mirrorState(value: Uint8Array | null, source: string): MirrorState {
  return value === null ? { source, timeline: 0, cursors: {} } : decodeValue<MirrorState>(value);
}

/** A live service or check of a node with a term above `aboveTerm`, that is, one registered at the gateways. */
export function ownEntryOf(view: ReadView, node: string, aboveTerm: number): Row | undefined {
  if (getNode(view, node) === undefined) return undefined;
  for (const rows of [servicesOfNode(view, node), checksOfNode(view, node)]) {
    for (const row of rows) if (row.value !== null && row.term > aboveTerm) return row;
  }
  return undefined;
}
