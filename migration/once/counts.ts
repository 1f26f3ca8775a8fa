import type { MirrorKind } from '../consul/rules/canonical.ts';

/** What became of the entries of one kind. Each entry that either side has is in exactly one count. */
export type Counts = {
  /** New or changed at the target. */
  copied: number;
  /** Deleted at the target, since Consul proves that it has no such entry. */
  deleted: number;
  unchanged: number;
  /** Not copied, for a reason that the summary has. */
  skipped: number;
  /** Missing at Consul, but not deleted: the proof or the permission is missing. */
  withheld: number;
  /** Written at the target by its clients. */
  kept: number;
  /** Refused by the target, for a reason that the summary has. */
  refused: number;
  /** Another copy wrote a newer version meanwhile. */
  overtaken: number;
};

export type CountsByKind = Record<MirrorKind, Counts>;

export function emptyCounts(): Counts {
  return { copied: 0, deleted: 0, unchanged: 0, skipped: 0, withheld: 0, kept: 0, refused: 0, overtaken: 0 };
}

export function emptyCountsByKind(): CountsByKind {
  return { kv: emptyCounts(), node: emptyCounts(), service: emptyCounts(), check: emptyCounts() };
}
