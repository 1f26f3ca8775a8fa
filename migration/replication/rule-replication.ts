import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { UncopiedKeys } from '../consul/rules/uncopied-keys.ts';
import type { WriteTarget } from '../consul/rules/write-target.ts';
import type { ReplicationCounts } from './committer.ts';
import type { DeleteBreaker } from './delete-breaker.ts';
import type { PartSet } from './follow/part-set.ts';

/** Replicates one rule from Consul, in one timeline and under fixed terms. When either changes, a new replication takes its place. */
export interface RuleReplication {
  readonly rule: PhaseRule;
  readonly timeline: number;
  readonly parts: PartSet;
  /** Only keys have one. */
  readonly breaker?: DeleteBreaker;
  readonly counts: ReplicationCounts;
  /** `total`: undefined while Consul's entries are not counted. `bytes`: of the values of keys. */
  readonly size: { readonly items: number; readonly total: number | undefined; readonly bytes: number };
  readonly uncopied?: UncopiedKeys;
  /** For how long the keys of new leaves may have been at Consul. A scan has found them, and they are not read yet. */
  readonly unreadAgeMs?: number;
  /** Why the copy may differ from Consul although Consul responds. */
  readonly uncertainty: string | undefined;
  /** The part of that which stops a cutover, whatever gates are skipped. */
  readonly doubt?: string | undefined;
  start(): void;
  stop(): Promise<void>;
  /** To be called with the topics of every commit. */
  committed(touched: ReadonlySet<string>): void;
  /** Reads these targets at Consul, and the entries that were relayed to this replica and not compared since. */
  recheck(targets: readonly WriteTarget[], signal: AbortSignal): Promise<void>;
  /** Reads what Consul changes without a write of it, such as the locks of a session that has ended. */
  recheckVolatile(signal: AbortSignal): Promise<void>;
}
