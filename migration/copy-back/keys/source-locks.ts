import { renderJsonString } from '../../../compat/wire/go-json.ts';
import { base64 } from '../../../compat/wire/kv-json.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { getKv } from '../../../src/state/kv/kv.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { decodeKv } from '../../../src/state/values.ts';
import { readKey } from '../../source/read/read-key.ts';
import { entryOf, readTxnAnswer, txnBody, type IndexCheck } from '../../source/write/consul-txn.ts';
import { sameContent, type Content } from '../rules/verdict.ts';
import { keepWritten } from './copy-back-store.ts';
import { contentOf } from './key-verdicts.ts';
import { Trouble, type SourceContinuityOptions } from './source-continuity.ts';

/** A key whose lock a session holds. */
export interface HeldLock {
  readonly key: string;
  readonly session: string;
}

export type SourceLocksOptions = Pick<
  SourceContinuityOptions,
  'gateway' | 'rule' | 'source' | 'token' | 'store' | 'isOwn'
>;

/**
 * The locks of one rule at the source. While the gateways decide its keys, no session holds one there: the end of the session
 * would change the key. For the way back each session takes there what it holds here. It can if the source has it too, as it has
 * all sessions that were made while it decided any key.
 */
export class SourceLocks {
  readonly #options: SourceLocksOptions;
  /** Locks at the source that are to be released there. */
  #toRelease: readonly HeldLock[] = [];
  #taken: readonly HeldLock[] = [];
  /** By key that may be locked at the source: what it may be there once the session has ended. Null: deleted. */
  readonly #leftBehind = new Map<string, readonly (Content | null)[]>();

  constructor(options: SourceLocksOptions) {
    this.#options = options;
    // The source has these locks, too, after a cutover, or after a way back in which this gateway crashed.
    for (const lock of locksBelow(options.gateway.view, options.rule.prefix)) this.#note(lock);
  }

  /** Whether only its lock has changed a key at the source. That is no write past the gateways, whatever its index. */
  explains(key: string, there: Content | null): boolean {
    const isThere = (left: Content | null): boolean =>
      left === null || there === null ? left === there : sameContent(left, there);
    return this.#leftBehind.get(key)?.some(isThere) === true;
  }

  #note({ key, session }: HeldLock): void {
    const { view } = this.#options.gateway;
    const row = getSession(view, session);
    const deletes = row !== undefined && sessionValue(row).behavior === 'delete';
    const contents = [contentOf(view.get(Kind.kv, key)), ...(deletes ? [null] : [])];
    const added = contents.filter((content) => !this.explains(key, content));
    this.#leftBehind.set(key, [...(this.#leftBehind.get(key) ?? []), ...added]);
  }

  get hasToRelease(): boolean {
    return this.#toRelease.length > 0;
  }

  /** To be called with each lock that a comparison finds at the source: it is released, unless it was taken for a way back. */
  found(lock: HeldLock): void {
    if (!this.#taken.some(({ key }) => key === lock.key)) this.#toRelease = [...this.#toRelease, lock];
  }

  /**
   * Takes every lock of the rule at the source, with the session that holds it here. The keys must have been copied.
   * `mayLose`: those that cannot be taken there are left out.
   * @throws Trouble naming a lock that cannot be taken there
   */
  async take(termCheck: IndexCheck, mayLose: boolean): Promise<void> {
    const { gateway, rule, isOwn } = this.#options;
    for (const lock of locksBelow(gateway.view, rule.prefix)) {
      if (!isOwn(lock.key)) continue;
      const problem = isAtSource(gateway.view, lock.session)
        ? // oxlint-disable-next-line no-await-in-loop -- few
          await this.#write(termCheck, 'lock', lock)
        : `the source does not know session ${lock.session}`;
      if (problem === undefined) this.#taken = [...this.#taken, lock];
      else if (!mayLose) {
        throw new Trouble(`the lock ${JSON.stringify(lock.key)} cannot be taken at the source: ${problem}`);
      }
    }
  }

  /** The way back was called off: what was taken for it is to be released at the source. */
  callOff(): void {
    this.#toRelease = [...this.#toRelease, ...this.#taken];
    this.#taken = [];
  }

  async release(termCheck: IndexCheck): Promise<void> {
    for (let lock = this.#toRelease[0]; lock !== undefined; lock = this.#toRelease[0]) {
      // Where the source refuses, the key has changed there. The next comparison finds the lock if it is still there.
      // oxlint-disable-next-line no-await-in-loop -- few
      await this.#write(termCheck, 'unlock', lock);
      // Only now: without an answer it is tried again.
      this.#toRelease = this.#toRelease.slice(1);
    }
  }

  /** Resolves to why the source refuses; undefined: it is done. */
  async #write(
    termCheck: IndexCheck,
    verb: 'lock' | 'unlock',
    { key, session }: HeldLock,
  ): Promise<string | undefined> {
    const { gateway, source, token, store } = this.#options;
    const index = (verb === 'lock' ? store.written(key) : undefined) ?? (await this.#indexOf(key));
    if (typeof index === 'string') return index;
    const row = getKv(gateway.view, key);
    if (row === undefined || row.value === null || index === 0) return 'the key is gone';
    const { value, flags } = decodeKv(row.value);
    this.#note({ key, session });
    const name = renderJsonString(key);
    const op = `{"KV":{"Verb":"${verb}","Key":${name},"Value":"${base64(value)}","Flags":${flags},"Session":"${session}"}}`;
    const body = txnBody([termCheck, { key, index }], [op], []);
    const answer = await source.ask({ method: 'PUT', path: '/v1/txn', token, body });
    if (answer.kind !== 'answer') throw new Trouble(answer.why);
    const said = readTxnAnswer(answer.status, answer.body.toString());
    if (said.kind === 'other') return `${answer.status} ${answer.body.toString().slice(0, 200)}`;
    if (said.kind === 'failed') return said.errors.map(({ what }) => what).join('; ');
    const written = said.results
      .map((result) => entryOf(result, value))
      .findLast((entry) => entry?.key === key);
    if (written !== undefined) await store.write(keepWritten(key, written.modifyIndex));
    if (verb === 'unlock') this.#leftBehind.delete(key);
    return undefined;
  }

  /** The index that the key is to have at the source; 0: it is missing. Text: why the source never tells. */
  async #indexOf(key: string): Promise<number | string> {
    const { source, token, store } = this.#options;
    const reading = await readKey(source, token, key);
    if (reading.kind === 'trouble') {
      if (reading.denied || reading.unnameable === true) return reading.why;
      throw new Trouble(reading.why);
    }
    if (reading.kind !== 'entry') return 0;
    const { entry } = reading;
    return this.explains(key, entry) ? entry.modifyIndex : (store.written(key) ?? entry.modifyIndex);
  }
}

/** The keys below a prefix whose lock a session holds, as a replica has them. */
export function locksBelow(view: ReadView, prefix: string): readonly HeldLock[] {
  const locks: HeldLock[] = [];
  for (const { key, value, ix } of view.indexed(Kind.kv)) {
    if (value !== null && ix !== null && ix !== '' && key.startsWith(prefix))
      locks.push({ key, session: ix });
  }
  return locks;
}

/** Whether the source has a session, too: its end there is its end here. */
export function isAtSource(view: ReadView, session: string): boolean {
  const row = getSession(view, session);
  return row !== undefined && sessionValue(row).paired === true;
}
