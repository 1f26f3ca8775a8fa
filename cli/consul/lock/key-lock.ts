import { setTimeout } from 'node:timers/promises';
import { CommandFailure } from '../../../compat/client/failure.ts';
import type { Api } from '../../../compat/client/api.ts';
import { deleteEntry, readEntries, untilLost, writeEntry } from './entries.ts';
import { Deadline, lockDelayMs, waitMs, type AcquireLimits, type Lock, type LockOptions } from './holding.ts';
import { HeldSession } from './session.ts';

/** Marks an entry as a lock, for all clients of Consul. */
const lockFlags = 0x2ddccbc058a50c18n;

/** A lock with one holder: the session that has acquired `PREFIX/.lock`. */
export class KeyLock implements Lock {
  readonly #api: Api;
  readonly #key: string;
  readonly #options: LockOptions;
  readonly #released = new AbortController();
  #session: HeldSession | undefined;

  constructor(api: Api, options: LockOptions) {
    this.#api = api;
    this.#options = options;
    this.#key = `${options.prefix}/.lock`;
  }

  async acquire({ waitMsMax, signal }: AcquireLimits): Promise<boolean> {
    const deadline = new Deadline(waitMsMax);
    const session = await HeldSession.open(this.#api, this.#options.sessionName, 'release');
    this.#session = session;
    try {
      if (await this.#acquire(session.id, deadline, signal)) return true;
    } catch (error) {
      await session.end();
      if (!signal.aborted) throw error;
      return false;
    }
    await session.end();
    return false;
  }

  async #acquire(session: string, deadline: Deadline, signal: AbortSignal): Promise<boolean> {
    let index: string | undefined;
    for (let attempt = 0; attempt === 0 || !deadline.isOver; attempt++) {
      const { entries, index: seen } = await readEntries(this.#api, this.#key, {
        ...(index === undefined ? {} : { index }),
        waitMs: Math.min(waitMs, deadline.leftMs),
        signal,
      });
      const [entry] = entries;
      if (entry !== undefined && BigInt(entry.Flags) !== lockFlags) {
        throw new CommandFailure('Existing key does not match lock use');
      }
      if (entry?.Session !== undefined && entry.Session !== '') {
        index = seen;
        continue;
      }
      index = undefined;
      if (await writeEntry(this.#api, this.#key, { acquire: session, flags: String(lockFlags) })) return true;
      const [taken] = (await readEntries(this.#api, this.#key, { signal })).entries;
      if ((taken?.Session ?? '') === '') {
        await setTimeout(Math.min(lockDelayMs, deadline.leftMs), undefined, { signal });
      }
    }
    return false;
  }

  lost(): Promise<void> {
    const { signal } = this.#released;
    const options = { recurse: false, retries: this.#options.monitorRetries, signal };
    return untilLost(this.#api, this.#key, options, ([entry]) => entry?.Session === this.#session?.id);
  }

  async release(): Promise<void> {
    this.#released.abort();
    const session = this.#session;
    if (session === undefined) return;
    await writeEntry(this.#api, this.#key, { release: session.id, flags: String(lockFlags) });
    await session.end();
  }

  async cleanUp(): Promise<boolean> {
    const [entry] = (await readEntries(this.#api, this.#key)).entries;
    if (entry === undefined) return true;
    return (entry.Session ?? '') === '' && deleteEntry(this.#api, entry);
  }
}
