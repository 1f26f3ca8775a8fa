import { backoffMs } from '../../kernel/backoff.ts';
import type { Instant } from '../../kernel/instant.ts';
import type { Endpoint } from '../../wire/endpoint.ts';
import type { AppliedWaiters } from './applied-waiters.ts';
import type { Confirmation, Unconfirmed } from './confirmation.ts';
import { noLeaderText } from '../groups/group-leader.ts';
import type { Groups } from '../groups/groups.ts';
import { ownerProblem, type Owner } from '../replica/owner.ts';
import type { Confirm, ConfirmReply, LogPosition, RpcMessage } from './rpc-messages.ts';

/** A zone that a read spans, with the gateway that owns it. */
export interface ConfirmedZone {
  readonly prefix: string;
  readonly ownerId: string;
  /** The term of the grant in force; 0 for what a gateway writes for itself, outside of all zones. */
  readonly term: number;
}

/** Stands for what a gateway writes outside of all zones: its node and its sessions. No zone has this prefix. */
export const noZone = '\u0000own';

export type Purpose = Pick<Confirm, 'session' | 'prefix' | 'locked'>;

export interface ConsistentReadsOptions {
  readonly nodeId: string;
  readonly waiters: AppliedWaiters;
  readonly position: () => LogPosition;
  readonly owner: (nodeId: string) => Owner | undefined;
  /** Learns of an owner that has not responded in time. */
  readonly unanswered?: (ownerId: string) => void;
  readonly groups: Pick<Groups, 'leadership'>;
  /** Whether a session's gateway or group counts as failed at this gateway. */
  readonly isLost: (session: string) => boolean;
  /** Why this gateway, or a group that it leads, does not decide for a zone now; undefined when it does. */
  readonly ownProblem: (prefix: string, ownerId: string) => string | undefined;
  /** See `lockDigest`. */
  readonly digest: (purpose: Purpose) => number | undefined;
  /** The term of a zone as far as this gateway knows; 0 when there is no such zone. */
  readonly termOf: (prefix: string) => number;
  /** Whether a zone's grant of that term, or a later one, is here with everything that the owners before had logged. */
  readonly hasZone: (prefix: string, term: number) => boolean;
  readonly send: (to: Endpoint, message: RpcMessage) => void;
  readonly ownerWaitMs: number;
  /** Above the ids of earlier runs of this gateway, to which replies may still come. */
  readonly firstId: number;
}

interface Read {
  /** The zones that it spans, as far as this gateway knows now. */
  readonly zones: () => readonly ConfirmedZone[];
  readonly dueMs: number;
  readonly done: (result: Confirmation) => void;
  readonly purpose: Purpose;
  retries: number;
  isDone: boolean;
}

/** One attempt for a read: all owners are asked at the same time. */
interface Round {
  readonly read: Read;
  /** Terms that the owners named, by prefix. */
  readonly terms: Map<string, number>;
  /** The number of owners whose log this replica does not yet have up to the position that they reported. */
  open: number;
  /** A digest has differed, and a further round was started beside this one. */
  isRepeated?: true;
}

/** A read to one owner that was not answered yet. */
interface Asked {
  readonly round: Round;
  readonly owner: string;
  readonly zones: readonly string[];
  /** When the question is repeated. */
  againMs: number;
  /** The ballot of the group's leader that was asked last. */
  ballot?: number | undefined;
}

/** How many questions may wait for answers. Further reads are refused. */
const askedMax = 50_000;
/** A question can be lost with its connection, or dropped by a gateway that is just joining the cluster. */
const askAgainMs = 1000;
/** A log that takes longer to arrive lags. Only then does a digest stand in for it. */
const lagMs = 250;
/** Delay between two attempts while a zone changes hands: at first, and at most. */
const backoff = { firstMs: 10, ceilingMs: 200 };

const confirmed: Confirmation = { kind: 'confirmed' };

/**
 * Confirms that the local replica can serve a consistent read, like Raft's ReadIndex (Ongaro, 2014, section 6.4).
 *
 * The owners of all zones that the read spans tell where their logs stand now. Once this replica has the logs up to
 * those positions, it has everything that was acknowledged before the read. So the response carries this gateway's own indexes, and
 * a prefix over several zones costs one round trip to the furthest owner.
 *
 * An owner also stands for what earlier owners had logged. So the read waits until the owner's grant is here, with the
 * logs that it counts. That may reveal zones or owners that were not asked, and then the read starts a new round.
 *
 * For a group its leader responds, once a majority has confirmed that it still leads. Each new leader is asked again.
 */
export class ConsistentReads {
  readonly #options: ConsistentReadsOptions;
  readonly #asked = new Map<number, Asked>();
  /** Rounds that all owners have answered, but a grant, or a log that it counts, is not here yet. */
  #awaitingGrants: Round[] = [];
  /** Reads of a zone that changes hands, and the problem to report when they time out. */
  #retries: { readonly atMs: number; readonly read: Read; readonly problem: Unconfirmed }[] = [];
  #nextId: number;
  #nowMs = -Infinity;
  readonly counts = { asked: 0, served: 0, unconfirmed: 0 };

  constructor(options: ConsistentReadsOptions) {
    this.#options = options;
    this.#nextId = options.firstId;
  }

  get nextTickMs(): number {
    let next = Infinity;
    for (const { round, againMs } of this.#asked.values()) next = Math.min(next, round.read.dueMs, againMs);
    for (const { read } of this.#awaitingGrants) next = Math.min(next, read.dueMs);
    for (const { atMs } of this.#retries) next = Math.min(next, atMs);
    return next;
  }

  /** Calls `done` once: when this replica has everything, or with the first problem. */
  confirm(
    zones: () => readonly ConfirmedZone[],
    now: Instant,
    done: (result: Confirmation) => void,
    purpose: Purpose = {},
  ): void {
    this.#nowMs = now.monoMs;
    const dueMs = now.monoMs + this.#options.ownerWaitMs;
    this.#startRound({ zones, dueMs, done, purpose, retries: 0, isDone: false });
  }

  receive(from: Endpoint, message: Confirm | ConfirmReply, now: Instant): void {
    this.#nowMs = now.monoMs;
    if (message.kind === 'confirm') this.#serve(from, message);
    else this.#receiveReply(from, message, now);
  }

  /** Continues rounds whose grants have come. To be called after each batch. */
  check(now: Instant): void {
    this.#nowMs = now.monoMs;
    if (this.#awaitingGrants.length === 0) return;
    const awaiting = this.#awaitingGrants;
    this.#awaitingGrants = [];
    for (const round of awaiting) this.#finishRound(round);
  }

  groupsChanged(now: Instant): void {
    this.#nowMs = now.monoMs;
    for (const [id, asked] of this.#asked) {
      const { read } = asked.round;
      const owner = this.#options.owner(asked.owner);
      if (
        owner?.reachable !== true &&
        !read.isDone &&
        !read.zones().some(({ ownerId }) => ownerId === asked.owner)
      ) {
        // The owner has failed or lost its zones since it was asked. A read that began now would not ask it.
        this.#asked.delete(id);
        this.#retry(read, this.#unconfirmed(asked.zones[0] ?? '', asked.owner, ownerProblem(owner) ?? ''));
      } else if (asked.ballot !== undefined && asked.ballot !== owner?.ballot) this.#askAgain(id, asked);
    }
  }

  tick(now: Instant): void {
    this.check(now);
    for (const [id, asked] of this.#asked) {
      const { round, owner, zones } = asked;
      if (now.monoMs < round.read.dueMs) {
        if (now.monoMs >= asked.againMs) this.#askAgain(id, asked);
        continue;
      }
      this.#asked.delete(id);
      this.#options.unanswered?.(owner);
      const reason = asked.ballot === 0 ? noLeaderText : 'it did not answer in time';
      this.#fail(round.read, this.#unconfirmed(zones[0] ?? '', owner, reason));
    }
    const later = this.#retries;
    this.#retries = [];
    for (const each of later) {
      if (now.monoMs >= each.read.dueMs) this.#fail(each.read, each.problem);
      else if (now.monoMs >= each.atMs) this.#startRound(each.read);
      else this.#retries.push(each);
    }
  }

  #startRound(read: Read): void {
    const { nodeId, ownProblem } = this.#options;
    const round: Round = { read, terms: new Map(), open: 0 };
    const byOwner = new Map<string, string[]>();
    const zones = read.zones();
    if (zones.length === 0) {
      return this.#fail(read, this.#unconfirmed('', '', 'no gateway has founded this datacenter'));
    }
    for (const { prefix, ownerId, term } of zones) {
      const prefixes = byOwner.get(ownerId);
      if (ownerId !== nodeId) {
        if (prefixes === undefined) byOwner.set(ownerId, [prefix]);
        else prefixes.push(prefix);
        continue;
      }
      const reason = this.#sessionProblem(read.purpose.session) ?? ownProblem(prefix, nodeId);
      if (reason !== undefined) return this.#retry(read, this.#unconfirmed(prefix, nodeId, reason));
      round.terms.set(prefix, term);
    }
    round.open = byOwner.size;
    if (round.open === 0) return this.#finishRound(round);
    for (const [owner, prefixes] of byOwner) {
      if (!read.isDone) this.#askOwner({ round, owner, zones: prefixes, againMs: this.#nowMs + askAgainMs });
    }
  }

  #askOwner(asked: Asked): void {
    const to = this.#options.owner(asked.owner);
    const problem =
      ownerProblem(to) ??
      (this.#asked.size >= askedMax ? 'too many reads wait for other gateways' : undefined);
    if (to === undefined || problem !== undefined) {
      return this.#fail(
        asked.round.read,
        this.#unconfirmed(asked.zones[0] ?? '', asked.owner, problem ?? ''),
      );
    }
    const id = this.#nextId++;
    this.#asked.set(id, asked);
    this.counts.asked += 1;
    return this.#send(id, asked, to);
  }

  #askAgain(id: number, asked: Asked): void {
    const to = this.#options.owner(asked.owner);
    asked.againMs = this.#nowMs + 2 * askAgainMs;
    if (to?.reachable === true) this.#send(id, asked, to);
  }

  #send(id: number, asked: Asked, { endpoint, ballot }: Owner): void {
    const { send, nodeId } = this.#options;
    asked.ballot = ballot;
    if (ballot === 0) return;
    const { purpose } = asked.round.read;
    const isOfLock = purpose.session !== undefined || purpose.locked !== undefined;
    send(endpoint, {
      kind: 'confirm',
      id,
      from: nodeId,
      zones: asked.zones,
      ...(ballot === undefined ? isOfLock && purpose : { ...purpose, groupId: asked.owner }),
    });
  }

  #serve(from: Endpoint, question: Confirm): void {
    const { send, position, groups } = this.#options;
    const { id, zones, groupId } = question;
    this.counts.served += 1;
    if (groupId === undefined) return this.#answer(from, question, position());
    const refused = { zone: zones[0] ?? '', reason: noLeaderText };
    const refuse = (): void =>
      send(from, { kind: 'confirm-reply', id, refused, terms: [], position: position() });
    const leadership = groups.leadership(groupId);
    if (leadership === undefined) return refuse();
    return leadership.confirm(question.prefix, (isLeader) =>
      isLeader ? this.#answer(from, question, leadership.position) : refuse(),
    );
  }

  #answer(from: Endpoint, question: Confirm, position: LogPosition): void {
    const { id, from: sender, session, zones, groupId } = question;
    const { send, ownProblem, termOf, nodeId } = this.#options;
    // The locks of a lost gateway's sessions may be released, so it must not renew them any more (`LostSessions`). A question to
    // a group names the session if it is for a renewal.
    const mayRenew = groupId === undefined || session !== undefined;
    const isFailed = mayRenew && this.#options.owner(sender)?.reachable === false;
    let refused: ConfirmReply['refused'] = isFailed
      ? { zone: zones[0] ?? '', reason: 'its owner counts this gateway as failed' }
      : null;
    for (const zone of zones) {
      if (refused !== null) break;
      const reason = this.#sessionProblem(session) ?? ownProblem(zone, groupId ?? nodeId);
      if (reason !== undefined) refused = { zone, reason };
    }
    const terms = refused === null ? zones.map(termOf) : [];
    const digest = refused === null ? this.#options.digest(question) : undefined;
    send(from, {
      kind: 'confirm-reply',
      id,
      refused,
      terms,
      position,
      ...(digest !== undefined && { digest }),
    });
  }

  /** The check does not depend on the sender, because this gateway may not know yet that the session has another owner. */
  #sessionProblem(session: string | undefined): string | undefined {
    const isLost = session !== undefined && this.#options.isLost(session);
    return isLost ? "its owner counts the session's gateway or group as failed" : undefined;
  }

  #receiveReply(from: Endpoint, { id, refused, terms, position, digest }: ConfirmReply, now: Instant): void {
    const asked = this.#asked.get(id);
    if (asked === undefined) return;
    this.#asked.delete(id);
    const { round, owner, zones } = asked;
    const { read } = round;
    if (read.isDone) return;
    if (refused !== null) {
      this.#retry(read, this.#unconfirmed(refused.zone, owner, refused.reason));
      return;
    }
    zones.forEach((zone, i) => round.terms.set(zone, terms[i] ?? 0));
    const isSame = (): boolean => digest !== undefined && digest === this.#options.digest(read.purpose);
    // A lagging list may yet pass through a key that the owner has created and deleted, so its match does not last.
    const wasSame = read.purpose.locked !== 'prefix' && isSame();
    const late = (): Unconfirmed => this.#unconfirmed(zones[0] ?? '', owner, lateText);
    const wait = (ms: number, since: Instant): void =>
      this.#options.waiters.add(
        position,
        from,
        Math.min(read.dueMs, since.monoMs + ms),
        since,
        (reached, at) => {
          if (read.isDone) return;
          if (reached || wasSame || isSame()) {
            round.open -= 1;
            if (round.open === 0) this.#finishRound(round);
          } else if (at.monoMs < read.dueMs) {
            // The copy may be ahead of the digest by now, and would then never match it.
            if (!round.isRepeated) this.#retry(read, late());
            round.isRepeated = true;
            wait(2 * ms, at);
          } else this.#fail(read, late());
        },
      );
    wait(digest === undefined ? Infinity : lagMs, now);
  }

  /** Ends a round once the owners' logs are here, if their grants and the logs that these count are here as well. */
  #finishRound(round: Round): void {
    const { read, terms } = round;
    if (read.isDone) return;
    const { hasZone } = this.#options;
    for (const [prefix, term] of terms) {
      if (term === 0 || hasZone(prefix, term)) continue;
      if (this.#nowMs < read.dueMs) this.#awaitingGrants.push(round);
      else this.#fail(read, this.#unconfirmed(prefix, '', lateText));
      return;
    }
    const isAsked = ({ prefix, term }: ConfirmedZone): boolean => term === 0 || terms.get(prefix) === term;
    if (read.zones().every(isAsked)) {
      read.isDone = true;
      read.done(confirmed);
    } else {
      this.#startRound(read);
    }
  }

  /** Tries again in a moment, since a zone is on its way to another owner. */
  #retry(read: Read, problem: Unconfirmed): void {
    if (read.isDone) return;
    const delayMs = backoffMs(read.retries, backoff);
    read.retries += 1;
    this.#retries.push({ atMs: Math.min(this.#nowMs + delayMs, read.dueMs), read, problem });
  }

  #fail(read: Read, problem: Unconfirmed): void {
    if (read.isDone) return;
    read.isDone = true;
    this.counts.unconfirmed += 1;
    read.done(problem);
  }

  #unconfirmed(prefix: string, ownerId: string, reason: string): Unconfirmed {
    const zone = prefix === noZone ? 'own nodes and sessions' : prefix;
    return { kind: 'unconfirmed', zone, owner: this.#options.owner(ownerId)?.name ?? ownerId, reason };
  }
}

export const lateText = 'its log did not reach this gateway in time';
