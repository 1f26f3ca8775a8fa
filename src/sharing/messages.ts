import { feedSchema } from '../node/requests/sharing-schema.ts';
import { sharedMax } from '../state/sharing/commands.ts';
import type { Feed, HomeFacts } from '../state/sharing/settings.ts';
import {
  anyText,
  bytes,
  finite,
  flag,
  list,
  nullable,
  oneOf,
  optional,
  struct,
  text,
  uint,
  union,
} from '../wire/schema.ts';
import { bucketsMax } from './digests.ts';

// The two calls of a follower to a gateway at home. The home keeps no cursor and no queue for it.
//
//   watch(digest)                  ->                          held for up to a second while the digests are equal
//                                  <-  the sums of all buckets
//   fetch(keys and hashes of the
//         buckets that differ)     ->
//                                  <-  the rows that differ, and the keys that are gone

export interface Watch {
  readonly kind: 'watch';
  readonly feed: Feed;
  /** From the last reply that the follower has used; '' for none. */
  readonly run: string;
  /** The reply must show all that was committed at home before the call. */
  readonly isConsistent: boolean;
  readonly waitMs: number;
  readonly sum: number;
  readonly rows: number;
}

export interface Watched {
  readonly cluster: string;
  /** Names one gateway's view of one feed. It changes with a restart and with `facts`. */
  readonly run: string;
  /** Null if the call named this run. */
  readonly facts: HomeFacts | null;
  /** The reply shows all commits up to this long after the call arrived. Negative at a gateway that is behind. */
  readonly freshMs: number;
  /** Empty if the digests are equal. */
  readonly sums: readonly number[];
  /** All rows that differ, if the home had the follower's digest lately and they are few. No fetch is needed then. */
  readonly changes: Fetched | null;
}

export interface HeldBucket {
  readonly bucket: number;
  readonly keys: readonly string[];
  readonly hashes: readonly number[];
}

export interface Fetch {
  readonly kind: 'fetch';
  readonly feed: Feed;
  readonly run: string;
  readonly buckets: number;
  readonly held: readonly HeldBucket[];
  readonly rowsMax: number;
  readonly bytesMax: number;
}

export interface FeedRow {
  readonly key: string;
  readonly value: Uint8Array;
}

export interface Fetched {
  readonly rows: readonly FeedRow[];
  /** The held keys that the home lacks. This list is never cut short. */
  readonly gone: readonly string[];
  /** How many more rows differ, and in which buckets. */
  readonly leftOut: number;
  readonly unfinished: readonly number[];
}

export const fetchRowsMax = 500;
export const fetchBytesMax = 1024 * 1024;
export const watchMsMax = 1000;

const id = text(128);
const key = anyText;
const bucket = uint(bucketsMax);
const keysMax = 1_000_000;

export const requestSchema = union<Watch | Fetch>({
  watch: [
    1,
    struct<Omit<Watch, 'kind'>>({
      feed: feedSchema,
      run: id,
      isConsistent: flag,
      waitMs: uint(),
      sum: uint(),
      rows: uint(),
    }),
  ],
  fetch: [
    2,
    struct<Omit<Fetch, 'kind'>>({
      feed: feedSchema,
      run: id,
      buckets: bucket,
      held: list(
        struct<HeldBucket>({ bucket, keys: list(key, keysMax), hashes: list(uint(), keysMax) }),
        bucketsMax,
      ),
      rowsMax: uint(),
      bytesMax: uint(),
    }),
  ],
});

export const fetchedSchema = struct<Fetched>({
  rows: list(struct<FeedRow>({ key, value: bytes(16 * 1024 * 1024) }), fetchRowsMax),
  gone: list(key, keysMax),
  leftOut: uint(),
  unfinished: list(bucket, bucketsMax),
});

export const watchedSchema = struct<Watched>({
  cluster: id,
  run: id,
  facts: nullable(
    struct<HomeFacts>({
      services: list(text(1024), sharedMax),
      acls: id,
      defaultPolicy: oneOf('allow', 'deny'),
      keyListPolicy: flag,
    }),
  ),
  freshMs: finite,
  sums: list(uint(), bucketsMax),
  changes: optional(nullable(fetchedSchema), null),
});
