import type { Instant } from '../../kernel/instant.ts';
import type { Replication } from '../../replication/replication.ts';
import type { Replica } from './replica.ts';

/** Seldom, since an old value merely makes a gateway fetch whole state where missing entries would do. */
const intervalMs = 30_000;
const name = 'safe-stamp';

/** Stores now and then up to which stamp a replica had everything, for the next run on its database. */
export class SafeStamp {
  readonly #replica: Replica;
  #dueMs: number;

  constructor(replica: Replica, now: Instant) {
    this.#replica = replica;
    this.#dueMs = now.monoMs + intervalMs;
  }

  get stored(): number {
    return Number(this.#replica.getMeta(name) ?? 0);
  }

  storeIfDue(replication: Replication, now: Instant): void {
    if (now.monoMs < this.#dueMs) return;
    this.#dueMs = now.monoMs + intervalMs;
    const stamp = replication.safeStamp(now);
    if (stamp > 0) this.#replica.setMeta(name, String(stamp));
  }
}
