// Clients that hold a lock, and learn of its loss as real programs do. They run in the simulator, and in drills.

export interface HolderAnswer {
  readonly status: number;
  readonly index: string;
  readonly text: string;
}

/** Where a client runs. */
export interface HolderPlace {
  /** Never rejects: a request without a response has the status 0. */
  readonly ask: (method: 'GET' | 'PUT', path: string, body?: string) => Promise<HolderAnswer>;
  readonly sleep: (ms: number) => Promise<unknown>;
  readonly nowMs: () => number;
}

interface Habits {
  readonly session: {
    readonly TTL?: string;
    readonly LockDelay?: string;
    readonly Checks?: readonly string[];
  };
  /** The read by which it watches its lock. Without one it polls, as Patroni does. */
  readonly monitor?: (key: string, session: string) => string;
  /** The pauses after which the monitor asks again. It gives up at the next error. */
  readonly retriesMs?: readonly number[];
}

const consistent = (key: string): string => `/v1/kv/${key}?consistent&`;
const withTtl = { TTL: '15s' };

export const holderKinds = {
  go: { session: withTtl, monitor: consistent },
  'consul-lock': { session: withTtl, monitor: consistent, retriesMs: [1000, 1000, 1000] },
  vault: { session: withTtl, monitor: consistent, retriesMs: [2000, 2000, 2000, 2000, 2000] },
  'default-mode': { session: withTtl, monitor: (key) => `/v1/kv/${key}?recurse&` },
  'session-info': { session: withTtl, monitor: (_, session) => `/v1/session/info/${session}?` },
  'without-ttl': { session: {}, monitor: consistent },
  patroni: { session: { ...withTtl, LockDelay: '1ms', Checks: [] } },
} satisfies Record<string, Habits>;

export type HolderKind = keyof typeof holderKinds;

export class LockHolder {
  readonly kind: HolderKind;
  readonly key: string;
  /** When it got the lock. */
  sinceMs = Infinity;
  /** Until when it believed that it held the lock. For Patroni that is the last read that showed it the lock. */
  untilMs = Infinity;
  /** The response at which it gave up. */
  lastAnswer: HolderAnswer | undefined;
  readonly #place: HolderPlace;
  readonly #habits: Habits;
  #isStopped = false;

  /** Begins to contend for the key. `fields` go into its session. */
  constructor(place: HolderPlace, kind: HolderKind, key: string, fields: object = {}) {
    [this.#place, this.kind, this.key, this.#habits] = [place, kind, key, holderKinds[kind]];
    void this.#run(JSON.stringify({ ...this.#habits.session, ...fields }));
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #run(request: string): Promise<void> {
    const { ask, sleep, nowMs } = this.#place;
    const created = await ask('PUT', '/v1/session/create', request);
    if (created.status !== 200) throw new Error(`${this.key} got no session: ${created.text}`);
    const { ID } = JSON.parse(created.text) as { ID: string };
    if (request.includes('"TTL"')) void this.#renew(ID);
    while ((await ask('PUT', `/v1/kv/${this.key}?acquire=${ID}`)).text.trim() !== 'true') {
      if (this.#isStopped) return;
      await sleep(1000);
    }
    this.sinceMs = nowMs();
    const path = this.#habits.monitor?.(this.key, ID);
    await (path === undefined ? this.#poll(ID) : this.#watch(path, ID));
  }

  /** Go's lock ignores a failed renewal, and tries again after a second. */
  async #renew(session: string): Promise<void> {
    while (!this.#isStopped) {
      const { status } = await this.#place.ask('PUT', `/v1/session/renew/${session}`);
      await this.#place.sleep(status === 200 ? 7500 : 1000);
    }
  }

  async #watch(path: string, session: string): Promise<void> {
    const { ask, sleep, nowMs } = this.#place;
    for (let [index, errors] = ['0', 0]; !this.#isStopped;) {
      const answer = await ask('GET', `${path}index=${index}`);
      if (answer.status === 200 && answer.text.includes(session)) {
        [index, errors] = [answer.index, 0];
        continue;
      }
      const pauseMs = answer.status === 500 ? this.#habits.retriesMs?.[errors++] : undefined;
      if (pauseMs === undefined) {
        [this.untilMs, this.lastAnswer] = [nowMs(), answer];
        return this.stop();
      }
      index = '0';
      await sleep(pauseMs);
    }
  }

  /** Patroni promotes its database again whenever a default read shows its lock. */
  async #poll(session: string): Promise<void> {
    while (!this.#isStopped) {
      const { status, text } = await this.#place.ask('GET', `/v1/kv/${this.key}?recurse`);
      if (status === 200 && text.includes(session)) this.untilMs = this.#place.nowMs();
      await this.#place.sleep(1000);
    }
  }
}

export const allHolderKinds = Object.keys(holderKinds) as readonly HolderKind[];

/** How long two holders overlap with Consul 1.21 when the first one's host is cut off. In any other cut it is longer. */
export function consulOverlapMs(kind: HolderKind): number {
  if (kind === 'patroni') return 0;
  return kind === 'vault' ? 15_000 : kind === 'consul-lock' ? 8000 : 5000;
}

/** Whether both believed that they held the lock for longer than they would with Consul. */
export function overlapTooLong(holder: LockHolder, successor: LockHolder): boolean {
  return holder.untilMs - successor.sinceMs > consulOverlapMs(holder.kind);
}
