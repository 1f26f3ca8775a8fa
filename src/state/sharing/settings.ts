import { Kind } from '../kinds.ts';
import type { Row, RowView } from '../store.ts';
import { decodeValue } from '../values.ts';

// What this datacenter shares with others and what it follows of theirs, as registers (docs/datacenters.md).

/** The unit of following. Each is compared by itself and has its own age. `prefix` is '' unless it is of keys. */
export interface Feed {
  readonly of: 'acl' | 'keys' | 'services';
  readonly prefix: string;
}

export const aclFeed: Feed = { of: 'acl', prefix: '' };
export const servicesFeed: Feed = { of: 'services', prefix: '' };

/** In a list of services it stands for all of them. */
export const allServices = '*';

export interface Shares {
  readonly keys: readonly string[];
  /** In lower case. */
  readonly services: readonly string[];
  readonly acl: boolean;
}

/** What a follower must know to respond as the home would. */
export interface HomeFacts {
  /** The services that the copy covers. Empty for other feeds. */
  readonly services: readonly string[];
  /** The id of the cluster whose ACLs are in force at home; `off`; or `consul` while those of the Consul that is being migrated are. */
  readonly acls: string;
  readonly defaultPolicy: 'allow' | 'deny';
  readonly keyListPolicy: boolean;
}

export interface Follow {
  /** Name of the datacenter. */
  readonly home: string;
  readonly feed: Feed;
  /** The home's cluster id when the operator gave the command. A home with another one was rebuilt. */
  readonly cluster: string;
  /** The first complete copy bootstraps this datacenter's ACLs. False during a migration, whose import does that. */
  readonly bootstraps: boolean;
  /** Null until the copy has been complete once. */
  readonly facts: HomeFacts | null;
}

/** A `Follow` with the log entry that wrote it. */
export interface StoredFollow extends Follow, Pick<Row, 'origin' | 'seq'> {
  readonly id: string;
}

export interface Size {
  readonly rows: number;
  readonly bytes: number;
}

export interface CopyProgress extends Size {
  /** The copy has everything that the home had at this time, by the writer's wall clock. 0: it never had. */
  readonly asOfMs: number;
  /** Rows that were not written because they are malformed, and what is wrong with one of them. */
  readonly skipped: number;
  readonly skippedWhy: string;
  /** Why the copy does not advance; '' while it does. */
  readonly problem: string;
  /** The fullest of the size budgets that apply to it, from 0 to 1. */
  readonly budgetUse: number;
}

/** One register for all copies, which their writer renews about once a second. */
export interface Progress {
  readonly writtenMs: number;
  readonly copies: Readonly<Record<string, CopyProgress>>;
}

export const sharesKey = 'shares';
const followKeys = 'follow/';

export function copyId({ home, feed }: Pick<Follow, 'home' | 'feed'>): string {
  return `${home}/${feed.of}/${feed.prefix}`;
}

export function followKey(id: string): string {
  return followKeys + id;
}

export function feedText({ of, prefix }: Feed): string {
  return of === 'keys' ? `the keys ${JSON.stringify(prefix)}` : of === 'acl' ? 'the ACLs' : 'services';
}

export function sharesOf(view: RowView): Shares {
  const value = view.get(Kind.sharing, sharesKey)?.value;
  return value ? decodeValue<Shares>(value) : { keys: [], services: [], acl: false };
}

const none: readonly StoredFollow[] = [];
const decodedFollows = new WeakMap<RowView, { index: number; follows: readonly StoredFollow[] }>();

/** Every write and read of a key asks for this, so the list is decoded once per change. */
export function followsOf(view: RowView): readonly StoredFollow[] {
  const index = view.tableIndex(Kind.sharing);
  if (index === 0) return none;
  const existing = decodedFollows.get(view);
  if (existing?.index === index) return existing.follows;
  const follows = readFollows(view);
  decodedFollows.set(view, { index, follows });
  return follows;
}

/** As `followsOf`, for a command that changes them. */
export function readFollows(view: RowView): readonly StoredFollow[] {
  return [...view.range(Kind.sharing, followKeys, 'follow0')].flatMap(({ key, value, origin, seq }) =>
    value === null ? [] : { ...decodeValue<Follow>(value), id: key.slice(followKeys.length), origin, seq },
  );
}

/** The copy that holds this key, or all keys with this prefix. */
export function followOfKey(view: RowView, key: string): StoredFollow | undefined {
  return followsOf(view).find(({ feed }) => feed.of === 'keys' && key.startsWith(feed.prefix));
}

/** A copy that holds any key with this prefix. */
export function followInTree(view: RowView, prefix: string): StoredFollow | undefined {
  return followsOf(view).find(({ feed }) => feed.of === 'keys' && overlap(feed.prefix, prefix));
}

export function followOfAcls(view: RowView): StoredFollow | undefined {
  return followsOf(view).find(({ feed }) => feed.of === 'acl');
}

export function followOfServices(view: RowView, home: string): StoredFollow | undefined {
  return followsOf(view).find((each) => each.feed.of === 'services' && each.home === home);
}

export function overlap(a: string, b: string): boolean {
  return a.startsWith(b) || b.startsWith(a);
}

export function covers(services: readonly string[], name: string): boolean {
  return services.includes(allServices) || services.includes(name.toLowerCase());
}

const noProgress: Progress = { writtenMs: 0, copies: {} };
const decodedProgress = new WeakMap<RowView, { index: number; progress: Progress }>();

export function progressOf(view: RowView): Progress {
  const index = view.tableIndex(Kind.copyAges);
  const existing = decodedProgress.get(view);
  if (existing?.index === index) return existing.progress;
  const value = view.get(Kind.copyAges, '')?.value;
  const progress = value ? decodeValue<Progress>(value) : noProgress;
  decodedProgress.set(view, { index, progress });
  return progress;
}

/**
 * The age of a copy at a gateway that is `lagMs` behind its writer; undefined before it was complete. The wall clocks of the two may
 * differ, so the age is also worked out without them, and the greater result counts.
 */
export function copyAgeMs(view: RowView, id: string, nowMs: number, lagMs: number): number | undefined {
  const { writtenMs, copies } = progressOf(view);
  const asOfMs = copies[id]?.asOfMs ?? 0;
  return asOfMs === 0 ? undefined : Math.round(Math.max(nowMs - asOfMs, writtenMs - asOfMs + lagMs, 0));
}
