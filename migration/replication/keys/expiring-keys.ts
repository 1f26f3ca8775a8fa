import { batchesOf } from '../../../src/kernel/batches.ts';
import { Task } from '../../../src/kernel/task.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import type { Row } from '../../../src/state/store.ts';
import type { ReplicationDeps } from '../deps.ts';
import { orAborted } from '../errors.ts';
import { restAfter } from '../limits.ts';
import type { CatalogList, ReplicationReader, SessionBehavior } from '../reader/replication-reader.ts';

/** More sessions than this are read by one list. */
const singleReadsMax = 8;
const rememberedMin = 1024;
/** Reading one session costs Consul about as much as this many entries of a list. The value is an estimate. */
const entriesPerSingleRead = 64;

/** Which of the sessions that were asked for were alive, at an index of Consul. */
interface SessionsRead {
  readonly index: number;
  readonly alive: ReadonlySet<string>;
}

interface HeldKey {
  readonly row: Row;
  readonly session: string;
}

/**
 * Knows which keys end with their session, as the results of Celery do. Any number of them may expire at once, so the breaker does
 * not count those deletions. Consul tells a session's behavior only while it is alive, so that is read when a key shows a new holder.
 *
 * A restored Consul lacks sessions too. So only keys of the present timeline count, and only a response that is newer than the key
 * proves the end of its session.
 */
export class ExpiringKeys {
  readonly task: Task;
  readonly #deps: ReplicationDeps;
  readonly #timeline: number;
  /** By session: whether its end deletes its keys. False also if it had ended before it was read. */
  readonly #deletesKeys = new Map<string, boolean>();
  /** The sessions to read, each with the number of new keys that `lasting` has not counted yet. */
  readonly #unread = new Map<string, number>();
  readonly #onLasting: (keys: number) => void;
  #rememberedMax = rememberedMin;
  /** The last list of all sessions. A session never comes back, so the list also serves parts of the keys that are compared later. */
  #list: SessionsRead | undefined;
  /** The lists that are being read. A step has its own reader, and does not wait for the slower one of replication. */
  readonly #listing = new Map<ReplicationReader, Promise<unknown>>();
  /** The sessions that were read singly since the last list, although there were more than `singleReadsMax` at once. */
  #singleReads = 0;

  /** `onLasting`: see `lasting`. */
  constructor(deps: ReplicationDeps, timeline: number, onLasting: (keys: number) => void) {
    this.#onLasting = onLasting;
    this.#deps = deps;
    this.#timeline = timeline;
    this.task = new Task(deps.gateway.clock, {
      round: (stopped) => this.#readHolders(stopped),
      retryMs: deps.limits.doubtMs,
    });
    for (const row of deps.gateway.view.indexed(Kind.kv)) this.#note(row);
  }

  /** To be called with each key that a commit has changed. */
  touched(key: string): void {
    const wasIdle = this.#unread.size === 0;
    this.#note(this.#deps.gateway.view.get(Kind.kv, key));
    if (wasIdle && this.#unread.size > 0) this.task.wake();
  }

  /**
   * How many of these new keys do not end with a session. Only those make up for deletions at the breaker. The keys of a session that
   * is yet to be read go to `onLasting` later.
   */
  lasting(created: readonly { readonly session: string }[]): number {
    const wasIdle = this.#unread.size === 0;
    for (const { session } of created)
      if (session !== '' && !this.#deletesKeys.has(session))
        this.#unread.set(session, (this.#unread.get(session) ?? 0) + 1);
    if (wasIdle && this.#unread.size > 0) this.task.wake();
    return created.filter(({ session }) => session === '' || this.#deletesKeys.get(session) === false).length;
  }

  /** Of keys that are gone at Consul, those whose session had the behavior `delete` and has ended. */
  async expired(
    gone: readonly string[],
    reader: ReplicationReader,
    signal: AbortSignal,
  ): Promise<ReadonlySet<string>> {
    const expiring = gone.flatMap((key) => {
      const row = this.#deps.gateway.view.get(Kind.kv, key);
      const session = this.#holderOf(row);
      return row && session && this.#deletesKeys.get(session) === true ? { row, session } : [];
    });
    const isOpen = (each: HeldKey): boolean => !provesEnd(this.#list, each);
    while (this.#listing.has(reader) && expiring.some(isOpen)) await this.#listing.get(reader);
    const open = new Set(expiring.filter(isOpen));
    const reads = await this.#readAlive(
      [...new Set([...open].map(({ session }) => session))],
      reader,
      signal,
    );
    const ended = expiring.filter((each) => !open.has(each) || provesEnd(reads.get(each.session), each));
    return new Set(ended.map(({ row }) => row.key));
  }

  /** A list is read only when single reads would have cost more since the last one. So the cost for each session is bounded. */
  async #readAlive(
    sessions: readonly string[],
    reader: ReplicationReader,
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, SessionsRead | undefined>> {
    const read = (id?: string): Promise<SessionsRead | undefined> =>
      reader.sessionBehaviors(id, { signal }).then(sessionsRead);
    const isMany = sessions.length > singleReadsMax;
    if (isMany) this.#singleReads += sessions.length;
    if (isMany && this.#singleReads * entriesPerSingleRead > this.#deletesKeys.size) {
      this.#singleReads = 0;
      const listing = read().then((list) => (this.#list = list));
      const forget = (): boolean => this.#listing.delete(reader);
      this.#listing.set(reader, listing.then(forget, forget));
      const list = await listing;
      return new Map(sessions.map((id) => [id, list]));
    }
    const reads = new Map<string, SessionsRead | undefined>();
    for (const batch of batchesOf(sessions, singleReadsMax))
      await Promise.all(batch.map(async (id) => reads.set(id, await read(id))));
    return reads;
  }

  #holderOf(row: Row | undefined): string | undefined {
    return row?.value && row.timeline === this.#timeline ? (row.ix ?? undefined) : undefined;
  }

  #note(row: Row | undefined): void {
    const session = this.#holderOf(row);
    if (session === undefined || this.#deletesKeys.has(session)) return;
    const twin = getSession(this.#deps.gateway.view, session);
    if (twin === undefined) this.#unread.set(session, this.#unread.get(session) ?? 0);
    else this.#remember(session, sessionValue(twin).behavior === 'delete');
  }

  #remember(session: string, deletesKeys: boolean): void {
    if (this.#deletesKeys.size >= this.#rememberedMax) {
      const holders = new Set(Array.from(this.#deps.gateway.view.indexed(Kind.kv), ({ ix }) => ix));
      for (const id of this.#deletesKeys.keys()) if (!holders.has(id)) this.#deletesKeys.delete(id);
      this.#rememberedMax = Math.max(rememberedMin, 2 * this.#deletesKeys.size);
    }
    this.#deletesKeys.set(session, deletesKeys);
  }

  async #readHolders(signal: AbortSignal): Promise<number> {
    const { reader, limits, paused } = this.#deps;
    await orAborted(paused(), signal);
    const sessions = [...this.#unread.keys()];
    if (sessions.length === 0) return Infinity;
    const lists = await readSessions(sessions, reader, signal);
    const deleting = new Set(
      lists.flatMap(({ items }) => items.flatMap((each) => (each.deletesKeys ? each.id : []))),
    );
    for (const session of sessions) {
      if (!deleting.has(session)) this.#onLasting(this.#unread.get(session) ?? 0);
      this.#unread.delete(session);
      this.#remember(session, deleting.has(session));
    }
    const bytes = lists.reduce((sum, list) => sum + list.bytes, 0);
    await this.#deps.gateway.clock.sleep(restAfter(bytes, limits), signal);
    return 0;
  }
}

/** Undefined: the response may lack sessions that are alive. */
function sessionsRead({ meta, items }: CatalogList<SessionBehavior>): SessionsRead | undefined {
  if (meta.filtered || !meta.knownLeader) return undefined;
  return { index: meta.index ?? 0, alive: new Set(items.map(({ id }) => id)) };
}

function provesEnd(read: SessionsRead | undefined, { row, session }: HeldKey): boolean {
  return read !== undefined && read.index > row.stamp && !read.alive.has(session);
}

function readSessions(
  ids: readonly string[],
  reader: ReplicationReader,
  signal: AbortSignal,
): Promise<readonly CatalogList<SessionBehavior>[]> {
  const asked = ids.length > singleReadsMax ? [undefined] : ids;
  return Promise.all(asked.map((id) => reader.sessionBehaviors(id, { signal })));
}
