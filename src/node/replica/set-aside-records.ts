import type { ReplicatedRecord } from '../../crdt/log-entry.ts';
import { compareVersions } from '../../crdt/version.ts';
import { isReplicated, Kind } from '../../state/kinds.ts';
import { quarantineRowsMax, type Row, type SetAside, type SetAsideTable } from '../../state/store.ts';
import type { WriterStanding, Zone } from '../../state/zones/zones.ts';
import type { Origin } from './origins.ts';
import type { Conflict } from './follow-up-writes.ts';
import { recordOf } from './log-reader.ts';
import type { ReplicaCore } from './replica-core.ts';
import { getKv } from '../../state/kv/kv.ts';

/**
 * Why a record is in quarantine. Stored.
 * - `malformed`: it cannot be read;
 * - `beside-malformed`: a malformed record was in the same log entry;
 * - `forked`: it has the same version as the stored register, and other bytes, although that version has one writer;
 * - `stranger`: its writer never owned the register at that term.
 */
export type QuarantineReason = 'malformed' | 'beside-malformed' | 'forked' | 'stranger';

/**
 * Why a record is among the conflicts. Stored.
 * - `over`: its writer logged it after the zone had been taken from it;
 * - `lost-lock`: the same, and it has a lock that its session did not hold here when it came;
 * - `undecided`: grants are missing here that tell whether that is so. This lasts while whole state is transferred.
 */
export type ConflictReason = 'over' | 'lost-lock' | 'undecided';

/** Counters since the start. */
export interface MergeCounts {
  /** Registers that a log entry changed. */
  applied: number;
  /** Entries deferred because the term of a zone was not known here, each time they came. */
  deferred: number;
  conflicts: number;
  malformed: number;
  forked: number;
  strangers: number;
  /** Registers that a page changed, and those that were dropped because a page lacked them. */
  joined: number;
  dropped: number;
}

export function newCounts(): MergeCounts {
  return {
    applied: 0,
    deferred: 0,
    conflicts: 0,
    malformed: 0,
    forked: 0,
    strangers: 0,
    joined: 0,
    dropped: 0,
  };
}

/** The table for a record that is set aside, the reason and, for a conflict, its zone and that zone's term. */
interface Destination {
  readonly table: SetAsideTable;
  readonly why: QuarantineReason | ConflictReason;
  readonly zone: string;
  readonly zoneTerm: number;
}

/** A log entry whose malformed records are all overwritten by now, with its other records. */
interface Released {
  readonly origin: Origin;
  readonly seq: number;
  readonly beside: readonly SetAside[];
}

/** Records of other gateways that were not applied: the quarantine and the conflicts. */
export class SetAsideRecords {
  readonly #core: ReplicaCore;
  readonly #counts: MergeCounts;
  readonly #onConflict: (conflict: Conflict) => void;
  /** There may be conflicts with the reason `undecided`. */
  hasUndecided: boolean;
  /** Malformed records in quarantine. */
  #malformed: readonly SetAside[] = [];

  constructor(core: ReplicaCore, counts: MergeCounts, onConflict: (conflict: Conflict) => void) {
    this.#core = core;
    this.#counts = counts;
    this.#onConflict = onConflict;
    this.hasUndecided = core.hasSetAside;
    if (core.hasSetAside) this.reloadMalformed();
  }

  /** Sets aside a record that its writer logged after the zone had been taken from it. */
  conflict(origin: Origin, seq: number, record: ReplicatedRecord, zone: Zone, nowUs: number): void {
    const destination: Destination = {
      table: 'conflicts',
      why: this.#isLostLock(record, zone) ? 'lost-lock' : 'over',
      zone: zone.value.prefix,
      zoneTerm: zone.value.term,
    };
    if (!this.#keep(destination, origin, seq, record, nowUs)) return;
    this.#counts.conflicts += 1;
    this.#onConflict({
      kind: record.kind as Kind,
      key: record.key,
      term: record.term,
      why: destination.why,
      ix: record.ix,
    });
  }

  /** This is stored with the conflict, because later a lost lock looks like one that its holder has released. */
  #isLostLock({ kind, key, value, ix }: ReplicatedRecord, { chain }: Zone): boolean {
    if (kind !== Kind.kv || value === null || ix === null) return false;
    return getKv(this.#core.store, key)?.ix !== ix && chain.some(({ cause }) => cause === 'taken-over');
  }

  quarantine(
    why: QuarantineReason,
    origin: Origin,
    seq: number,
    record: ReplicatedRecord,
    nowUs: number,
  ): void {
    if (!this.#keep({ table: 'quarantine', why, zone: '', zoneTerm: 0 }, origin, seq, record, nowUs)) return;
    if (why === 'malformed') this.#counts.malformed += 1;
    if (why === 'forked') this.#counts.forked += 1;
    if (why === 'stranger') this.#counts.strangers += 1;
  }

  /**
   * Keeps the register that a record of a higher term replaces, if this replica lacks grants between the two terms. Once they
   * arrive, the replacing record may turn out to be the conflict.
   */
  keepReplaced(stored: Row, record: ReplicatedRecord, by: Origin, seq: number, nowUs: number): void {
    const origin = this.#core.origins.ofRow(stored);
    if (origin === undefined || stored.term === 0 || stored.term >= record.term) return;
    const verdicts = [this.#judge(record, by, seq), this.#judge(stored, origin, stored.seq)];
    if (verdicts.every(({ kind }) => kind !== 'unknown')) return;
    const destination: Destination = { table: 'conflicts', why: 'undecided', zone: '', zoneTerm: 0 };
    this.#keep(destination, origin, stored.seq, recordOf(stored), nowUs);
  }

  /** Whether the stored register has a higher term than a record, but is a conflict itself by now. */
  isInvalid(stored: Row, record: ReplicatedRecord): boolean {
    const origin = stored.term > record.term ? this.#core.origins.ofRow(stored) : undefined;
    return origin !== undefined && this.#judge(stored, origin, stored.seq).kind === 'over';
  }

  /** Judges a conflict of another replica, and keeps it where it is one here or may become one. */
  judgeConflict(origin: Origin, seq: number, record: ReplicatedRecord, nowUs: number): void {
    const verdict = this.#judge(record, origin, seq);
    if (verdict.kind === 'over') this.conflict(origin, seq, record, verdict.zone, nowUs);
    // The other replica may know grants that are missing here. The record is judged again when they come.
    const destination: Destination = { table: 'conflicts', why: 'undecided', zone: '', zoneTerm: 0 };
    if (verdict.kind === 'unknown' || verdict.kind === 'legitimate')
      this.#keep(destination, origin, seq, record, nowUs);
  }

  /** After zones have changed, judges all conflicts again. Removes and returns those that have become valid. */
  takeRightful(nowUs: number): readonly { readonly conflict: SetAside; readonly origin: Origin }[] {
    const { store, origins } = this.#core;
    const right: { conflict: SetAside; origin: Origin }[] = [];
    this.hasUndecided = false;
    for (let after = 0; this.#core.hasSetAside;) {
      const some = store.setAside('conflicts', after, conflictsPerRead);
      for (const conflict of some) {
        after = conflict.id;
        const origin = origins.get(conflict.origin);
        if (origin === undefined) continue;
        const verdict = this.#judge(conflict, origin, conflict.seq);
        if (verdict.kind === 'legitimate' && !this.#isReplacedByUnknown(conflict)) {
          store.removeSetAside('conflicts', conflict.id);
          right.push({ conflict, origin });
        } else if (verdict.kind === 'over' && conflict.why === 'undecided') {
          store.removeSetAside('conflicts', conflict.id);
          this.conflict(origin, conflict.seq, recordOf(conflict), verdict.zone, nowUs);
        } else if (conflict.why === 'undecided') {
          this.hasUndecided = true;
        }
      }
      if (some.length < conflictsPerRead) break;
    }
    return right;
  }

  reloadMalformed(): void {
    this.#malformed = this.#core.store
      .setAside('quarantine', 0, quarantineRowsMax)
      .filter(({ why, kind }) => why === 'malformed' && isReplicated(kind));
    this.#core.hasMalformed = this.#malformed.length > 0;
  }

  /** Whether the stored register has a newer version than a record. */
  isOverwritten(record: ReplicatedRecord | SetAside): boolean {
    if (!isReplicated(record.kind as Kind)) return false;
    const stored = this.#core.store.get(record.kind as Kind, record.key);
    return stored !== undefined && compareVersions(stored, record) > 0;
  }

  /** Drops the malformed records that have been overwritten. Returns the entries that have no malformed record left. */
  takeReleased(): readonly Released[] {
    const { store, origins } = this.#core;
    const overwritten = this.#malformed.filter((record) => this.isOverwritten(record));
    if (overwritten.length === 0) return [];
    for (const { id } of overwritten) store.removeSetAside('quarantine', id);
    this.reloadMalformed();
    return overwritten.flatMap(({ origin: id, seq }) => {
      const left = store.setAsideByDots('quarantine', id, seq, seq);
      const origin = origins.get(id);
      if (origin === undefined || left.some(({ why }) => why === 'malformed')) return [];
      return [{ origin, seq, beside: left.filter(({ why }) => why === 'beside-malformed') }];
    });
  }

  remove(records: readonly SetAside[]): void {
    for (const { id } of records) this.#core.store.removeSetAside('quarantine', id);
  }

  #judge(record: ReplicatedRecord, { id: origin, nodeId }: Origin, seq: number): WriterStanding {
    return this.#core.zones.judge(record.kind, record.key, record.term, { origin, seq, nodeId });
  }

  /** Whether the register in its place has a term whose grant is missing here. */
  #isReplacedByUnknown({ kind, key }: SetAside): boolean {
    const stored = this.#core.store.get(kind, key);
    const origin = stored && this.#core.origins.ofRow(stored);
    return (
      stored !== undefined &&
      origin !== undefined &&
      this.#judge(stored, origin, stored.seq).kind === 'unknown'
    );
  }

  /** Stores a record in its table; returns false where it is there already. */
  #keep(
    destination: Destination,
    origin: Origin,
    seq: number,
    record: ReplicatedRecord,
    atUs: number,
  ): boolean {
    const { store } = this.#core;
    const { table, ...why } = destination;
    const isKept = store
      .setAsideByDots(table, origin.id, seq, seq)
      .some(({ kind, key }) => kind === record.kind && key === record.key);
    if (isKept) return false;
    const { key, value, ix } = record;
    store.putSetAside(table, {
      ...why,
      atUs,
      origin: origin.id,
      seq,
      key,
      value,
      ix,
      replayed: false,
      // A malformed record may have any value in these fields, and the table accepts only integers.
      kind: whole(record.kind) as Kind,
      term: whole(record.term),
      timeline: whole(record.timeline),
      stamp: whole(record.stamp),
      born: whole(record.born),
    });
    this.#core.hasSetAside = true;
    this.hasUndecided ||= destination.why === 'undecided';
    return true;
  }
}

/** How many conflicts are read from the store at a time. */
const conflictsPerRead = 200;

function whole(value: number): number {
  return Number.isSafeInteger(value) ? value : 0;
}
