import { backoffMs } from '../../kernel/backoff.ts';
import type { Instant } from '../../kernel/instant.ts';
import type { AuthoredCommand, Command, CommandOutcome } from '../../state/command.ts';
import { hearsCancellations } from '../../kernel/last-release.ts';
import { abandoned, refused as refusedWith, type Refusal } from '../../state/refusal.ts';
import type { ReadView } from '../../state/store.ts';
import { upgradeAdvice } from '../../swim/member.ts';
import type { Endpoint } from '../../wire/endpoint.ts';
import { isForwardable, sizeProblem, type ForwardedCommand } from './command-schema.ts';
import { unknownIndexes, withLocalRows, withStamps } from './forwarded-indexes.ts';
import { noLeaderText } from '../groups/group-leader.ts';
import type { Groups } from '../groups/groups.ts';
import type { IndexQuestions } from './index-questions.ts';
import { deletedTrees, type Decided } from '../replica/large-commands.ts';
import { locksOf, sessionsOf, type LockIntents } from '../sessions/lock-intents.ts';
import { ownerProblem, type Owner } from '../replica/owner.ts';
import { OwnedCommands, type OwnedCommandsOptions } from './owned-commands.ts';
import { protocolMin } from '../protocol.ts';
import type { Forward, ForwardCancel, ForwardReply, GroupRoute } from './rpc-messages.ts';

type NotOwned = Extract<Refusal, { kind: 'not-owned' }>;

export interface ForwardingOptions extends Omit<OwnedCommandsOptions, 'counts'> {
  readonly view: ReadView;
  readonly indexQuestions: IndexQuestions;
  readonly owner: (nodeId: string) => Owner | undefined;
  /** Learns of an owner that has not responded in time. */
  readonly unanswered?: (ownerId: string) => void;
  readonly groups: Pick<Groups, 'leadership' | 'leaderOf' | 'diskMs'>;
  /** Above the ids of earlier runs of this gateway, to which replies may still come. */
  readonly firstId: number;
  readonly answer: (token: number, outcome: CommandOutcome) => void;
}

/** How many commands may wait for other gateways. Further ones are refused. */
const pendingMax = 50_000;

/** How much longer than other commands the deletion of a tree may take at a group. */
const jobMsMax = 300_000;

/** On slow disks a command of a group may wait for this many flushes in a row, at this server and at others. */
const flushesMax = 6;

/** How often the commands that wait for other gateways are checked for a client that has left. */
const abandonedEveryMs = 100;

/** Retry delay while a zone's new owner has not received its grant: at first, and at most. */
const backoff = { firstMs: 10, ceilingMs: 200 };

/** A client's command for a zone of another gateway. */
interface Pending {
  readonly token: number;
  readonly command: AuthoredCommand<ForwardedCommand>;
  readonly dueMs: number;
  /** Gateways that have named another owner since the last delay (node ids). */
  readonly asked: readonly string[];
  /** How often it was delayed. */
  readonly retries: number;
  /** Names the owner to forward to. */
  readonly refusal: NotOwned;
}

interface Sent {
  readonly pending: Pending;
  /** Node id of the receiver. */
  readonly to: string;
  readonly closeIntents: ReturnType<LockIntents['open']>;
  /** See `Forward`. */
  readonly intentsAt: readonly string[];
  /** Set where the receiver is a group. */
  readonly attempts?: Attempts;
  /** The receiver was told that the client has left. */
  isCancelled?: true;
}

/** A command for a group is sent once in each ballot, until a leader responds to it. */
interface Attempts {
  /** See `GroupRoute`. */
  readonly number: number;
  /** The last one that it was sent in; 0 for none. */
  ballot: number;
  /** How many leaders have received the command, and have not reported that they refused it. */
  inDoubt: number;
  /** Set if the reply is awaited beyond `Pending.dueMs`. The command is then not repeated, since its receipt may have expired. */
  lateUntilMs?: number;
}

interface Retry {
  readonly atMs: number;
  readonly pending: Pending;
}

/**
 * Forwards writes to the owner of their zone, and responds to the client once this gateway has applied the result itself.
 * So clients read what they wrote where they wrote it.
 *
 * A command is forwarded until an owner takes it. When a gateway does not respond, it is not known whether it carried
 * out the command: the client is told so, and the command is not sent again. While a zone changes hands, writes wait
 * until the new owner is ready, as Consul's wait for a leader.
 *
 * A group's receipts make it safe to ask each new leader again, so a failover only delays the response. The leader forwards the
 * commands of its own clients to itself, and they take the same way when it is deposed.
 */
export class Forwarding {
  readonly #options: ForwardingOptions;
  readonly #owned: OwnedCommands;
  readonly #pending = new Map<number, Sent>();
  /** Commands for a zone whose new owner does not know of its grant yet. */
  #retries: Retry[] = [];
  #nextId: number;
  #abandonedDueMs = Infinity;
  /** The numbers of the commands that may still be repeated, in ascending order. */
  readonly #numbers = new Set<number>();
  readonly counts = { sent: 0, received: 0, refused: 0, expired: 0, held: 0 };

  constructor(options: ForwardingOptions) {
    this.#options = options;
    this.#owned = new OwnedCommands({ ...options, counts: this.counts });
    this.#nextId = options.firstId;
  }

  get nextTickMs(): number {
    let next = Math.min(this.#owned.nextMs, this.#abandonedDueMs);
    for (const sent of this.#pending.values()) next = Math.min(next, dueMsOf(sent));
    for (const { atMs } of this.#retries) next = Math.min(next, atMs);
    return next;
  }

  /**
   * Takes a client's command: decides it at this gateway, or has it decided by its owner. Whoever owns the key, the client may have read
   * its index at another server of this server's group.
   */
  command(token: number, command: Command, now: Instant): void {
    const { view, indexQuestions } = this.#options;
    const unknown = unknownIndexes(view, command);
    if (unknown.length === 0 || !isForwardable(command)) return this.#take(token, command, now);
    return indexQuestions.ask(unknown, now, (stampOf, at) =>
      this.#take(token, withStamps(view, command, stampOf), at),
    );
  }

  #take(token: number, command: Command, now: Instant): void {
    const { answer } = this.#options;
    const decided: Decided = (outcome, at) =>
      outcome.kind === 'not-owned' ? this.#forward(token, command, outcome, at) : answer(token, outcome);
    this.#owned.withSessions(
      sessionsOf(command),
      now,
      (outcome) => answer(token, outcome),
      (at) => this.#owned.decide(command, none, at, decided),
    );
  }

  /** Takes a command that this gateway may not decide, or not yet. */
  #forward(token: number, command: Command, refusal: NotOwned, now: Instant): void {
    const { nodeId, answer, ownerWaitMs, view, owner } = this.#options;
    const dueMs = now.monoMs + ownerWaitMs;
    if (refusal.owner === '') return answer(token, refusal);
    if (isForwardable(command)) {
      const problem = refusal.owner === nodeId ? undefined : sizeProblem(command);
      if (problem !== undefined)
        return answer(
          token,
          refusedWith(`the request is too large for the owner of its zone (${problem})`, 413),
        );
      const first = { token, dueMs, asked: [], retries: 0, refusal };
      return this.#toOwner({ ...first, command: withStamps(view, command) }, now);
    }
    if (owner(refusal.owner)?.ballot !== undefined) return this.#proposeLocally(token, command, refusal);
    if (refusal.owner !== nodeId) return answer(token, refusal);
    return this.#owned.wait(
      { command, intentsAt: none, dueMs, done: (outcome) => answer(token, outcome) },
      refusal,
      now,
    );
  }

  /** A command for a group that cannot be forwarded: only the leader takes it. */
  #proposeLocally(token: number, command: Command, refusal: NotOwned): void {
    const { groups, answer } = this.#options;
    const leadership = groups.leadership(refusal.owner);
    if (leadership !== undefined) return leadership.propose(command, (outcome) => answer(token, outcome));
    const leader = groups.leaderOf(refusal.owner);
    const reason =
      leader === undefined ? noLeaderText : `send this request to its leader, ${this.#name(leader)}`;
    return answer(token, { ...refusal, reason });
  }

  groupsChanged(now: Instant): void {
    for (const [id, sent] of [...this.#pending]) this.#reroute(id, sent, now);
  }

  /**
   * Sends a command that waits for a group to the new leader. If the group is gone and has not taken the command, it goes to the
   * new owner.
   */
  #reroute(id: number, sent: Sent, now: Instant): void {
    const { owner, refusal, nodeId } = this.#options;
    const { attempts, pending } = sent;
    if (attempts === undefined || now.monoMs >= pending.dueMs) return;
    const hasNewLeader = (owner(sent.to)?.ballot ?? 0) > attempts.ballot;
    if ((hasNewLeader || attempts.inDoubt === 0) && pending.command.isAbandoned?.() === true) {
      this.#close(id, sent);
      sent.closeIntents(attempts.inDoubt === 0, now);
      return this.#options.answer(pending.token, abandoned);
    }
    const to = owner(sent.to);
    if (to !== undefined && hasNewLeader) {
      this.#pending.delete(id);
      this.#transmit(sent, to, now);
    } else if (to?.reachable === false && attempts.inDoubt === 0) {
      this.#close(id, sent);
      sent.closeIntents(true, now);
      const present = refusal(pending.command);
      const next = present?.kind === 'not-owned' ? present : { ...pending.refusal, owner: nodeId };
      this.#toOwner({ ...pending, refusal: next }, now);
    }
  }

  receive(from: Endpoint, message: Forward | ForwardReply | ForwardCancel, now: Instant): void {
    if (message.kind === 'forward') this.#owned.serve(from, message, now);
    else if (message.kind === 'forward-cancel') this.#owned.cancel(message, now);
    else this.#receiveReply(from, message, now);
  }

  /** To be called after each batch. */
  check(now: Instant): void {
    this.#owned.check(now);
  }

  /** Tells the owners of the commands whose clients have left. */
  #cancelAbandoned(now: Instant): void {
    const { owner, send, nodeId } = this.#options;
    this.#abandonedDueMs = Infinity;
    for (const [id, sent] of this.#pending) {
      const { isAbandoned } = sent.pending.command;
      if (isAbandoned === undefined || sent.isCancelled === true) continue;
      if (!isAbandoned()) {
        this.#abandonedDueMs = now.monoMs + abandonedEveryMs;
        continue;
      }
      sent.isCancelled = true;
      const to = owner(sent.to);
      if (sent.attempts?.inDoubt === 0) this.#reroute(id, sent, now);
      else if (to !== undefined && to.ballot !== 0 && hearsCancellations(to))
        send(to.endpoint, { kind: 'forward-cancel', id, from: nodeId });
    }
  }

  tick(now: Instant): void {
    if (now.monoMs >= this.#abandonedDueMs) this.#cancelAbandoned(now);
    for (const [id, sent] of this.#pending) {
      const { pending, to, closeIntents, attempts } = sent;
      if (now.monoMs < dueMsOf(sent) || this.#waitsLonger(sent, now)) continue;
      this.#close(id, sent);
      closeIntents(false, now);
      this.#options.unanswered?.(to);
      this.counts.expired += 1;
      const reason =
        attempts?.inDoubt === 0
          ? `${this.#name(to)} has had no leader for ${this.#options.ownerWaitMs / 1000} s, and has not taken the write`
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

  /**
   * A group takes longer to delete a large tree, and on slow disks. Its response is then awaited while the leader that got the
   * command leads. A lock gets no more time, because its intent expires.
   */
  #waitsLonger({ pending, to, attempts }: Sent, { monoMs }: Instant): boolean {
    const { owner, groups, ownerWaitMs } = this.#options;
    const { command, dueMs } = pending;
    if (attempts === undefined || attempts.inDoubt === 0 || owner(to)?.ballot !== attempts.ballot)
      return false;
    const flushesMs =
      sessionsOf(command).length > 0 ? 0 : Math.min(flushesMax * groups.diskMs(to), ownerWaitMs);
    const lastMs = dueMs + (deletedTrees(command).length > 0 ? jobMsMax : flushesMs);
    if (monoMs >= lastMs) return false;
    attempts.lateUntilMs = Math.min(monoMs + ownerWaitMs, lastMs);
    return true;
  }

  #send(pending: Pending, now: Instant): void {
    const { owner, answer, intents, nodeId } = this.#options;
    if (pending.command.isAbandoned?.() === true) return answer(pending.token, abandoned);
    if (pending.command.isAbandoned !== undefined)
      this.#abandonedDueMs = Math.min(this.#abandonedDueMs, now.monoMs + abandonedEveryMs);
    const toId = pending.refusal.owner;
    const to = owner(toId);
    const reason =
      ownerProblem(to) ??
      versionProblem(to) ??
      (this.#pending.size >= pendingMax ? 'too many writes wait for other gateways' : undefined);
    if (to === undefined || reason !== undefined) {
      this.counts.refused += 1;
      return answer(pending.token, { ...pending.refusal, reason: reason ?? '' });
    }
    const intentsAt = intents.covers(pending.command) ? [nodeId] : none;
    const sent = { pending, to: toId, intentsAt, closeIntents: intents.open(pending.command, now) };
    if (to.ballot === undefined) return this.#transmit(sent, to, now);
    const number = this.#nextId++;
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
      ...(command.author && { author: command.author }),
      ...(locksOf(command).length > 0 && { intentsAt: sent.intentsAt }),
    });
  }

  #close(id: number, { attempts }: Sent): void {
    this.#pending.delete(id);
    if (attempts !== undefined) this.#numbers.delete(attempts.number);
  }

  #receiveReply(from: Endpoint, { id, outcome, position }: ForwardReply, now: Instant): void {
    const sent = this.#pending.get(id);
    // The reply is too late, or came twice.
    if (sent === undefined) return;
    const { pending, to, closeIntents, attempts } = sent;
    const { answer, waiters } = this.#options;
    // The command waits for the next leader. Only a leader that has checked for a receipt may name another owner.
    if (attempts !== undefined && outcome.kind === 'not-owned') {
      const isLeaderless = outcome.owner === to && outcome.reason === noLeaderText;
      const isInDoubt = attempts.inDoubt > 1 && (outcome.owner === to || outcome.owner === '');
      if (isLeaderless || isInDoubt) {
        this.#pending.delete(id);
        const waitingId = this.#nextId++;
        this.#pending.set(waitingId, sent);
        attempts.inDoubt -= 1;
        return this.#reroute(waitingId, sent, now);
      }
    }
    this.#close(id, sent);
    if (outcome.kind === 'not-owned') {
      closeIntents(true, now);
      const isElsewhere = outcome.owner !== '' && outcome.owner !== to && now.monoMs < pending.dueMs;
      if (!isElsewhere) return answer(pending.token, outcome);
      return this.#toNamedOwner(pending, outcome, now);
    }
    const dueMs =
      attempts?.lateUntilMs === undefined ? pending.dueMs : now.monoMs + this.#options.ownerWaitMs;
    waiters.add(position, from, dueMs, now, (reached, at) => {
      closeIntents(reached, at);
      if (reached) return answer(pending.token, withLocalRows(this.#options.view, outcome));
      this.counts.expired += 1;
      const owner = this.#name(to);
      const reason = `${owner} took the write, and it did not arrive here in time: do not repeat it`;
      return answer(pending.token, { ...pending.refusal, reason });
    });
  }

  /**
   * Continues with the owner that a refusal has named. If that gateway has itself named another owner, the grant has not reached
   * it yet, and the command waits a moment.
   */
  #toNamedOwner({ asked, retries, ...pending }: Pending, refusal: NotOwned, now: Instant): void {
    const all = [...asked, pending.refusal.owner];
    const named = this.#options.owner(refusal.owner);
    // The heir of a group may not have heard of the dissolution yet.
    const isGoneGroup = named?.ballot !== undefined && !named.reachable;
    const next = isGoneGroup ? pending : { ...pending, refusal };
    if (!isGoneGroup && !all.includes(refusal.owner))
      return this.#toOwner({ ...next, asked: all, retries }, now);
    const atMs = now.monoMs + backoffMs(retries, backoff);
    // No gateway took the write. The refusal names the owner.
    if (atMs >= pending.dueMs) return this.#options.answer(pending.token, refusal);
    this.#retries.push({ atMs, pending: { ...next, asked: [], retries: retries + 1 } });
    return undefined;
  }

  /** Sends the command to its owner, or carries it out where that is this gateway. */
  #toOwner(pending: Pending, now: Instant): void {
    const { nodeId, answer } = this.#options;
    if (pending.refusal.owner !== nodeId) return this.#send(pending, now);
    const { token, command, dueMs } = pending;
    const done = (outcome: CommandOutcome, at: Instant): void => {
      if (outcome.kind !== 'not-owned' || outcome.owner === nodeId) return answer(token, outcome);
      // The zone was delegated again in the meantime, or its grant to this gateway has not arrived.
      return this.#toNamedOwner(pending, outcome, at);
    };
    return this.#owned.decideOrWait({ command, intentsAt: none, dueMs, done }, now);
  }

  #name(nodeId: string): string {
    return this.#options.owner(nodeId)?.name ?? `node ${nodeId}`;
  }
}

const none: readonly string[] = [];

function dueMsOf({ pending, attempts }: Sent): number {
  return attempts?.lateUntilMs ?? pending.dueMs;
}

/** A gateway that is too old cannot join this one, but may have joined through one of 0.9. It would grant locks without intents. */
function versionProblem(owner: Owner | undefined): string | undefined {
  return owner !== undefined && owner.protocolMax < protocolMin
    ? `${owner.name} is too old: ${upgradeAdvice}`
    : undefined;
}
