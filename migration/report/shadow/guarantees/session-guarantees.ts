import { LRUCache } from 'lru-cache';
import type { ScopeKey } from '../../evidence/snapshot.ts';

/** What a client did with one key. Times are monotonic milliseconds of this gateway. */
interface ClientKey {
  readonly at: ScopeKey;
  /** The newest version that a read showed, and when that read had ended. */
  readVersion: number;
  readEndMs: number;
  /** The newest version that the client wrote, and when that write had ended. */
  wroteVersion: number;
  wroteEndMs: number;
}

/** The index that a client was shown last for one question. */
interface ClientIndex {
  readonly at: ScopeKey;
  index: number;
  endMs: number;
}

/** Whether each guarantee was violated; undefined: there was nothing to check it against. */
export interface ReadChecks {
  readonly readYourWrites: boolean | undefined;
  readonly monotonicReads: boolean | undefined;
}

/** Pairs of a client and a key. The value is an estimate. */
const rememberedMax = 50_000;

/**
 * Checks the session guarantees of Bayou for reads of single keys, and that X-Consul-Index does not fall. A client is a
 * token from an address: several processes of one host with one token count as one, which is stricter than they may ask
 * for, never laxer. A read is checked only against operations that had ended before it began.
 */
export class SessionGuarantees {
  readonly #keys: LRUCache<string, ClientKey>;
  readonly #indexes: LRUCache<string, ClientIndex>;

  /** `onForgotten` is called with the rule of what had to make room. */
  constructor(onForgotten: (at: ScopeKey) => void, sizeMax = rememberedMax) {
    const dispose = ({ at }: { at: ScopeKey }, _: string, why: string) => why === 'evict' && onForgotten(at);
    // With `max`, every gateway would allocate all of the room at its start.
    const options = { maxSize: sizeMax, sizeCalculation: () => 1, dispose };
    this.#keys = new LRUCache<string, ClientKey>(options);
    this.#indexes = new LRUCache<string, ClientIndex>(options);
  }

  wrote(client: string, at: ScopeKey, key: string, version: number, endMs: number): void {
    const known = this.#clientKey(client, at, key);
    if (version <= known.wroteVersion) return;
    known.wroteVersion = version;
    known.wroteEndMs = endMs;
  }

  read(
    client: string,
    at: ScopeKey,
    key: string,
    version: number,
    startMs: number,
    endMs: number,
  ): ReadChecks {
    const known = this.#clientKey(client, at, key);
    const { readVersion, readEndMs, wroteVersion, wroteEndMs } = known;
    if (version >= readVersion) {
      known.readVersion = version;
      known.readEndMs = endMs;
    }
    return {
      readYourWrites: wroteVersion > 0 && wroteEndMs <= startMs ? version < wroteVersion : undefined,
      monotonicReads: readEndMs >= 0 && readEndMs <= startMs ? version < readVersion : undefined,
    };
  }

  /** Whether X-Consul-Index of a question is lower than before; undefined: there is nothing to check it against. */
  index(
    client: string,
    at: ScopeKey,
    questionId: string,
    index: number,
    startMs: number,
    endMs: number,
  ): boolean | undefined {
    const id = `${client}\n${questionId}`;
    const before = this.#indexes.get(id);
    if (before === undefined) {
      this.#indexes.set(id, { at, index, endMs });
      return undefined;
    }
    const hasFallen = before.endMs <= startMs ? index < before.index : undefined;
    // After a fall the client goes on from the lower index, as Consul's documentation tells it to.
    if (hasFallen === true || index >= before.index) {
      before.index = index;
      before.endMs = endMs;
    }
    return hasFallen;
  }

  /** Forgets all clients, because versions from another timeline or another owner cannot be compared. */
  clear(): void {
    this.#keys.clear();
    this.#indexes.clear();
  }

  #clientKey(client: string, at: ScopeKey, key: string): ClientKey {
    const id = `${client}\n${key}`;
    const earlier = this.#keys.get(id);
    if (earlier !== undefined) return earlier;
    const made = { at, readVersion: 0, readEndMs: -1, wroteVersion: 0, wroteEndMs: -1 };
    this.#keys.set(id, made);
    return made;
  }
}
