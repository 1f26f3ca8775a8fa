import type { Instant } from '../../kernel/instant.ts';
import type { Replica } from '../replica/replica.ts';

const metaName = 'complete';
/** '1' from the first transaction of an empty database until it is complete. A repair makes a database incomplete too. */
const firstFetchName = 'first-fetch';

/** Why a gateway serves no data yet. */
export const incompleteText =
  'this gateway does not have the data of its datacenter yet: it has joined no other gateway, or is still fetching';

/**
 * Whether this database has ever had all the data of its datacenter. Until then "not found" and short lists would be wrong
 * answers, and so would decisions in a zone that the gateway owned before it lost its disk.
 *
 * A gateway is complete once it has founded the datacenter, or has all that a complete gateway had. It stays so, however long it
 * is cut off later. Databases of releases without this mark count as complete if they know the root zone.
 */
export class Completeness {
  readonly #replica: Replica;
  #isComplete: boolean;
  #isStored: boolean;

  constructor(replica: Replica) {
    const stored = replica.getMeta(metaName);
    this.#replica = replica;
    this.#isComplete = stored === undefined ? this.#isFounded : stored === '1';
    this.#isStored = stored !== undefined || this.#isComplete;
    replica.zonesPaused = !this.#isComplete;
    replica.isFirstFetch =
      !this.#isComplete && (stored === undefined || replica.getMeta(firstFetchName) === '1');
  }

  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** To be called in each transaction. `hasAll`: this gateway lacks nothing. Returns whether the gateway is complete from now on. */
  update(hasAll: boolean, now: Instant): boolean {
    if (this.#isComplete) return false;
    this.#isComplete = hasAll && this.#isFounded && this.#replica.lostDots === undefined;
    if (this.#isComplete || !this.#isStored) {
      this.#replica.setMeta(metaName, this.#isComplete ? '1' : '0');
      this.#replica.setMeta(firstFetchName, this.#isComplete ? '0' : '1');
    }
    this.#isStored = true;
    if (!this.#isComplete) return false;
    this.#replica.endFirstFetch(now);
    this.#replica.zonesPaused = false;
    this.#replica.runFollowUps(now);
    return true;
  }

  get #isFounded(): boolean {
    return this.#replica.zones.some(({ prefix }) => prefix === '');
  }
}
