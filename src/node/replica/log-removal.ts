import type { OriginId } from '../../crdt/log-entry.ts';
import { coversRanges, noSeqs, type SeqRanges } from '../../crdt/seq-ranges.ts';
import type { Instant } from '../../kernel/instant.ts';
import type { ReplicationMessage } from '../../replication/messages.ts';
import type { Replication } from '../../replication/replication.ts';
import { groupOrigin } from '../../state/groups.ts';
import { isLive, type Member } from '../../swim/member.ts';
import type { Swim } from '../../swim/swim.ts';
import { endpointText, type Endpoint } from '../../wire/endpoint.ts';
import type { Effect } from '../machine-port.ts';
import type { Message } from '../message.ts';
import type { Replica } from './replica.ts';
import type { Removal } from './unneeded-logs.ts';

/** How long the fleet waits once all members have agreed to a removal. A younger database is never refused. */
const defaultWaitMs = 30 * 24 * 3_600_000;
const noticeEveryMs = 60_000;
/** The name of a gateway's `removals` in its database, and among the tags of its member. */
const name = 'log_removals';
const waitedName = 'log_removal_waited_ms';

export interface LogRemovalOptions {
  readonly replica: Replica;
  readonly replication: Replication;
  readonly swim: Swim;
  readonly emit: (effect: Effect) => void;
  readonly waitMs: number | undefined;
}

/**
 * Removes logs that nobody needs. Only what was seen of a log tells a deleted register of it from a new one. So a log may go
 * only when no database can bring such a register any more:
 *
 * 1. The owner of the root zone *announces* a list of empty logs.
 * 2. Each gateway *agrees* once it has seen their entries and holds no record of them. A newcomer holds none, and agrees
 *    if the gateway that it joins has.
 * 3. A month after all members have agreed, each gateway removes the logs. From then on it refuses every message of a
 *    gateway that has not agreed.
 *
 * A watermark of stamps would not do, since the stamp of a relayed record is Consul's index.
 */
export class LogRemoval {
  readonly #options: LogRemovalOptions;
  /** Ids of the last removal that was done here (0: none) and, once this gateway has agreed to it, of the next one. */
  #removals: readonly number[];
  /** The id of the removal for which this replica was found to have no records left. */
  #ridOf: number | undefined;
  #waitedMs: number;
  #lastMs: number | undefined;
  #noticeAtMs = -Infinity;

  constructor(options: LogRemovalOptions) {
    this.#options = options;
    this.#removals = parsed(options.replica.getMeta(name));
    this.#waitedMs = Number(options.replica.getMeta(waitedName) ?? 0);
  }

  get #done(): number {
    return this.#removals[0] ?? 0;
  }

  /** Takes the steps that are due. Called whenever tombstones are collected, unless the gateway may not log. */
  advance(now: Instant): void {
    const { replica, swim } = this.#options;
    const { unneededLogs } = replica;
    const { announced } = unneededLogs;
    const others = swim.members().filter(({ facts }) => facts.id !== replica.nodeId);
    const inUse = new Set([
      replica.origin,
      ...others.map(({ facts }) => facts.origin),
      ...groupOrigins(replica),
    ]);
    const passedMs = now.monoMs - (this.#lastMs ?? now.monoMs);
    this.#lastMs = now.monoMs;

    const next = this.#removals[1];
    if (next !== undefined && this.#isDue(next, others, passedMs)) this.#set([next]);
    const done = this.#done;
    if (announced?.id === done) this.#remove(announced, inUse, now);
    if (announced?.after === done) {
      if (announced.id !== next && this.#isRidOf(announced.id)) this.#set([done, announced.id]);
    } else if (
      replica.zoneReady({ prefix: '' }) &&
      others.every((member) => removalsOf(member)[0] === done)
    ) {
      unneededLogs.announce(done, inUse, now);
    }

    const { facts } = swim.self;
    const tag = this.#removals.join();
    if ((facts.tags[name] ?? '0') === tag) return;
    swim.updateSelf({ ...facts, tags: { ...facts.tags, [name]: tag } }, now.monoMs);
  }

  /** Adds this gateway's removals to a message for its datacenter. */
  readonly marked = <T extends Effect>(effect: T): T => {
    if (this.#removals.at(-1) === 0 || effect.kind !== 'send' || effect.pool !== 'lan') return effect;
    return { ...effect, message: { ...effect.message, removals: this.#removals } };
  };

  /** Whether a message of a gateway of `cluster` may be read. Two gateways must have a removal in common. */
  admits(from: Endpoint, cluster: string, { body, removals = none }: Message, now: Instant): boolean {
    const { swim, emit } = this.#options;
    if (cluster === '' || body.kind === 'refusal') return true;
    if (swim.cluster() === '' && 'facts' in body && body.facts.datacenter === swim.self.facts.datacenter)
      this.#set(removals);
    if (cluster !== swim.cluster()) return true;
    if (removals.some((id) => this.#removals.includes(id))) {
      this.#heardFrom(removals);
      return true;
    }
    const older =
      (removals[0] ?? 0) < this.#done ? `the gateway at ${endpointText(from)}` : swim.self.facts.name;
    const text =
      `${older} has missed the removal of old logs, and could bring deleted keys back: ` +
      'start it with an empty data directory';
    if (body.kind === 'push-pull') {
      const refusal = { kind: 'refusal', seq: body.seq, cluster, reason: 'protocol', text } as const;
      const message = { family: 'swim', body: refusal } as const;
      emit({ kind: 'send', pool: 'lan', to: from, channel: 'stream', bulk: false, message });
    }
    if (now.monoMs >= this.#noticeAtMs) {
      this.#noticeAtMs = now.monoMs + noticeEveryMs;
      emit({ kind: 'notice', level: 'error', text, facts: { peer: endpointText(from) } });
    }
    return false;
  }

  /**
   * Drops what a peer reports about logs that this gateway has removed and the peer has not. Otherwise those logs would come
   * back.
   */
  withoutRemoved(message: ReplicationMessage): ReplicationMessage {
    if (this.#done === 0) return message;
    if (message.kind === 'heads')
      return { ...message, heads: message.heads.filter(({ origin }) => !this.#isRemoved(origin, noSeqs)) };
    if (message.kind === 'sync-vector')
      return { ...message, seen: message.seen.filter(({ origin, seen }) => !this.#isRemoved(origin, seen)) };
    return message;
  }

  /**
   * A sender that has not agreed has a database that would be refused after the removal, so the wait restarts. It may also send
   * deleted registers. A newcomer that cannot yet tell those from new registers withdraws its agreement first.
   */
  #heardFrom(removals: readonly number[]): void {
    const next = this.#removals[1];
    if (next === undefined || removals.includes(next)) return;
    if (this.#isRidOf(next)) this.#setWaited(0);
    else this.#set([this.#done]);
  }

  #isRidOf(id: number): boolean {
    if (this.#ridOf === id) return true;
    const { unneededLogs } = this.#options.replica;
    const { announced } = unneededLogs;
    if (announced?.id === id && unneededLogs.isRidOf(announced)) this.#ridOf = id;
    return this.#ridOf === id;
  }

  #isRemoved(origin: OriginId, told: SeqRanges): boolean {
    const { replica } = this.#options;
    if (replica.originLog(origin) !== undefined) return false;
    const { announced } = replica.unneededLogs;
    return announced?.id === this.#done && this.#mayGo(announced, origin, told);
  }

  /** A listed log stays if it has grown since the announcement, or if a new grant names it. */
  #mayGo({ logs }: Removal, origin: OriginId, seen: SeqRanges): boolean {
    const listed = logs.get(origin);
    if (listed === undefined || !coversRanges(listed, seen)) return false;
    return this.#options.replica.unneededLogs.isUnneeded(origin);
  }

  /** Counts the time since all members agreed. It is running time: a step of the wall clock does not shorten it. */
  #isDue(id: number, others: readonly Member[], passedMs: number): boolean {
    const { replica, swim, waitMs = defaultWaitMs } = this.#options;
    const lagging = others.filter((member) => !removalsOf(member).includes(id));
    // Another gateway has already waited long enough. But a gateway that has just joined through this one must first get its
    // state.
    if (others.some((member) => removalsOf(member)[0] === id)) return !lagging.some(isLive);
    // A forgotten owner may be cut off and still accept writes. Its log must stay, so that it can deliver them later.
    const owners = replica.zones.flatMap(
      ({ ownerId }) => replica.groups.get(ownerId)?.seats.map(({ nodeId }) => nodeId) ?? ownerId,
    );
    const hasAll = lagging.length === 0 && owners.every((nodeId) => swim.memberById(nodeId));
    const beforeMs = this.#waitedMs;
    if (beforeMs === 0 && !hasAll) return false;
    this.#setWaited(beforeMs + passedMs);
    return hasAll && beforeMs >= waitMs;
  }

  #remove(removal: Removal, inUse: ReadonlySet<OriginId>, now: Instant): void {
    const { replica, replication, emit } = this.#options;
    let logs = 0;
    for (const origin of removal.logs.keys()) {
      const log = replica.originLog(origin);
      if (inUse.has(origin) || !this.#mayGo(removal, origin, log?.seen ?? noSeqs)) continue;
      if (!replication.forgetLog(origin, now) || log === undefined) continue;
      replica.unneededLogs.remove(origin);
      logs += 1;
    }
    if (logs > 0)
      emit({ kind: 'notice', level: 'info', text: 'removed logs that nobody needs', facts: { logs } });
  }

  #set(removals: readonly number[]): void {
    this.#removals = removals;
    this.#options.replica.setMeta(name, removals.join());
    this.#setWaited(0);
  }

  #setWaited(ms: number): void {
    if (ms !== this.#waitedMs) this.#options.replica.setMeta(waitedName, String(ms));
    this.#waitedMs = ms;
  }
}

/** The removals of a gateway that has agreed to none. */
const none: readonly number[] = [0];

function groupOrigins({ groups }: Replica): readonly OriginId[] {
  return [...groups.keys()].map(groupOrigin);
}

function parsed(text: string | undefined): readonly number[] {
  return text?.split(',').map(Number) ?? none;
}

function removalsOf({ facts }: Member): readonly number[] {
  return parsed(facts.tags[name]);
}
