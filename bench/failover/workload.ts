import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import type { FleetAnswer } from '../../test/support/fleet-client.ts';
import type { ClusterAgent } from '../../test/support/server-cluster.ts';
import { until } from '../../test/support/until.ts';

/** The TTL of a session, the time between its renewals, and the time until a client tries the next server. */
export const ttlMs = 10_000;
const renewMs = 2000;
const timeoutMs = 1000;

/** What the clients noticed. */
export interface Noticed {
  /** The longest time without an acknowledged write. */
  readonly gapMs: number;
  readonly writes: number;
  /** How many of the locks, one for each server, their first holder kept. */
  readonly locksKept: number;
  /** When and why each of the others was lost. */
  readonly lostLocks: readonly string[];
  /** Broken promises: lost writes, increments that were counted twice, locks with two holders. */
  readonly problems: readonly string[];
}

/** A time in which a client may believe that it holds a lock. */
interface Holding {
  readonly lock: string;
  readonly fromMs: number;
  untilMs: number;
}

type Ask = (method: string, path: string, body?: string) => Promise<FleetAnswer | undefined>;

/**
 * Clients of a cluster that loses servers: writers, counters that use `?cas=`, holders of locks and their rivals. One of
 * each kind begins at each server, so that luck does not decide whose server is lost.
 */
export class Workload {
  readonly #servers: readonly ClusterAgent[];
  readonly #running: Promise<void>[] = [];
  /** When each key was acknowledged. */
  readonly #writes = new Map<string, number>();
  /** The place in the counter's list that each acknowledged increment got, by its id. */
  readonly #increments = new Map<string, number>();
  readonly #holdings: Holding[] = [];
  readonly #lostLocks = new Map<string, { readonly why: string; readonly atMs: number }>();
  #isOver = false;

  constructor(servers: readonly ClusterAgent[]) {
    this.#servers = servers;
  }

  async start(): Promise<void> {
    const places = [...this.#servers.keys()];
    await until(async () => (await this.#client(0)('PUT', 'kv/counter', '[]'))?.text === 'true');
    for (const at of places) this.#running.push(this.#contend(`lock${at}`, at, true));
    await until(() => this.#holdings.length === places.length);
    for (const at of places)
      this.#running.push(this.#contend(`lock${at}`, at + 1, false), this.#write(at), this.#count(at));
  }

  /** Notes a write that somebody else made. Its value must be its key. */
  acknowledged(key: string): void {
    this.#writes.set(key, performance.now());
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }

  /** Stops the clients, and compares what they were told with what each server has. */
  async finish(sinceMs: number): Promise<Noticed> {
    const endMs = performance.now();
    await this.stop();
    const within = [...this.#writes.values()].filter((ms) => ms > sinceMs && ms < endMs);
    const times = [sinceMs, ...within.toSorted((a, b) => a - b), endMs];
    const problems = (await Promise.all(this.#servers.map((server) => this.#lostAt(server)))).flat();
    const doubled = this.#increments.size - new Set(this.#increments.values()).size;
    if (doubled > 0) problems.push(`${doubled} compare-and-sets succeeded on a version that was replaced`);
    for (const a of this.#holdings) {
      const overlaps = (b: Holding): boolean => b.fromMs > a.fromMs && b.fromMs < a.untilMs;
      if (this.#holdings.some((b) => b.lock === a.lock && overlaps(b)))
        problems.push(`${a.lock} had two holders`);
    }
    return {
      gapMs: Math.max(...times.slice(1).map((ms, i) => ms - must(times[i]))),
      writes: this.#writes.size,
      locksKept: this.#servers.length - this.#lostLocks.size,
      lostLocks: [...this.#lostLocks].map(
        ([lock, { why, atMs }]) => `${lock} was lost after ${Math.round((atMs - sinceMs) / 1000)} s: ${why}`,
      ),
      problems,
    };
  }

  async #lostAt(server: ClusterAgent): Promise<readonly string[]> {
    const state = await server.keys('', 'recurse&consistent');
    const counted = new Set(JSON.parse(state.get('counter')?.value ?? '[]') as string[]);
    const lost = [
      ...[...this.#writes.keys()].filter((key) => state.get(key)?.value !== key),
      ...[...this.#increments.keys()].filter((id) => !counted.has(id)),
    ];
    return lost.length === 0
      ? []
      : [`${server.name} lacks ${lost.length} acknowledged writes, such as ${lost[0]}`];
  }

  /** A client that stays with one server. After no answer or an error it repeats the request at the next, once round. */
  #client(first: number): Ask {
    const servers = this.#servers;
    let at = first;
    return async (method, path, body) => {
      for (const last = at + servers.length; at < last; at++) {
        const answer = await must(servers[at % servers.length])
          .ask(method, `/v1/${path}`, body, AbortSignal.timeout(timeoutMs))
          .catch(() => undefined);
        if (answer?.status === 200 || answer?.status === 404) return answer;
      }
      return undefined;
    };
  }

  async #write(first: number): Promise<void> {
    const ask = this.#client(first);
    for (let n = 0; !this.#isOver; n++) {
      const key = `w/${first}-${n}`;
      if ((await ask('PUT', `kv/${key}`, key))?.text === 'true') this.acknowledged(key);
      await sleep(100);
    }
  }

  /** The counter is the list of the ids of its increments, so that each can be looked for afterwards. */
  async #count(first: number): Promise<void> {
    const ask = this.#client(first);
    for (let n = 0; !this.#isOver; n++) {
      await sleep(250 + 50 * first);
      const read = await ask('GET', 'kv/counter?raw');
      if (read?.status !== 200) continue;
      const id = `increment ${first}-${n}`;
      const ids = [...(JSON.parse(read.text) as string[]), id];
      const written = await ask('PUT', `kv/counter?cas=${read.index}`, JSON.stringify(ids));
      if (written?.text === 'true') this.#increments.set(id, ids.length);
    }
  }

  /** As Patroni: renew, read the key, take it if it is free, and step down one TTL after the last good round. */
  async #contend(lock: string, first: number, isFirstHolder: boolean): Promise<void> {
    const ask = this.#client(first);
    const request = {
      TTL: `${ttlMs / 1000}s`,
      Checks: [],
      NodeChecks: [],
      LockDelay: '0s',
      Behavior: 'delete',
    };
    let session: string | undefined;
    let holding: Holding | undefined;
    for (let beganMs = -Infinity; !this.#isOver;) {
      await sleep(Math.max(100, beganMs + renewMs - performance.now()));
      beganMs = performance.now();
      session ??= bodyOf(await ask('PUT', 'session/create', JSON.stringify(request)))?.ID;
      if (session === undefined) continue;
      const renewed = (await ask('PUT', `session/renew/${session}`))?.status;
      const read = renewed === 200 ? await ask('GET', `kv/${lock}?consistent`) : undefined;
      const holder = bodyOf(read)?.Session;
      const isTakenAway = renewed === 404 || (read !== undefined && holder !== session);
      if (holding !== undefined && (isTakenAway || performance.now() > holding.untilMs)) {
        holding.untilMs = Math.min(holding.untilMs, performance.now());
        holding = undefined;
        const why = isTakenAway
          ? `its renewal got ${renewed}, and the key has ${holder ?? 'no session'}`
          : 'no good round for a TTL';
        if (isFirstHolder && !this.#lostLocks.has(lock))
          this.#lostLocks.set(lock, { why, atMs: performance.now() });
      }
      if (renewed === 404) session = undefined;
      if (read === undefined || (holder !== undefined && holder !== session)) continue;
      if (holder === undefined && (await ask('PUT', `kv/${lock}?acquire=${session}`))?.text !== 'true')
        continue;
      if (holding === undefined)
        this.#holdings.push((holding = { lock, fromMs: performance.now(), untilMs: 0 }));
      holding.untilMs = beganMs + ttlMs;
    }
  }
}

/** The body of a created session, or the entry of a key. */
function bodyOf(answer: FleetAnswer | undefined): { ID?: string; Session?: string } | undefined {
  return answer?.status === 200 ? [JSON.parse(answer.text) as object].flat()[0] : undefined;
}
