import type { Leaf } from '../../consul/rules/leaves.ts';
import type { UncopiedKey } from '../../consul/rules/uncopied-keys.ts';
import type { AbsenceIgnored } from '../rules/leaf-decision.ts';
import type { DecodedList } from '../reader/decode-list.ts';
import type { StoredCache } from './stored-cache.ts';

/** Deletes that the mass-delete breaker holds back until an operator answers. */
export interface BreakerQuestion {
  /** A leaf's name, or the catalog. */
  readonly where: string;
  readonly deletes: number;
  /** How many entries the place has, including those to be deleted. */
  readonly live: number;
  readonly examples: readonly string[];
  readonly keys: readonly string[];
  /** Wall clock, milliseconds. */
  readonly sinceMs: number;
}

/** One leaf of a rule, and how far its copying is. Times are monotonic milliseconds unless said otherwise. */
export class LeafState implements Leaf {
  readonly prefix: string;
  readonly tree: boolean;
  /** The index of the last response that was compared. 0: the next request does not block. */
  index = 0;
  items = 0;
  /** Rows that this replica had at the last comparison, tombstones included. */
  rows = Infinity;
  /** Size of the values. */
  bytes = 0;
  /** Digest of the names in the last response. */
  names = '';
  /** Keys that the clients of the fleet wrote. */
  kept = 0;
  /** Keys that cannot be copied. */
  skipped: readonly UncopiedKey[] = [];
  /** Consul takes no request that names its keys. */
  isUnnameable = false;
  /** Keys that the last response lacked without a proof that they are deleted. */
  unproved = 0;
  /** Keys that are deleted at Consul, and that an operator has told the gateways to keep. */
  forbidden = 0;
  /** Why keys that were missing from the last response were not judged. Null: they were judged. */
  absenceIgnored: AbsenceIgnored | null = null;
  /** Keys whose lock a session holds. */
  locks: readonly string[] = [];
  /** Everything was compared at least once in this timeline, by this process or an earlier one. */
  compared = false;
  /** When the last response that was fully compared was asked for. -1: not by this process. */
  comparedAtMs = -1;
  /** A step waits for this leaf, so it is compared at once. */
  isDue = false;
  /** When one of its keys was last written here. */
  touchedAtMs = Number.NEGATIVE_INFINITY;
  /** When Consul last responded for this leaf. */
  heardAtMs = 0;
  /** When the last response was asked for, and when it came. */
  askedAtMs = 0;
  arrivedAtMs = 0;
  /** Size of the last response's body. */
  answerBytes = 0;
  /** Since when Consul may have a change that is not here yet. */
  pendingSinceMs: number | undefined;
  /** The number of recent changes, which fades. */
  score = 0;
  /** Whether the leaf has a blocking query. Other leaves are polled. */
  hot = false;
  changedAtMs = Number.NEGATIVE_INFINITY;
  /** How many answers in a row had changed by nothing but dual writes, which gateways store themselves. */
  echoes = 0;
  /** Time of this process that one comparison takes. */
  costMs = 0;
  problem: string | undefined;
  /**
   * The last key of the deletions that the breaker delays. While this gateway is deleting that key itself, the operator is not
   * asked.
   */
  lastDelayed: string | undefined;
  question: BreakerQuestion | undefined;
  /** How many deletes an operator let through, and the keys whose deletion an operator forbade. */
  allowed = 0;
  denied: ReadonlySet<string> = new Set();
  /** Other leaves cover its keys now. */
  isReplaced = false;
  /** Its part of the cursor, where that was made since the last change. */
  encoded: string | undefined;
  cache: StoredCache | undefined;
  /** The last response, kept for a leaf that is looked at often. */
  lastList: DecodedList | undefined;
  /** Aborts the request that is under way, so that the next one begins. */
  interrupt: () => void = () => undefined;

  constructor(prefix: string, tree: boolean) {
    this.prefix = prefix;
    this.tree = tree;
  }

  covers(key: string): boolean {
    return this.tree ? key.startsWith(this.prefix) : key === this.prefix;
  }

  /** Whether the last comparison decided every key. */
  get isCertain(): boolean {
    const isJudged = this.compared && this.unproved === 0 && this.absenceIgnored === null;
    return isJudged && this.problem === undefined && this.lastDelayed === undefined;
  }

  get name(): string {
    return this.tree ? `${this.prefix}*` : this.prefix;
  }
}
