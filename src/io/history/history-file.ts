import { closeSync, openSync, rmSync } from 'node:fs';
import { crc32 } from 'node:zlib';
import Database from 'better-sqlite3';
import { decode, encode } from '../../kernel/codec.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';
import type { KeyChange } from '../../state/journal.ts';

export interface HistorySettings {
  readonly ageMsMax: number;
  readonly bytesMax: number;
  /** Prefixes of keys that are not recorded. */
  readonly excluded: readonly string[];
}

export interface HistoryFileOptions extends HistorySettings {
  /** A path, or `:memory:`. */
  readonly file: string;
  /** Since when this process records changes. */
  readonly startedMs: number;
}

/** A period of which changes below a prefix may be missing. */
export interface Gap {
  readonly reason: 'stopped' | 'overload' | 'failed' | 'size' | 'disk' | 'purged' | 'excluded';
  readonly prefix: string;
  readonly fromMs: number;
  readonly toMs: number;
}

/** A change that is listed, and how many kept changes of its key lie between it and the next older one in the list. */
export interface Listed {
  readonly id: number;
  readonly skipped: number;
}

/**
 * When the file is full, changes of a lower rank go first, and the oldest within a rank:
 *
 * - `frequent`: the key has had many or large changes in the last ten minutes;
 * - `transient`: a key was created, or a short-lived one deleted, as in a queue;
 * - `ordinary`: a short-lived value was overwritten;
 * - `rare`: the replaced value had lasted for an hour.
 *
 * So a looping writer evicts its own changes, and not even the first ones, which have the last good value.
 */
const Rank = { frequent: 0, transient: 1, ordinary: 2, rare: 3 } as const;
/** A change is `rare` if the value that it replaced had lasted this long. */
const shortLivedMs = 3_600_000;
/** A change is `frequent` if its key had `manyChanges` within this time, or changes that take `largeShare` of the history. */
const recentMs = 600_000;
const manyChanges = 10;
const largeShare = 1 / 16;

/** The history uses at most half of the disk's room beyond this margin, so it is empty before writes are refused. */
export const diskMarginBytes = 16 * 1024 * 1024;
/** One transaction deletes about this much, which bounds SQLite's log. */
const deletedBytesMax = 1024 * 1024;
/** Gaps of one reason that are closer than this become one. */
const gapsJoinMs = 600_000;

const tables = `
  CREATE TABLE IF NOT EXISTS changes (
    id INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT NOT NULL, stamp INTEGER NOT NULL, before_stamp INTEGER NOT NULL,
    stored_ms INTEGER NOT NULL, rank INTEGER NOT NULL, bytes INTEGER NOT NULL, checksum INTEGER NOT NULL, change BLOB NOT NULL
  ) STRICT;
  CREATE INDEX IF NOT EXISTS changes_by_key ON changes (key, id, rank, bytes, stored_ms);
  CREATE INDEX IF NOT EXISTS changes_by_rank ON changes (rank);
  CREATE TABLE IF NOT EXISTS gaps (reason TEXT NOT NULL, prefix TEXT NOT NULL, fromMs INTEGER NOT NULL, toMs INTEGER NOT NULL) STRICT;
  CREATE TABLE IF NOT EXISTS span (sinceMs INTEGER NOT NULL, untilMs INTEGER NOT NULL) STRICT;`;

interface Doomed {
  readonly id: number;
  readonly bytes: number;
  readonly storedMs: number;
}
const doomed = 'SELECT id, bytes, stored_ms AS storedMs FROM changes';

/**
 * The changes of keys that one server has seen. They have a database of their own, so no snapshot contains them, and a
 * fault of this file fails no write. Each row has the values before and after, and needs no other row.
 */
export class HistoryFile {
  readonly #options: HistoryFileOptions;
  readonly #db: Database.Database;
  readonly #statements = new Map<string, Database.Statement>();

  constructor(options: HistoryFileOptions) {
    const { file, startedMs, excluded } = options;
    this.#options = options;
    if (file !== ':memory:') closeSync(openSync(file, 'a', 0o600));
    this.#db = new Database(file);
    try {
      this.#db.exec(`
        PRAGMA locking_mode = EXCLUSIVE; PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
        PRAGMA secure_delete = ON; PRAGMA temp_store = MEMORY; PRAGMA journal_size_limit = ${4 * deletedBytesMax}; ${tables}`);
      const span = this.#sql('SELECT untilMs FROM span').get() as { untilMs: number } | undefined;
      if (span === undefined) this.#sql('INSERT INTO span VALUES (?, ?)').run(startedMs, startedMs);
      else this.noteGap({ reason: 'stopped', prefix: '', fromMs: span.untilMs, toMs: startedMs });
      for (const prefix of excluded) this.purge(prefix, startedMs, 'excluded');
    } catch (error) {
      this.#db.close();
      throw error;
    }
  }

  static remove(file: string): void {
    if (file !== ':memory:') for (const name of [`${file}-wal`, file]) rmSync(name, { force: true });
  }

  /**
   * Adds changes, and removes those that are too old or too many. `roomBytes`: what the disk has left above the gateway's reserve.
   * The changes come encoded, because a thread would otherwise be sent the whole buffers of which their values are parts.
   */
  append(encoded: Uint8Array, nowMs: number, roomBytes: number): void {
    const { bytesMax, ageMsMax } = this.#options;
    const onDiskMax = (this.#bytes('page_count') + roomBytes - diskMarginBytes) / 2;
    this.#db.transaction(() => {
      const changes = decode(encoded) as readonly KeyChange[];
      if (onDiskMax > 0) for (const change of changes) this.#insert(change, nowMs);
      else this.noteGap({ reason: 'disk', prefix: '', fromMs: nowMs, toMs: nowMs });
      this.#sql('UPDATE span SET untilMs = ?, sinceMs = max(sinceMs, ?)').run(nowMs, nowMs - ageMsMax);
      this.#sql('DELETE FROM gaps WHERE toMs < ?').run(nowMs - ageMsMax);
      const excluded = 'UPDATE gaps SET toMs = ? WHERE reason = ? AND toMs >= ?';
      this.#sql(excluded).run(nowMs, 'excluded', this.#options.startedMs);
    })();
    const expired = `SELECT id, bytes, storedMs FROM (${doomed} ORDER BY id LIMIT 256) WHERE storedMs < ?`;
    while (this.#deleteSome(expired, [nowMs - ageMsMax]).length > 0);
    this.#shrinkTo(Math.min(bytesMax, onDiskMax), onDiskMax < bytesMax ? 'disk' : 'size');
  }

  /** Removes all changes below a prefix, also from free pages and from SQLite's log. Returns their number. */
  purge(prefix: string, nowMs: number, reason: Gap['reason'] = 'purged'): number {
    let count = 0;
    for (let some = 1; some > 0; count += some)
      some = this.#deleteSome(`${doomed} WHERE key >= ? AND key < ? LIMIT 256`, [
        prefix,
        endOf(prefix),
      ]).length;
    this.noteGap({ reason, prefix, fromMs: 0, toMs: nowMs });
    if (count > 0 || reason === 'purged') this.#db.pragma('wal_checkpoint(TRUNCATE)');
    return count;
  }

  noteGap(gap: Gap): void {
    const join = `UPDATE gaps SET fromMs = min(fromMs, @fromMs), toMs = max(toMs, @toMs)
      WHERE reason = @reason AND prefix = @prefix AND toMs >= @fromMs - ${gapsJoinMs}`;
    if (this.#sql(join).run(gap).changes === 0)
      this.#sql('INSERT INTO gaps VALUES (@reason, @prefix, @fromMs, @toMs)').run(gap);
  }

  /** Since when changes are kept, and the gaps since then, the latest first. */
  coverage(): { readonly sinceMs: number; readonly gaps: readonly Gap[] } {
    const { sinceMs } = this.#sql('SELECT sinceMs FROM span').get() as { sinceMs: number };
    return {
      sinceMs,
      gaps: this.#sql('SELECT reason, prefix, fromMs, toMs FROM gaps ORDER BY toMs DESC').all() as Gap[],
    };
  }

  /** The newest changes of a key, and as many of those that are not frequent. The newest comes first. */
  ofKey(key: string, limit: number): readonly Listed[] {
    const newest = 'SELECT id FROM changes WHERE key = ? AND rank >= ? ORDER BY id DESC LIMIT ?';
    const from = (rank: number): number[] => this.#sql(newest).pluck().all(key, rank, limit) as number[];
    const ids = [...new Set([...from(Rank.frequent), ...from(Rank.transient)])];
    const between = this.#sql('SELECT count(*) FROM changes WHERE key = ? AND id > ? AND id < ?').pluck();
    return ids.map((id, at) => ({ id, skipped: between.get(key, ids[at + 1] ?? 0, id) as number }));
  }

  /** The changes that have written or replaced a version of a key. */
  ofVersion(key: string, stamp: number): readonly Listed[] {
    const sql = `SELECT id, 0 AS skipped FROM changes WHERE key = ? AND ? IN (stamp, before_stamp) ORDER BY id DESC LIMIT 2`;
    return this.#sql(sql).all(key, stamp) as Listed[];
  }

  /** The last change of each key below a prefix, for one page of keys that begins at `from`. */
  below(prefix: string, from: string): readonly (Listed & { readonly key: string })[] {
    const sql = `SELECT key, max(id) AS id, count(*) - 1 AS skipped FROM changes WHERE key >= ? AND key < ? GROUP BY key ORDER BY key LIMIT 1000`;
    return this.#sql(sql).all(from, endOf(prefix)) as (Listed & { key: string })[];
  }

  /** Undefined: it was removed meanwhile, or does not fit its checksum. */
  change(id: number): KeyChange | undefined {
    const found = this.#sql('SELECT change, checksum FROM changes WHERE id = ?').get(id);
    const { change, checksum } = (found ?? {}) as { change?: Buffer; checksum?: number };
    return change !== undefined && crc32(change) === checksum ? (decode(change) as KeyChange) : undefined;
  }

  close(): void {
    this.#db.close();
  }

  #insert(change: KeyChange, nowMs: number): void {
    const { key, stamp, beforeStamp } = change;
    const bytes = encode(change);
    const sql = 'INSERT INTO changes VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?)';
    this.#sql(sql).run(
      key,
      stamp,
      beforeStamp,
      nowMs,
      this.#rankOf(change, bytes.length, nowMs),
      bytes.length,
      crc32(bytes),
      bytes,
    );
  }

  #rankOf({ key, before, after, beforeLastedMs }: KeyChange, bytes: number, nowMs: number): number {
    if (beforeLastedMs >= shortLivedMs) return Rank.rare;
    const last = `SELECT bytes, stored_ms FROM changes WHERE key = ? ORDER BY id DESC LIMIT ${manyChanges}`;
    const isBusy = this.#sql(
      `SELECT count(*) = ${manyChanges} OR total(bytes) > ? FROM (${last}) WHERE stored_ms > ?`,
    );
    if (isBusy.pluck().get(largeShare * this.#options.bytesMax - bytes, key, nowMs - recentMs) === 1)
      return Rank.frequent;
    return before === null || after === null ? Rank.transient : Rank.ordinary;
  }

  #shrinkTo(bytesMax: number, reason: Gap['reason']): void {
    for (;;) {
      const excess = this.#bytes('page_count') - this.#bytes('freelist_count') - bytesMax;
      // A row takes more room than its `bytes`.
      const gone =
        excess > 0 ? this.#deleteSome(`${doomed} ORDER BY rank, id LIMIT 256`, [], excess / 4) : [];
      if (gone.length === 0) break;
      this.noteGap({
        reason,
        prefix: '',
        fromMs: 0,
        toMs: Math.max(...gone.map(({ storedMs }) => storedMs)),
      });
    }
    // Free pages are used again, so only a file that has to shrink gives them back.
    if (this.#bytes('page_count') <= bytesMax * 1.05 || this.#bytes('freelist_count') === 0) return;
    while (this.#bytes('freelist_count') > 0) this.#db.exec('PRAGMA incremental_vacuum(256)');
    this.#db.pragma('wal_checkpoint(TRUNCATE)');
  }

  /** Deletes the first rows that a query finds, about `bytes` of them, and returns them. */
  #deleteSome(sql: string, parameters: readonly unknown[], bytes = Infinity): readonly Doomed[] {
    const rows: Doomed[] = [];
    let left = Math.min(bytes, deletedBytesMax);
    for (const row of this.#sql(sql).iterate(...parameters) as Iterable<Doomed>) {
      rows.push(row);
      left -= row.bytes;
      if (left <= 0) break;
    }
    const ids = JSON.stringify(rows.map(({ id }) => id));
    if (rows.length > 0)
      this.#sql('DELETE FROM changes WHERE id IN (SELECT value FROM json_each(?))').run(ids);
    return rows;
  }

  #bytes(pages: 'page_count' | 'freelist_count'): number {
    return this.#sql(`SELECT ${pages} * page_size FROM pragma_${pages}, pragma_page_size`)
      .pluck()
      .get() as number;
  }

  #sql(text: string): Database.Statement {
    const statement = this.#statements.get(text) ?? this.#db.prepare(text);
    this.#statements.set(text, statement);
    return statement;
  }
}

/** SQLite orders every blob after every text. */
function endOf(prefix: string): string | Buffer {
  return prefixEnd(prefix) ?? Buffer.alloc(1);
}
