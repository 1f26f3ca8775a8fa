// Sessions and locks during a migration.
//
// Promise: a lock keeps its holder through a cutover and a rollback, and never has two holders.
//
// Mechanism: each session of Consul gets a *twin* under the same id at the gateways (this file). After a cutover, a *keeper*
// session holds the locks at Consul, and a rollback gives them back to their holders (source-locks.ts). Lock-delays that began on
// one side are enforced on the other (locks-after-cutover.ts, lent-lock-delays.ts).
//
// Rules:
// L1. Before a cutover, the session of every held lock has a twin.
// L2. A twin ends only when Consul is proved to have ended its session.
// L3. A session's TTL runs on one side only (ttl-starts.ts).

import type { ProxiedRequest, ProxiedReply } from '../../compat/http/interceptor.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { batchesOf } from '../../src/kernel/batches.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { getAcl } from '../../src/state/acl/values.ts';
import { topic } from '../../src/state/topics.ts';
import { Kind } from '../../src/state/kinds.ts';
import { canonicalSessionId, sessionIdProblem } from '../../src/state/sessions/id.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { getSession, hasFailedCheck } from '../../src/state/sessions/sessions.ts';
import type { SessionValue } from '../../src/state/values.ts';
import { canaryName, keeperName, ownSessionNames } from '../consul/rules/keeper.ts';
import type { MigrationPart, PartContext, ConsulContext } from '../ports/parts.ts';
import { locksBelow } from './held-locks.ts';
import { movedSession } from './rules/moved-session.ts';
import { sessionModeOf, type SessionMode } from './rules/session-mode.ts';
import { GatewaySessions } from './gateway-sessions.ts';
import { movingFacts } from './moving-facts.ts';
import { tellingReaders, type CopyReaders } from './session-dependents.ts';
import { createdId, SourceSessions, type SourceSession } from './source-sessions.ts';
import { startTtls, withStoppedTtl } from './ttl-starts.ts';
import { Twins } from './twins.ts';
import type { PartsStatus } from '../status.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { Task } from '../../src/kernel/task.ts';

/** Bounds the size of a commit that stores Consul's sessions. */
const sessionsPerCommit = 128;

/** Handles requests about sessions while keys are migrated. */
export interface SessionStrategy {
  /** For `/v1/session/*`. Undefined: this gateway's own routes serve the request. */
  intercept(request: ApiRequest, readers?: CopyReaders): ProxiedRequest | undefined;
  /** To be called before a lock is taken at the gateways with a session. Resolves once this gateway has the session, if Consul has it. */
  adopt(id: string): Promise<void>;
}

export interface SessionPairs extends SessionStrategy, MigrationPart<PartsStatus['sessions']> {
  /** Resolves once every session of Consul has its twin at this gateway. Rejects after `waitMs` with a text for people. */
  ready(waitMs: number): Promise<void>;
  /**
   * For the write pause of a cutover: gives the session of each lock below the prefix a twin. Resolves to false if Consul no
   * longer has one of them.
   */
  pairHolders(prefix: string): Promise<boolean>;
  /** How many twins this gateway is ending, or sessions at Consul for its clients. */
  readonly ending: number;
}

/** The pause after trouble, or after a list that proves nothing. The value is an estimate. */
const pauseMs = 1000;

/**
 * Sessions while some locks are at Consul and some are at the gateways. Each session of Consul has a *twin* at the gateways under the same
 * id, with which locks can be taken at the gateways, so that a client sees one session. Consul's TTL and checks decide when a session ends;
 * its twin ends with it. When the last prefix is `final`, the twins get that TTL and those checks, and Consul is not asked any
 * more.
 *
 * `paused` resolves when the write pause of a step is over; undefined: there is none. No twin ends during one. Its end would not
 * touch keys that Consul still owns, and the cutover would then find a lock without knowing whether to release or delete it.
 */
export function openSessionPairs(
  context: ConsulContext,
  paused: () => Promise<void> | undefined = () => undefined,
): SessionPairs {
  return new Pairs(context, paused);
}

class Pairs implements SessionPairs {
  readonly #context: PartContext;
  readonly #requests: GatewaySessions;
  readonly #source: SourceSessions;
  readonly #forStep: SourceSessions;
  readonly #forClient: SourceSessions;
  readonly #twins: Twins;
  readonly #paused: () => Promise<void> | undefined;
  readonly #stops: (() => void)[] = [];
  #mode: SessionMode = 'none';
  readonly #task: Task;
  /** True while the task has nothing to pair, and sleeps until it is woken. */
  #isIdle = true;
  /** The index for the next blocking query. 0: the sessions are read at once. */
  #index = 0;
  #canary: string | undefined;
  /** The index of the last list of which all sessions have twins. */
  #pairedAt: number | undefined;
  /** Whether a session's TTL may be stopped. It begins as true, because a crash may have left such sessions. */
  #hasStoppedTtls = true;
  #problem: string | undefined;
  ending = 0;

  constructor(context: ConsulContext, paused: () => Promise<void> | undefined) {
    this.#context = context;
    this.#paused = paused;
    this.#task = new Task(context.gateway.clock, {
      round: (_, woken) => this.#round(woken),
      retryMs: pauseMs,
    });
    this.#source = new SourceSessions(context.consul);
    this.#forStep = new SourceSessions(context.consul.with({ priority: 'step' }));
    this.#forClient = new SourceSessions(context.consul.forClient);
    this.#requests = new GatewaySessions(context);
    this.#twins = new Twins(context.gateway.view);
    this.#stops.push(context.gateway.onCommit((touched) => this.#twins.committed(touched)));
    context.gateway.metrics.gauge('sessions.paired', () => this.#twins.ids.size);
  }

  start(): void {
    const { gateway, phases, copier } = this.#context;
    const look = (): void => {
      this.#mode = sessionModeOf(phases.rules, getAcl(gateway.view, 'bootstrap', '') !== undefined);
      if (this.#mode !== 'paired') this.#pairedAt = undefined;
      this.#task.wake();
    };
    const afterCommit = (touched: ReadonlySet<string>): void => {
      // A twin may arrive after the last step.
      const isLateTwin = this.#mode === 'here' && this.#isIdle && touched.has(topic.sessions);
      if (isLateTwin || touched.has(topic.acl)) look();
    };
    this.#stops.push(phases.onChange(look), copier.onChange(look), gateway.onCommit(afterCommit));
    look();
    this.#task.start();
  }

  async stop(): Promise<void> {
    for (const stop of this.#stops.splice(0)) stop();
    await this.#task.stop();
    await this.#destroyCanary();
  }

  status(): PartsStatus['sessions'] {
    return {
      mode: this.#mode,
      paired: this.#twins.ids.size,
      complete: this.#pairedAt !== undefined,
      problem: this.#problem ?? null,
    };
  }

  async ready(waitMs: number): Promise<void> {
    const { gateway } = this.#context;
    const endMs = gateway.clock.monoMs() + waitMs;
    const askedAt = gateway.view.highestIndex();
    const list = await this.#forStep.list(0);
    if (list.kind === 'untrusted') throw new Error(`the sessions of Consul cannot be read: ${list.why}`);
    await this.#makeTwins(list.sessions, askedAt);
    if (gateway.clock.monoMs() > endMs)
      throw new Error('the sessions of Consul did not reach this gateway in time');
  }

  async pairHolders(prefix: string): Promise<boolean> {
    const { gateway, phases } = this.#context;
    // Rules below the prefix are not part of its cutover.
    const locks = locksBelow(gateway.view, prefix).filter(({ key }) => phases.ofKey(key)?.prefix === prefix);
    const holders = [...new Set(locks.map(({ session }) => session))];
    const unpaired = (): readonly string[] => holders.filter((id) => !getSession(gateway.view, id));
    // No client would ever release such a lock at the gateways. `StrandedLocks` does while Consul owns the key.
    const refuseKeeper = (id: string, name: string | undefined): void => {
      const lock = name === keeperName && locks.find(({ session }) => session === id);
      if (!lock) return;
      throw new Error(
        `the session "${keeperName}" holds the lock ${JSON.stringify(lock.key)}, as after the restore of a backup from a cutover. ` +
          'Try again in a minute, when the gateways have freed it',
      );
    };
    // In the data of an old release, the keeper may have a twin.
    for (const id of holders) {
      const twin = getSession(gateway.view, id);
      refuseKeeper(id, twin && sessionValue(twin).name);
    }
    if (unpaired().length === 0) return true;
    const askedAt = gateway.view.highestIndex();
    const list = await this.#forStep.list(0);
    if (list.kind === 'untrusted') throw new Error(`the sessions of Consul cannot be read: ${list.why}`);
    const wanted = new Set(unpaired());
    for (const { id, name } of list.sessions) refuseKeeper(id, name);
    await this.#makeTwins(
      list.sessions.filter(({ id }) => wanted.has(id)),
      askedAt,
      [],
    );
    return unpaired().length === 0;
  }

  async adopt(id: string): Promise<void> {
    if (this.#mode !== 'paired' || sessionIdProblem(id) !== undefined) return;
    if (getSession(this.#context.gateway.view, id) !== undefined) return;
    const askedAt = this.#context.gateway.view.highestIndex();
    const list = await this.#forClient.info(canonicalSessionId(id));
    if (list.kind === 'sessions') await this.#makeTwins(list.sessions, askedAt);
  }

  intercept(request: ApiRequest, readers?: CopyReaders): ProxiedRequest | undefined {
    if (this.#mode === 'none' || this.#isServedByGateways(request.path)) return undefined;
    const gone = new AbortController();
    const send = (): Promise<ProxiedReply> =>
      this.#mode === 'paired'
        ? this.#paired(request, gone.signal)
        : this.#requests.forward(request, gone.signal);
    const sides = { gateway: this.#context.gateway, source: this.#forClient };
    const reply = readers === undefined ? send() : tellingReaders(sides, request, send, readers);
    // The end of a session goes on if the client leaves, since a session without a TTL would keep its locks.
    const isEnd = request.path.startsWith('/v1/session/destroy/');
    return { kind: 'proxied', reply, cancel: () => (isEnd ? undefined : gone.abort()) };
  }

  #isServedByGateways(path: string): boolean {
    const [, action, id] = /^\/v1\/session\/(renew|destroy|info)\/(.*)$/.exec(path) ?? [];
    const isId = id !== undefined && sessionIdProblem(id) === undefined;
    const row = isId ? getSession(this.#context.gateway.view, id) : undefined;
    if (row === undefined) return this.#mode === 'here';
    // Consul does not know a session that was made at the gateways.
    if (sessionValue(row).paired !== true) return true;
    // Until a twin has a TTL of its own, the TTL runs at Consul. So only Consul can confirm a renewal.
    return this.#mode === 'here' && action !== 'renew';
  }

  async #paired(request: ApiRequest, gone: AbortSignal): Promise<ProxiedReply> {
    const { path, method } = request;
    if (method !== 'PUT') return this.#requests.forward(request, gone);
    const [, action, name] = /^\/v1\/session\/(renew|destroy)\/(.*)$/.exec(path) ?? [];
    const id =
      name === undefined || sessionIdProblem(name) !== undefined ? undefined : canonicalSessionId(name);
    if (action === 'destroy' && id !== undefined && this.#twins.ids.has(id))
      return this.#asWrite(() => this.#destroyOnBothSides(request, id, gone));
    const reply = await this.#requests.forward(request, gone);
    if (path === '/v1/session/create' && reply.status === 200) await this.#created(reply);
    if (id !== undefined && reply.status === (action === 'destroy' ? 200 : 404)) await this.#end([id]);
    return reply;
  }

  /** A rollback cannot give a lock back to a session that has ended only at Consul, so no write pause may come between the two ends. */
  async #destroyOnBothSides(request: ApiRequest, id: string, gone: AbortSignal): Promise<ProxiedReply> {
    const reply = await this.#requests.forward(request, gone);
    if (reply.status === 200) await this.#destroy(id);
    return reply;
  }

  /** Creates the twin of a session before the client gets the response, since the client may use the session for a lock at once. */
  async #created(reply: ProxiedReply): Promise<void> {
    const id = createdId(reply.body);
    if (id !== undefined) await this.adopt(id);
  }

  #isAtWork(): boolean {
    // Each gateway moves the sessions of its own node. The copier does all else.
    if (!this.#context.copier.isThisGateway && this.#mode !== 'here') return false;
    if (this.#mode === 'paired' || this.#twins.ids.size > 0) return true;
    return this.#mode === 'here' && this.#hasStoppedTtls;
  }

  async #round(woken: AbortSignal): Promise<number> {
    this.#isIdle = !this.#isAtWork();
    if (this.#isIdle) {
      this.#index = 0;
      await this.#destroyCanary();
      return Infinity;
    }
    const work = this.#mode === 'here' ? this.#move() : this.#pair(this.#index, woken);
    this.#index = await work.catch((error: unknown) => this.#troubled(errorText(error)));
    // Consul sends all sessions for each change, so a long list is read less often.
    return this.#index === 0 ? pauseMs : Math.min(pauseMs, 50 * Math.floor(this.#source.listed / 100));
  }

  async #destroyCanary(): Promise<void> {
    if (this.#canary !== undefined) await this.#source.destroy(this.#canary);
    this.#canary = undefined;
  }

  /** Resolves to the index to wait from next. 0: read at once, after a pause. */
  async #pair(index: number, woken: AbortSignal): Promise<number> {
    this.#canary ??= await this.#source.create(canaryName);
    const askedAt = this.#context.gateway.view.highestIndex();
    const list = await this.#source.list(index, woken);
    if (woken.aborted) return 0;
    if (list.kind === 'untrusted') return this.#troubled(list.why);
    // Twins stay even if Consul seems to own all keys, because this gateway may have missed a cutover.
    if (this.#mode === 'paired') await this.#makeTwins(list.sessions, askedAt);
    await this.#endMissing(list.sessions);
    this.#problem = undefined;
    if (this.#mode === 'paired') this.#pairedAt = list.index;
    // If Consul's index fell, a blocking query could miss changes. So the next list is read without waiting.
    return list.index >= index ? list.index : 0;
  }

  /** Turns twins into sessions of the gateways, with their TTL and checks. It needs no Consul, which may have died. */
  async #move(): Promise<number> {
    const { gateway, copier } = this.#context;
    const listed = copier.isThisGateway && this.#twins.ids.size > 0 ? await this.#lastList() : undefined;
    const facts = movingFacts(this.#context);
    for (const id of [...this.#twins.ids]) {
      const row = getSession(gateway.view, id);
      if (row === undefined || !this.#twins.ids.has(id)) continue;
      // A twin in the data of an old release lacks the TTL and the checks.
      const known = listed?.get(id);
      const moved = movedSession(
        known === undefined ? sessionValue(row) : twinOf(known, gateway.nodeName),
        facts,
      );
      if (moved === 'ended') await this.#end(copier.isThisGateway ? [id] : []);
      else if (moved?.writer === gateway.nodeName) await this.#replace(moved.session);
    }
    const waiting = await startTtls(gateway, this.#source);
    this.#hasStoppedTtls = waiting !== undefined;
    return waiting === undefined ? 0 : this.#troubled(waiting);
  }

  /** A twin whose check has failed ends, as Consul would end it if the session were still at Consul. */
  async #replace(session: SessionValue): Promise<void> {
    const outcome = await this.#context.gateway.propose({
      kind: 'session-create',
      session: withStoppedTtl(session, this.#context.gateway),
    });
    if (outcome.kind !== 'refused') return;
    if (hasFailedCheck(this.#context.gateway.view, session)) await this.#end([session.id]);
    else this.#troubled(`session ${session.id} cannot move from Consul: ${outcome.message}`);
  }

  /** Consul's sessions by id, after ending the twins of those that are gone. Undefined: Consul does not tell. */
  async #lastList(): Promise<ReadonlyMap<string, SourceSession> | undefined> {
    this.#canary ??= await this.#source.create(canaryName);
    const list = await this.#source.list(0);
    if (list.kind === 'untrusted') return void this.#troubled(list.why);
    this.#problem = undefined;
    await this.#endMissing(list.sessions);
    return new Map(list.sessions.map((session) => [session.id, session]));
  }

  /**
   * `askedAt`: this replica's highest index when Consul was asked. Consul's response may still list a session that has ended
   * since.
   */
  async #makeTwins(
    sessions: readonly SourceSession[],
    askedAt: number,
    ownNames = ownSessionNames,
  ): Promise<void> {
    const { view, nodeName } = this.#context.gateway;
    const isMissing = ({ id }: SourceSession): boolean => {
      const row = view.get(Kind.session, id);
      return row === undefined || (row.value === null && row.modifyIndex <= askedAt);
    };
    const unpaired = sessions.filter(({ id, name }) => !ownNames.includes(name) && !this.#twins.ids.has(id));
    for await (const batch of scheduler.paced(batchesOf(unpaired, sessionsPerCommit))) {
      await Promise.all(batch.filter(isMissing).map((session) => this.#put(twinOf(session, nodeName))));
    }
  }

  /**
   * Ends the twins of sessions that are missing from Consul's list. Two proofs are required: the list contains a session that
   * this gateway keeps at Consul for this purpose (the canary), and a read of the single session finds nothing.
   */
  async #endMissing(sessions: readonly SourceSession[]): Promise<void> {
    const listed = new Set(sessions.map(({ id }) => id));
    const missing = [...this.#twins.ids].filter((id) => !listed.has(id));
    if (missing.length === 0) return;
    if (this.#canary === undefined || !listed.has(this.#canary)) {
      this.#canary = undefined;
      this.#troubled('the list of sessions lacks our own: nothing is ended by it');
      return;
    }
    for (const id of missing) {
      const look = await this.#source.info(id);
      if (look.kind === 'sessions' && look.sessions.length === 0) await this.#end([id]);
    }
  }

  async #put(session: SessionValue): Promise<void> {
    const outcome = await this.#context.gateway.propose({ kind: 'session-create', session });
    if (outcome.kind === 'refused') this.#troubled(`no twin of session ${session.id}: ${outcome.message}`);
  }

  async #end(ids: readonly string[]): Promise<void> {
    for (const id of ids) await this.#asWrite(() => this.#destroy(id));
  }

  /** Begins the work outside a write pause. A pause that begins meanwhile waits for it. */
  async #asWrite<T>(work: () => Promise<T>): Promise<T> {
    for (let pause = this.#paused(); pause !== undefined; pause = this.#paused()) await pause;
    this.ending += 1;
    return work().finally(() => (this.ending -= 1));
  }

  async #destroy(id: string): Promise<void> {
    const { gateway } = this.#context;
    const row = getSession(gateway.view, id);
    if (row === undefined) return;
    const outcome = await gateway.propose({ kind: 'session-destroy', id });
    if (outcome.kind !== 'not-owned') return;
    // The gateway that made the twin is gone. This gateway makes it again, and may then end it.
    await this.#put({ ...sessionValue(row), node: gateway.nodeName });
    await gateway.propose({ kind: 'session-destroy', id });
  }

  #troubled(why: string): number {
    if (this.#problem !== why) this.#context.gateway.log.warn({ why }, 'sessions cannot be paired');
    this.#problem = why;
    return 0;
  }
}

/** `node`: the node of the gateway that writes the twin. The twin has no TTL and no checks of its own. */
function twinOf(session: SourceSession, node: string): SessionValue {
  const { id, name, lockDelayNs, behavior, ttl, nodeChecks, serviceChecks } = session;
  return {
    id,
    name,
    node,
    lockDelayNs,
    behavior,
    ttl: '',
    nodeChecks: [],
    serviceChecks: null,
    paired: true,
    atSource: { ttl, nodeChecks, serviceChecks },
    ...(session.node === '' ? {} : { sourceNode: session.node }),
  };
}
