import type { Instant } from '../../kernel/instant.ts';
import type { Replication } from '../../replication/replication.ts';
import type { Replica } from './replica.ts';

/** It is stored rarely. An old value only makes a gateway fetch whole state where the missing entries would have sufficed. */
const intervalMs = 30_000;
const name = 'safe-stamp';

/** Regularly stores the stamp up to which this replica has everything, for the next process on this database. */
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
