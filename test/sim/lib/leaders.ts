import { keeperName } from '../../../migration/consul/rules/keeper.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { kvEntry, type KvEntry } from '../../../src/state/kv/kv.ts';
import { authorityOf } from '../../../src/state/migration/phases.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import type { Migration } from './migration.ts';
import type { HttpAnswer } from './sim-http.ts';
import type { Rng } from './rng.ts';

const thinkMs = 150;
const patienceMs = 15_000;
/** Consul's clock runs ahead by a millisecond for each write of a burst. */
const clockSlackMs = 100;

interface Session {
  readonly id: string;
  readonly delayMs: number;
}

/** The time in which a client was sure that it held a lock: from the grant until it asked for the release. */
interface Term {
  readonly key: string;
  readonly session: Session;
  readonly fromMs: number;
  releasedMs: number;
}

interface Candidate {
  readonly gateway: SimGateway;
  readonly key: string;
  readonly rng: Rng;
  session: Session | undefined;
  term: Term | undefined;
}

/**
 * A leader election in each prefix, as Patroni and Vault run one. Sessions are on their gateway's node and have lock-delays. They
 * end when their holder dies, which it likes to do during a step, and when their gateway fails or leaves. No two terms may
 * overlap, lock-delays included, and in the end no dead session holds a key.
 */
export class Leaders {
  readonly #fleet: Fleet;
  readonly #migration: Migration;
  readonly #rng: Rng;
  readonly #candidates: Candidate[] = [];
  readonly #terms: Term[] = [];
  #isRunning = false;

  constructor(fleet: Fleet, migration: Migration, rng: Rng) {
    this.#fleet = fleet;
    this.#migration = migration;
    this.#rng = rng;
  }

  begin(): void {
    this.#isRunning = true;
    for (const prefix of this.#migration.prefixes) {
      for (const gateway of this.#fleet.gateways.slice(0, 3)) {
        const rng = this.#rng.split(`${prefix} ${gateway.name}`);
        const candidate = { gateway, key: keyOf(prefix), rng, session: undefined, term: undefined };
        this.#candidates.push(candidate);
        this.#think(candidate);
      }
    }
  }

  stop(): void {
    this.#isRunning = false;
  }

  /** To be called when a stage of a move begins. */
  begun(prefix: string): void {
    if (this.#rng.chance(0.05)) this.endTerm(prefix);
  }

  /** The session of the present leader, if there is one, expires within 30 ms. */
  endTerm(prefix: string): void {
    const leader = this.#candidates.find(({ key, term }) => key === keyOf(prefix) && term !== undefined);
    if (leader !== undefined) this.#fleet.queue.after(this.#rng.range(0, 30), () => this.#die(leader));
  }

  /** Why the lock of a prefix is not at rest yet; undefined: it is. */
  difference(gateway: SimGateway, prefix: string): string | undefined {
    const { source } = this.#migration;
    const key = keyOf(prefix);
    const isHere = authorityOf(this.#migration.phaseOf(gateway, prefix)) === 'here';
    const there = source.entry(key)?.session ?? '';
    const isKept = there !== '' && source.ask('GET', `/v1/session/info/${there}`).includes(keeperName);
    if (there !== '' && isKept !== isHere)
      return `${isKept ? 'the keeper' : there} holds ${key} at the source, which ${isHere ? 'does not own' : 'owns'} it`;
    const holder = entryAt(gateway, key)?.session ?? '';
    if (holder !== '' && !isKept && this.#migration.phaseOf(gateway, prefix) === 'cutover')
      return `${key} is held by ${holder}, and a client of the source could take it too`;
    return source.endedMs.has(holder) ? `${key} is held by ${holder}, which has ended` : undefined;
  }

  /** Terms that overlap. */
  problems(): readonly string[] {
    const endOf = ({ session, releasedMs }: Term): number => {
      const endedMs = this.#migration.source.endedMs.get(session.id) ?? Infinity;
      return Math.min(releasedMs, endedMs + Math.max(0, session.delayMs - clockSlackMs));
    };
    const text = (term: Term): string => `${term.session.id} from ${term.fromMs} to ${endOf(term)}`;
    const problems: string[] = [];
    for (const prefix of this.#migration.prefixes) {
      if (this.#fleet.excuses.covers(prefix)) continue;
      let last: Term | undefined;
      for (const term of this.#terms.filter(
        (each) => each.key === keyOf(prefix) && each.fromMs < endOf(each),
      )) {
        if (last !== undefined && term.fromMs < endOf(last))
          problems.push(`${term.key} had two holders: ${text(last)}, and ${text(term)}`);
        if (last === undefined || endOf(term) > endOf(last)) last = term;
      }
    }
    return problems.slice(0, 3);
  }

  #think(candidate: Candidate): void {
    const { queue } = this.#fleet;
    queue.after(candidate.rng.exponential(thinkMs), () => {
      if (!this.#isRunning) return;
      let isNext = false;
      const next = (): void => {
        if (!isNext) this.#think(candidate);
        isNext = true;
      };
      if (this.#migration.process(candidate.gateway) === undefined) return next();
      queue.after(patienceMs, next);
      return this.#act(candidate, next);
    });
  }

  #act(candidate: Candidate, next: () => void): void {
    const { gateway, key, rng, session, term } = candidate;
    const put = (path: string, body: string, done: (answer: HttpAnswer) => void): void =>
      this.#migration.process(gateway)?.request('PUT', path, body, (answer) => {
        done(answer);
        next();
      });
    if (session === undefined || this.#migration.source.endedMs.has(session.id)) {
      Object.assign(candidate, { session: undefined, term: undefined });
      const delayMs = rng.pick([0, 500, 2000]);
      const body = JSON.stringify({ LockDelay: `${delayMs}ms`, Behavior: rng.pick(['release', 'delete']) });
      return put('/v1/session/create', body, ({ status, text }) => {
        if (status === 200) candidate.session = { id: (JSON.parse(text) as { ID: string }).ID, delayMs };
      });
    }
    if (term === undefined) {
      return put(`/v1/kv/${key}?acquire=${session.id}`, gateway.name, ({ status, text }) => {
        if (status !== 200 || text.trim() !== 'true' || candidate.session !== session) return;
        this.#migration.count('leader elected');
        this.#fleet.log(`${gateway.name} leads ${key} with ${session.id}`);
        candidate.term = { key, session, fromMs: this.#fleet.nowMs, releasedMs: Infinity };
        this.#terms.push(candidate.term);
      });
    }
    if (rng.chance(0.03)) this.#die(candidate);
    if (candidate.term === undefined || !rng.chance(0.08)) return next();
    term.releasedMs = this.#fleet.nowMs;
    // A release whose answer is lost may arrive at any time, so the session is not used again.
    Object.assign(candidate, { session: undefined, term: undefined });
    const destroy = (): unknown => this.#migration.source.ask('PUT', `/v1/session/destroy/${session.id}`);
    this.#fleet.queue.after(rng.exponential(1000), destroy);
    return put(`/v1/kv/${key}?release=${session.id}`, '', () => {});
  }

  /** As when its TTL is over. */
  #die(candidate: Candidate): void {
    if (candidate.session === undefined) return;
    this.#migration.count('leader died');
    this.#fleet.log(`session ${candidate.session.id} of ${candidate.gateway.name} expires`);
    this.#migration.source.ask('PUT', `/v1/session/destroy/${candidate.session.id}`);
    Object.assign(candidate, { session: undefined, term: undefined });
  }
}

function keyOf(prefix: string): string {
  return `${prefix}leader`;
}

export function entryAt(gateway: SimGateway, key: string): KvEntry | undefined {
  const row = gateway.store.get(Kind.kv, key);
  return row && kvEntry(row);
}
