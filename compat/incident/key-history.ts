import type { Gap, Listed } from '../../src/io/history/history-file.ts';
import { bytesEqual } from '../../src/kernel/codec.ts';
import { readingMin } from '../../src/kernel/stamp.ts';
import type { KeyChange } from '../../src/state/journal.ts';
import { Kind } from '../../src/state/kinds.ts';
import { authorityOf } from '../../src/state/migration/phases.ts';
import { phaseRules, PhaseTable } from '../../src/state/migration/rules.ts';
import type { ReadView } from '../../src/state/store.ts';
import { decodeKv } from '../../src/state/values.ts';
import type { Caller } from '../acl/access-control.ts';
import { plural } from '../text/format.ts';
import type { KeyHistoryBody, KeyVersion, ShownChange } from './bodies.ts';
import type { KeyRecorder } from './key-recorder.ts';
import { shownAuthor } from './author.ts';

export interface HistoryQuery {
  readonly key: string;
  /** `key` is a prefix, and the last change of each key is wanted. */
  readonly isPrefix: boolean;
  /** Only the changes that have this version's value are wanted. */
  readonly version: number | undefined;
  readonly limit: number;
  readonly caller: Caller;
}

/** Once a response has this many bytes of values, further changes are listed without theirs. */
const valueBytesMax = 4 * 1024 * 1024;
const gapsShown = 5;

/** Reads this server's history. The caller sees only keys that it may write: today's reader must not get yesterday's password. */
export async function readKeyHistory(
  recorder: KeyRecorder,
  view: ReadView,
  query: HistoryQuery,
): Promise<Omit<KeyHistoryBody, 'Server'>> {
  const { key, isPrefix, version, limit, caller } = query;
  const { file } = recorder;
  const flushedIndex = view.tableIndex(Kind.kv);
  await recorder.flush();
  const below = isPrefix ? await lastChangesBelow(recorder, query) : undefined;
  const listed =
    below?.listed ??
    (await (version === undefined ? file.call('ofKey', key, limit) : file.call('ofVersion', key, version)));
  const changes: ShownChange[] = [];
  let newer: (KeyChange & Pick<Listed, 'skipped'>) | undefined;
  let roomBytes = isPrefix ? 0 : valueBytesMax;
  for (const { id, skipped } of listed) {
    const change = await file.call('change', id);
    if (change === undefined) continue;
    const GapAfter =
      newer === undefined || isPrefix
        ? version === undefined && isOutdated(view, change, flushedIndex)
        : newer.skipped === 0 && !isSameVersion(change, { stamp: newer.beforeStamp, value: newer.before });
    changes.push({ ...shown(change, caller, roomBytes > 0), GapAfter, Skipped: skipped });
    roomBytes -= (change.before?.length ?? 0) + (change.after?.length ?? 0);
    newer = { ...change, skipped };
  }
  const { sinceMs, gaps } = await file.call('coverage');
  const [unlisted, unread] = [(below?.count ?? 0) - listed.length, listed.length - changes.length];
  return {
    Since: new Date(sinceMs).toISOString(),
    Changes: isPrefix ? changes.toSorted((a, b) => Date.parse(b.Time) - Date.parse(a.Time)) : changes,
    Notes: [
      ...(unlisted > 0
        ? [
            `${plural(unlisted, 'more key has', 'more keys have')} changed: name a longer prefix, or raise the limit.`,
          ]
        : []),
      ...(unread > 0
        ? [`${plural(unread, 'change is', 'changes are')} damaged or just removed, and left out.`]
        : []),
      ...(isPrefix && !caller.permissions.allowsKeyTree(key)
        ? ['Keys that this token may not write are left out.']
        : []),
      ...migrationNotes(view, query),
      ...gapNotes(gaps.filter((gap) => concerns(gap, query))),
    ],
  };
}

async function lastChangesBelow(
  { file }: KeyRecorder,
  { key: prefix, limit, caller }: HistoryQuery,
): Promise<{ readonly listed: readonly Listed[]; readonly count: number }> {
  let [listed, count] = [[] as readonly Listed[], 0];
  for (let from = prefix; ;) {
    const page = await file.call('below', prefix, from);
    const last = page.at(-1);
    if (last === undefined) return { listed, count };
    const allowed = page.filter(({ key }) => caller.permissions.allows('key', key, 'write'));
    listed = [...listed, ...allowed].toSorted((a, b) => b.id - a.id).slice(0, limit);
    count += allowed.length;
    from = `${last.key}\0`;
  }
}

/** Whether the key has changed since its last recorded change. A write after `flushedIndex` is still on its way to the history. */
function isOutdated(view: ReadView, last: KeyChange, flushedIndex: number): boolean {
  const present = view.get(Kind.kv, last.key) ?? { stamp: 0, value: null, modifyIndex: 0 };
  return present.modifyIndex <= flushedIndex && !isSameVersion(last, present);
}

/** A stamp of 0 stands for no row: tombstones are removed after a while. */
function isSameVersion(
  change: KeyChange,
  { stamp, value }: { stamp: number; value: Uint8Array | null },
): boolean {
  return change.after === null
    ? value === null && (stamp === 0 || stamp === change.stamp)
    : value !== null && stamp === change.stamp;
}

function shown(
  change: KeyChange,
  caller: Caller,
  hasValues: boolean,
): Omit<ShownChange, 'GapAfter' | 'Skipped'> {
  const { key, stamp, atMs, author, before, beforeStamp, after, isNext } = change;
  const named = author ? shownAuthor(author, caller) : stamp < readingMin ? 'consul' : 'unknown';
  return {
    Key: key,
    Time: new Date(atMs).toISOString(),
    Action: actionOf(change),
    Author: caller.permissions.allowsPlain('operator', 'read') ? named : 'hidden',
    Before: before && versionOf(beforeStamp, before, hasValues),
    After: after && versionOf(stamp, after, hasValues),
    GapWithin: !isNext,
  };
}

function actionOf({ before, after, isNext }: KeyChange): ShownChange['Action'] {
  if (after === null) return 'deleted';
  if (before === null) return isNext ? 'created' : 'first seen';
  const [from, to] = [decodeKv(before), decodeKv(after)];
  if (from.session === to.session || !bytesEqual(from.value, to.value)) return 'changed';
  return to.session === '' ? 'unlocked' : 'locked';
}

function versionOf(stamp: number, encoded: Uint8Array, hasValue: boolean): KeyVersion {
  const { value, flags, session } = decodeKv(encoded);
  return {
    Version: stamp,
    Bytes: value.length,
    ...(hasValue && { Value: Buffer.from(value).toString('base64') }),
    Flags: String(flags),
    Locked: session !== '',
  };
}

function migrationNotes(view: ReadView, { key, isPrefix }: HistoryQuery): readonly string[] {
  const rules = phaseRules(view);
  const below = rules.filter(
    ({ of, prefix }) => isPrefix && of === 'kv' && prefix.startsWith(key) && !prefix.startsWith(ownPrefix),
  );
  const isConsuls = [new PhaseTable(rules).ofKey(key), ...below].some(
    (rule) => rule && authorityOf(rule.phase) === 'source',
  );
  return isConsuls
    ? [
        'Until the cutover, the history has only the versions that were replicated from Consul, with the time of their arrival.',
      ]
    : [];
}

/** Below this prefix a migration keeps its own keys, which are never recorded. */
export const ownPrefix = '_gw/';

function concerns({ prefix }: Gap, { key, isPrefix, caller }: HistoryQuery): boolean {
  const mayKnow = (name: string): boolean => prefix === '' || caller.permissions.allows('key', name, 'write');
  return key.startsWith(prefix) ? mayKnow(key) : isPrefix && prefix.startsWith(key) && mayKnow(prefix);
}

function gapNotes(gaps: readonly Gap[]): readonly string[] {
  const more = gaps.length - gapsShown;
  return [
    ...gaps.slice(0, gapsShown).map(gapText),
    ...(more > 0 ? [`There ${more === 1 ? 'is' : 'are'} ${plural(more, 'earlier gap')}.`] : []),
  ];
}

function gapText({ reason, prefix, fromMs, toMs }: Gap): string {
  const [from, to] = [fromMs, toMs].map((ms) => `${new Date(ms).toISOString().slice(0, 19)}Z`);
  const period = fromMs === 0 ? `up to ${to}` : `between ${from} and ${to}`;
  const below = JSON.stringify(prefix);
  return {
    stopped: `Changes ${period} may be missing: this server was stopped, or its history was off. Other servers may have them.`,
    overload: `Some changes ${period} are missing: there were too many at once.`,
    failed: `Changes ${period} may be missing: the history could not be written. This server's log says why.`,
    size: `Some changes ${period} were removed to stay within grapevine.history.max_bytes, first those of busy keys.`,
    disk: `Some changes ${period} are missing: this server's disk was nearly full.`,
    purged: `Changes below ${below} ${period} were purged.`,
    excluded: `Changes below ${below} ${period} were not recorded, because of grapevine.history.exclude.`,
  }[reason];
}
