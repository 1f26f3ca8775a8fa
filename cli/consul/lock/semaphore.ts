import { CommandFailure } from '../../../compat/client/failure.ts';
import { keyPath, type Api } from '../../../compat/client/api.ts';
import { valueOf, type KvEntry } from '../kv/entry.ts';
import { deleteEntry, readEntries, untilLost, writeEntry } from './entries.ts';
import { Deadline, waitMs, type AcquireLimits, type Lock, type LockOptions } from './holding.ts';
import { HeldSession } from './session.ts';
import { semaphoreFlags } from '../../../src/state/kv/semaphore.ts';

/** The value of `PREFIX/.lock`: who is in, by session. */
interface Holders {
  readonly Limit: number;
  readonly Holders: Readonly<Record<string, boolean>>;
}

/**
 * A lock with up to `limit` holders. Each contender acquires `PREFIX/SESSION`, so that it is gone when its session is;
 * the holders are those that wrote themselves into `PREFIX/.lock`.
 */
export class Semaphore implements Lock {
  readonly #api: Api;
  readonly #limit: number;
  readonly #options: LockOptions;
  readonly #released = new AbortController();
  #session: HeldSession | undefined;

  constructor(api: Api, limit: number, options: LockOptions) {
    this.#api = api;
    this.#limit = limit;
    this.#options = options;
  }

  get #lockKey(): string {
    return `${this.#options.prefix}/.lock`;
  }

  get #ownKey(): string {
    return `${this.#options.prefix}/${this.#session?.id}`;
  }

  async acquire({ waitMsMax, signal }: AcquireLimits): Promise<boolean> {
    const deadline = new Deadline(waitMsMax);
    this.#session = await HeldSession.open(this.#api, this.#options.sessionName, 'delete');
    try {
      const query = { acquire: this.#session.id, flags: String(semaphoreFlags) };
      if (!(await writeEntry(this.#api, this.#ownKey, query))) {
        throw new CommandFailure('failed to make contender entry');
      }
      if (await this.#enter(deadline, signal)) return true;
    } catch (error) {
      await this.#session.end();
      if (!signal.aborted) throw error;
      return false;
    }
    await this.#session.end();
    return false;
  }

  async #enter(deadline: Deadline, signal: AbortSignal): Promise<boolean> {
    let index: string | undefined;
    for (let attempt = 0; attempt === 0 || !deadline.isOver; attempt++) {
      const found = await readEntries(this.#api, `${this.#options.prefix}/`, {
        ...(index === undefined ? {} : { index }),
        waitMs: Math.min(waitMs, deadline.leftMs),
        recurse: true,
        signal,
      });
      const { entry, holders } = this.#holdersIn(found.entries);
      if (holders.length >= this.#limit) {
        ({ index } = found);
        continue;
      }
      index = undefined;
      if (await this.#write(entry, [...holders, this.#session?.id ?? ''])) return true;
    }
    return false;
  }

  /** The holders of the semaphore that are still alive. */
  #holdersIn(entries: readonly KvEntry[]): {
    readonly entry: KvEntry | undefined;
    readonly holders: readonly string[];
  } {
    const entry = entries.find(({ Key }) => Key === this.#lockKey);
    if (entry === undefined) return { entry, holders: [] };
    if (BigInt(entry.Flags) !== semaphoreFlags) {
      throw new CommandFailure('Existing key does not match semaphore use');
    }
    const { Limit, Holders } = JSON.parse(valueOf(entry).toString() || '{}') as Partial<Holders>;
    if (Limit !== undefined && Limit !== this.#limit) {
      throw new CommandFailure(`Semaphore limit conflict (lock: ${Limit}, local: ${this.#limit})`);
    }
    const live = new Set(entries.flatMap(({ Session }) => (Session === undefined ? [] : [Session])));
    return { entry, holders: Object.keys(Holders ?? {}).filter((session) => live.has(session)) };
  }

  #write(entry: KvEntry | undefined, holders: readonly string[]): Promise<boolean> {
    const value: Holders = {
      Limit: this.#limit,
      Holders: Object.fromEntries(holders.map((session) => [session, true])),
    };
    const query = { cas: String(entry?.ModifyIndex ?? 0), flags: String(semaphoreFlags) };
    return writeEntry(this.#api, this.#lockKey, query, JSON.stringify(value));
  }

  lost(): Promise<void> {
    const { signal } = this.#released;
    const options = { recurse: true, retries: this.#options.monitorRetries, signal };
    return untilLost(this.#api, `${this.#options.prefix}/`, options, (entries) =>
      this.#holdersIn(entries).holders.includes(this.#session?.id ?? ''),
    );
  }

  async release(): Promise<void> {
    this.#released.abort();
    const session = this.#session;
    if (session === undefined) return;
    for (;;) {
      const { entry, holders } = await this.#read();
      const others = holders.filter((each) => each !== session.id);
      if (others.length === holders.length || (await this.#write(entry, others))) break;
    }
    await this.#api.done('DELETE', keyPath(this.#ownKey));
    await session.end();
  }

  async cleanUp(): Promise<boolean> {
    const { entry, holders } = await this.#read();
    return entry === undefined || (holders.length === 0 && (await deleteEntry(this.#api, entry)));
  }

  async #read() {
    return this.#holdersIn(
      (await readEntries(this.#api, `${this.#options.prefix}/`, { recurse: true })).entries,
    );
  }
}
