import { backoffMs } from '../kernel/backoff.ts';
import type { Instant } from '../kernel/instant.ts';
import type { Command, CommandOutcome } from '../state/command.ts';
import { refused as refusedWith, type Refusal } from '../state/refusal.ts';
import type { ReadView } from '../state/store.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import type { AppliedWaiters } from './applied-waiters.ts';
import { isForwardable, sizeProblem, type ForwardedCommand } from './command-schema.ts';
import { unknownIndexes, withLocalRows, withStamps } from './forwarded-indexes.ts';
import type { GroupIntents } from './group-intents.ts';
import { noLeaderText } from './group-leader.ts';
import type { Groups } from './groups.ts';
import type { IndexQuestions } from './index-questions.ts';
import type { Decided, LargeCommands } from './large-commands.ts';
import { sessionsOf, type LockIntents } from './lock-intents.ts';
import { ownerProblem, type Owner } from './owner.ts';
import { ownershipRefusal } from './ownership.ts';
import { protocolOf } from './protocol.ts';
import type { Forward, ForwardReply, GroupRoute, LogPosition, RpcMessage } from './rpc-messages.ts';
import type { SessionSearch } from './session-search.ts';

type NotOwned = Extract<Refusal, { kind: 'not-owned' }>;

export interface ForwardingOptions {
  /** Node id of this gateway. */
  readonly nodeId: string;
  readonly view: ReadView;
  readonly waiters: AppliedWaiters;
  readonly intents: LockIntents;
  readonly indexQuestions: IndexQuestions;
  readonly groupIntents: GroupIntents;
  readonly sessions: SessionSearch;
  /** See `Replica.refusal`. */
  readonly refusal: (command: Command) => CommandOutcome | undefined;
  /** How far this gateway has logged. */
  readonly position: () => LogPosition;
  /** Decides a command here and now. */
  readonly decide: (command: Command) => CommandOutcome;
  /** See `LargeCommands.postpone`. */
  readonly postpone?: LargeCommands['postpone'];
  readonly owner: (nodeId: string) => Owner | undefined;
  readonly groups: Pick<Groups, 'leadership' | 'leaderOf' | 'fellowServers'>;
  /** Above the numbers that earlier runs of this gateway gave to commands. */
  readonly firstNumber: number;
  readonly send: (to: Endpoint, message: RpcMessage) => void;
  readonly answer: (token: number, outcome: CommandOutcome) => void;
  /** How long a request waits for an owner (Consul's `rpc_hold_timeout`). */
  readonly holdMs: number;
}

/** How many commands may wait for other gateways, and for this one to take over a zone. Further ones are refused. */
const pendingMax = 50_000;

/** Retry delay while a zone's new owner has not received its grant: at first, and at most. */
const backoff = { firstMs: 10, ceilingMs: 200 };

/** A client's command for a zone of another gateway. */
interface Pending {
  readonly token: number;
  readonly command: ForwardedCommand;
  readonly dueMs: number;
  /** Gateways that have named another owner since the last delay (node ids). */
  readonly asked: readonly string[];
  /** How often it was delayed. */
  readonly retries: number;
  /** Names the owner to forward to. */
  readonly refusal: NotOwned;
  /** Gateways that get the command before its owner: see `LockIntents`. */
  readonly witnesses: readonly string[];
}

interface Sent {
  readonly pending: Pending;
  /** Node id of the receiver. */
  readonly to: string;
  readonly closeIntents: ReturnType<LockIntents['open']>;
  /** Set where the receiver is a group. */
  readonly attempts?: Attempts;
}

/** A command for a group is sent once in each ballot, until a leader answers it. */
interface Attempts {
  /** See `GroupRoute`. */
  readonly number: number;
  /** The last one that it was sent in; 0 for none. */
  ballot: number;
  /** How many leaders have got it, and have not said that they did not take it. */
  inDoubt: number;
}

interface Retry {
  readonly atMs: number;
  readonly pending: Pending;
}

/** A command for a zone that was granted to this gateway, which still waits for logs of earlier owners. */
interface Held {
  readonly command: Command;
  readonly dueMs: number;
  readonly done: Decided;
}

/**
 * Forwards writes to the owner of their zone, and answers the client once this gateway has applied the result itself.
 * So clients read what they wrote where they wrote it.
 *
 * A command is forwarded until an owner takes it. When a gateway does not answer, it is not known whether it carried
 * out the command: the client is told so, and the command is not sent again. While a zone changes hands, writes wait
 * until the new owner is ready, as Consul's wait for a leader.
 *
 * A group's receipts make it safe to ask each new leader again, so a failover only delays the answer. The leader forwards the
 * commands of its own clients to itself, and they take the same way when it is deposed.
 */
export class Forwarding {
  readonly #options: ForwardingOptions;
  readonly #pending = new Map<number, Sent>();
  #held: Held[] = [];
  /** As `#held`, at the leader of a group. */
  readonly #awaitingZones: ((now: Instant) => void)[] = [];
  /** Commands for a zone whose new owner does not know of its grant yet. */
  #retries: Retry[] = [];
  #nextId = 1;
  #nextNumber: number;
  /** The numbers of the commands that may still be repeated, in ascending order. */
  readonly #numbers = new Set<number>();
  readonly counts = { sent: 0, received: 0, refused: 0, expired: 0, held: 0 };

  constructor(options: ForwardingOptions) {
    this.#options = options;
    this.#nextNumber = options.firstNumber;
  }

  get nextTickMs(): number {
    let next = Infinity;
    for (const { pending } of this.#pending.values()) next = Math.min(next, pending.dueMs);
    for (const { dueMs } of this.#held) next = Math.min(next, dueMs);
    for (const { atMs } of this.#retries) next = Math.min(next, atMs);
    return next;
  }

  /** Takes a client's command: decides it here, or has it decided by its owner. */
  command(token: number, command: Command, now: Instant): void {
    const { nodeId, answer, intents, refusal, owner } = this.#options;
    const decided: Decided = (outcome, at) =>
      outcome.kind === 'not-owned' ? this.#forward(token, command, outcome, at) : answer(token, outcome);
    this.#withSessions(
      command,
      now,
      (outcome) => answer(token, outcome),
      (at) => {
        const witnesses = intents.witnesses(command);
        if (witnesses.length === 0) return this.#decide(command, at, decided);
        const refused = refusal(command);
        if (witnesses.every((witness) => owner(witness)?.reachable === true))
          return decided(refused ?? { kind: 'not-owned', zone: '', owner: nodeId, reason: '' }, at);
        // The session of a failed gateway takes no new lock. At this text clients create another session.
        const isAcquire = command.kind === 'kv-put' && command.mode.kind === 'acquire';
        if (refused?.kind !== 'not-owned' || !isAcquire) return this.#decide(command, at, decided);
        return answer(token, refusedWith(`invalid session ${JSON.stringify(sessionsOf(command)[0])}`));
      },
    );
  }

  /** Calls `work` once this replica knows whether the sessions of a command exist, or `refuse` if it cannot find out. */
  #withSessions(command: Command, now: Instant, refuse: Decided, work: (now: Instant) => void): void {
    const { sessions } = this.#options;
    const id = sessionsOf(command).find((each) => !sessions.knows(each));
    if (id === undefined) return work(now);
    return sessions.find(id, now, (result, at) => {
      if (result.kind === 'unconfirmed') return refuse({ ...result, kind: 'not-owned' }, at);
      // If this one does not exist, the command fails whatever its other sessions are.
      return sessions.knows(id) ? this.#withSessions(command, at, refuse, work) : work(at);
    });
  }

  /** Takes a command that this gateway may not decide, or not yet. */
  #forward(token: number, command: Command, refusal: NotOwned, now: Instant): void {
    const { nodeId, answer, holdMs, view, intents, owner, groups, indexQuestions } = this.#options;
    const dueMs = now.monoMs + holdMs;
    if (refusal.owner === '') return answer(token, refusal);
    if (isForwardable(command)) {
      const problem = refusal.owner === nodeId ? undefined : sizeProblem(command);
      if (problem !== undefined)
        return answer(
          token,
          refusedWith(`the request is too large for the owner of its zone (${problem})`, 413),
        );
      const witnesses = intents.witnesses(command).filter((witness) => witness !== refusal.owner);
      const first = { token, dueMs, asked: [], retries: 0, refusal, witnesses };
      const servers = groups.fellowServers(refusal.owner);
      return indexQuestions.ask(servers, unknownIndexes(view, command), now, (stampOf, at) =>
        this.#toOwner({ ...first, command: withStamps(view, command, stampOf) }, at),
      );
    }
    if (owner(refusal.owner)?.ballot !== undefined) return this.#proposeHere(token, command, refusal);
    if (refusal.owner !== nodeId) return answer(token, refusal);
    return this.#hold({ command, dueMs, done: (outcome) => answer(token, outcome) }, refusal, now);
  }

  /** A command for a group that cannot be forwarded: only the leader takes it. */
  #proposeHere(token: number, command: Command, refusal: NotOwned): void {
    const { groups, answer } = this.#options;
    const leadership = groups.leadership(refusal.owner);
    if (leadership !== undefined) return leadership.propose(command, (outcome) => answer(token, outcome));
    const leader = groups.leaderOf(refusal.owner);
    const reason =
      leader === undefined ? noLeaderText : `send this request to its leader, ${this.#name(leader)}`;
    return answer(token, { ...refusal, reason });
  }

  /** Sends the commands that wait for a group to its new leader or, where it is dissolved, to their new owner. */
  groupsChanged(now: Instant): void {
    const { owner, refusal } = this.#options;
    for (const [id, sent] of [...this.#pending]) {
      const { attempts, pending } = sent;
      if (attempts === undefined || now.monoMs >= pending.dueMs) continue;
      const to = owner(sent.to);
      if (to !== undefined && (to.ballot ?? 0) > attempts.ballot) {
        this.#pending.delete(id);
        this.#transmit(sent, to, now);
      } else if (to?.reachable === false && attempts.inDoubt === 0) {
        this.#close(id, sent);
        sent.closeIntents(true, now);
        const present = refusal(pending.command);
        const next =
          present?.kind === 'not-owned' ? present : { ...pending.refusal, owner: this.#options.nodeId };
        this.#toOwner({ ...pending, refusal: next }, now);
      }
    }
  }

  receive(from: Endpoint, message: Forward | ForwardReply, now: Instant): void {
    if (message.kind === 'forward') this.#serve(from, message, now);
    else this.#receiveReply(from, message, now);
  }

  /** Tries the held commands again. To be called after each batch. */
  check(now: Instant): void {
    for (const retry of this.#awaitingZones.splice(0)) retry(now);
    if (this.#held.length === 0) return;
    const held = this.#held;
    this.#held = [];
    for (const each of held) {
      this.#decide(each.command, now, (outcome, at) => {
        if (this.#isNotReady(outcome) && at.monoMs < each.dueMs) this.#held.push(each);
        else each.done(outcome, at);
      });
    }
  }

  tick(now: Instant): void {
    for (const [id, sent] of this.#pending) {
      const { pending, to, closeIntents, attempts } = sent;
      if (now.monoMs < pending.dueMs) continue;
      this.#close(id, sent);
      closeIntents(false, now);
      this.counts.expired += 1;
      const reason =
        attempts?.inDoubt === 0
          ? `${this.#name(to)} has had no leader for ${this.#options.holdMs / 1000} s, and has not taken the write`
          : `${this.#name(to)} did not answer in time; whether it took the write is not known`;
      this.#options.answer(pending.token, { ...pending.refusal, reason });
    }
    const retries = this.#retries;
    this.#retries = [];
    for (const retry of retries) {
      if (now.monoMs >= retry.atMs) this.#toOwner(retry.pending, now);
      else this.#retries.push(retry);
    }
    this.check(now);
  }

  #send(pending: Pending, now: Instant): void {
    const { owner, answer, intents } = this.#options;
    const ownerId = pending.refusal.owner;
    const [toId = ownerId] = pending.witnesses;
    const to = owner(toId);
    const problem = ownerProblem(to);
    const reason =
      (toId === ownerId
        ? problem
        : (ownerProblem(owner(ownerId)) ??
          (problem && `the gateway that created the session must be told first: ${problem}`))) ??
      versionProblem(to, pending.command) ??
      (this.#pending.size >= pendingMax ? 'too many writes wait for other gateways' : undefined);
    if (to === undefined || reason !== undefined) {
      this.counts.refused += 1;
      return answer(pending.token, { ...pending.refusal, reason: reason ?? '' });
    }
    const sent = { pending, to: toId, closeIntents: intents.open(pending.command, now) };
    if (to.ballot === undefined) return this.#transmit(sent, to, now);
    const number = this.#nextNumber++;
    this.#numbers.add(number);
    return this.#transmit({ ...sent, attempts: { number, ballot: 0, inDoubt: 0 } }, to, now);
  }

  /** Each message has an id of its own, so that the late reply of a deposed leader is ignored. */
  #transmit(sent: Sent, to: Owner, now: Instant): void {
    const { send, position, nodeId, groups } = this.#options;
    const { pending, attempts } = sent;
    const { ballot } = to;
    const id = this.#nextId++;
    this.#pending.set(id, sent);
    if (ballot === 0) return;
    let route: GroupRoute | undefined;
    if (attempts !== undefined && ballot !== undefined) {
      const [doneBelow = 0] = this.#numbers;
      route = {
        groupId: sent.to,
        ballot,
        number: attempts.number,
        isRepeat: attempts.inDoubt > 0,
        doneBelow,
      };
      attempts.ballot = ballot;
      attempts.inDoubt += 1;
    }
    if (groups.leadership(sent.to) === undefined) this.counts.sent += 1;
    const { command } = pending;
    send(to.endpoint, {
      kind: 'forward',
      id,
      from: nodeId,
      after: position(),
      waitMs: Math.max(0, Math.ceil(pending.dueMs - now.monoMs)),
      command,
      ...(route && { route }),
    });
  }

  #close(id: number, { attempts }: Sent): void {
    this.#pending.delete(id);
    if (attempts !== undefined) this.#numbers.delete(attempts.number);
  }

  /** Carries out a command that another gateway forwarded. */
  #serve(from: Endpoint, forward: Forward, now: Instant): void {
    const { waiters, send, holdMs, nodeId, intents, groups } = this.#options;
    const { id, after, waitMs, command, route } = forward;
    const ownerId = route?.groupId ?? nodeId;
    const position = (): LogPosition => groups.leadership(ownerId)?.position ?? this.#options.position();
    if (forward.from !== nodeId) this.counts.received += 1;
    const dueMs = now.monoMs + Math.min(waitMs, holdMs);
    const reply: Decided = (outcome, at) => {
      // The sender goes on to the owner, and this gateway will not learn the outcome.
      if (outcome.kind === 'not-owned' && outcome.owner !== ownerId) intents.open(command, at)(false, at);
      send(from, { kind: 'forward-reply', id, outcome, position: position() });
    };
    waiters.add(after, from, dueMs, now, (reached, at) => {
      if (!reached) {
        const reason = 'the owner has not seen all that the asking gateway wrote before';
        return reply({ kind: 'not-owned', zone: '', owner: ownerId, reason }, at);
      }
      return this.#withSessions(command, at, reply, (found) => {
        if (route === undefined) this.#decideOrHold({ command, dueMs, done: reply }, found);
        else this.#serveAsLeader(forward, route, dueMs, reply, found);
      });
    });
  }

  #serveAsLeader(forward: Forward, route: GroupRoute, dueMs: number, reply: Decided, now: Instant): void {
    const { groupId, ballot } = route;
    const leadership = this.#options.groups.leadership(groupId);
    if (leadership?.ballot !== ballot)
      return reply({ kind: 'not-owned', zone: '', owner: groupId, reason: noLeaderText }, now);
    const refusal = ownershipRefusal(leadership.writer, forward.command);
    const isHandoff = refusal?.kind === 'not-owned' && refusal.owner === groupId;
    if (!isHandoff) {
      const { groupIntents } = this.#options;
      return groupIntents.tell(groupIntents.needed(forward.command, groupId), now, (problem, at) =>
        problem === undefined ? leadership.serve(forward, route, reply) : reply(problem, at),
      );
    }
    if (now.monoMs >= dueMs || this.#awaitingZones.length >= pendingMax) return reply(refusal, now);
    this.#awaitingZones.push((at) => this.#serveAsLeader(forward, route, dueMs, reply, at));
    return undefined;
  }

  #receiveReply(from: Endpoint, { id, outcome, position }: ForwardReply, now: Instant): void {
    const sent = this.#pending.get(id);
    // The reply is too late, or came twice.
    if (sent === undefined) return;
    const { pending, to, closeIntents, attempts } = sent;
    const { answer, waiters } = this.#options;
    // The command waits for the next leader. Only one that has looked for a receipt names another owner.
    if (attempts !== undefined && outcome.kind === 'not-owned') {
      const isLeaderless = outcome.owner === to && outcome.reason === noLeaderText;
      const isInDoubt = attempts.inDoubt > 1 && (outcome.owner === to || outcome.owner === '');
      if (isLeaderless || isInDoubt) {
        this.#pending.delete(id);
        this.#pending.set(this.#nextId++, sent);
        attempts.inDoubt -= 1;
        return undefined;
      }
    }
    this.#close(id, sent);
    if (outcome.kind === 'not-owned') {
      closeIntents(true, now);
      const isElsewhere = outcome.owner !== '' && outcome.owner !== to && now.monoMs < pending.dueMs;
      if (!isElsewhere) return answer(pending.token, outcome);
      if (pending.witnesses.length === 0) return this.#toNamedOwner(pending, outcome, now);
      return this.#toOwner({ ...pending, witnesses: pending.witnesses.slice(1) }, now);
    }
    waiters.add(position, from, pending.dueMs, now, (reached, at) => {
      closeIntents(reached, at);
      if (reached) return answer(pending.token, withLocalRows(this.#options.view, outcome));
      this.counts.expired += 1;
      const owner = this.#name(to);
      const reason = `${owner} applied the write, but it did not reach this gateway in time: do not repeat it`;
      return answer(pending.token, { ...pending.refusal, reason });
    });
  }

  /**
   * Goes on with the owner that a refusal named. Where that gateway has itself named another one, the grant has not
   * reached it, and the command waits a moment.
   */
  #toNamedOwner({ asked, retries, ...pending }: Pending, refusal: NotOwned, now: Instant): void {
    const all = [...asked, pending.refusal.owner];
    const next = { ...pending, refusal };
    if (!all.includes(refusal.owner)) return this.#toOwner({ ...next, asked: all, retries }, now);
    const atMs = now.monoMs + backoffMs(retries, backoff);
    // No gateway took the write. The refusal names the owner.
    if (atMs >= pending.dueMs) return this.#options.answer(pending.token, refusal);
    this.#retries.push({ atMs, pending: { ...next, asked: [], retries: retries + 1 } });
    return undefined;
  }

  /** Sends the command to its owner, or carries it out where that is this gateway. */
  #toOwner(pending: Pending, now: Instant): void {
    const { nodeId, answer } = this.#options;
    if (pending.refusal.owner !== nodeId || pending.witnesses.length > 0) return this.#send(pending, now);
    const { token, command, dueMs } = pending;
    const done = (outcome: CommandOutcome, at: Instant): void => {
      if (outcome.kind !== 'not-owned' || outcome.owner === nodeId) return answer(token, outcome);
      // The zone was granted on meanwhile, or its grant to this gateway has not arrived.
      return this.#toNamedOwner(pending, outcome, at);
    };
    return this.#decideOrHold({ command, dueMs, done }, now);
  }

  #decideOrHold(held: Held, now: Instant): void {
    this.#decide(held.command, now, (outcome, at) =>
      this.#isNotReady(outcome) ? this.#hold(held, outcome, at) : held.done(outcome, at),
    );
  }

  /** Decides the command now or, if it is large, in a transaction of its own. */
  #decide(command: Command, now: Instant, done: Decided): void {
    const { decide, postpone, groupIntents, nodeId, refusal } = this.#options;
    const locks = groupIntents.needed(command, nodeId);
    const refused = locks.length === 0 ? undefined : refusal(command);
    if (refused !== undefined) return done(refused, now);
    return groupIntents.tell(locks, now, (problem, at) => {
      if (problem !== undefined) done(problem, at);
      else if (postpone?.(command, done) !== true) done(decide(command), at);
    });
  }

  /** Whether this gateway is the owner, and cannot write yet. */
  #isNotReady(outcome: CommandOutcome): boolean {
    return outcome.kind === 'not-owned' && outcome.owner === this.#options.nodeId;
  }

  #hold(held: Held, refusal: CommandOutcome, now: Instant): void {
    if (this.#held.length >= pendingMax) return held.done(refusal, now);
    this.counts.held += 1;
    this.#held.push(held);
  }

  #name(nodeId: string): string {
    return this.#options.owner(nodeId)?.name ?? `node ${nodeId}`;
  }
}

/** An older gateway would drop the message, and the client would wait for nothing. */
function versionProblem(owner: Owner | undefined, { kind }: ForwardedCommand): string | undefined {
  const isOlder = owner !== undefined && owner.protocolMax < protocolOf(kind);
  return isOlder
    ? `${owner.name} runs an older version, which does not support this request: upgrade it`
    : undefined;
}
