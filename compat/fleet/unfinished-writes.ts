// An owner deletes a large tree, releases many locks, or restores a snapshot in several log entries. This keeps readers from seeing
// a part.
//
// The owner marks the keys: a group in its register (`GroupValue.unfinished`), and a single gateway in each entry (entry-marks.ts).
// A read of those keys waits until the last entry is here. In another region it waits only while the owner's log keeps arriving, so
// that a cut stops no reads. In the owner's region it is refused once that log has been silent for `rpc_hold_timeout`. A takeover
// ends both.
//
// Outside the owning group, the owner may have gone on and given a lock to a successor. The holder must see that, so reads of one
// key or of a semaphore wait only for a few seconds there.
//
// A restore begins with the catalog and the sessions, and its mark says so. Their readers wait only for its first
// seconds: discovery must go on while the keys follow, and when the owner fails.

import type { OriginId } from '../../src/crdt/log-entry.ts';
import { contiguousHead, countSeqs, missingRanges, type SeqRanges } from '../../src/crdt/seq-ranges.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import { noLeaderText } from '../../src/node/groups/group-leader.ts';
import { lateText } from '../../src/node/requests/consistent-reads.ts';
import { groupOrigin, joinUnfinished, readGroups, type UnfinishedKeys } from '../../src/state/groups.ts';
import { Kind } from '../../src/state/kinds.ts';
import { joinMarks, type MarkedKeys } from '../../src/state/kv/entry-marks.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import type { Unconfirmed } from './fleet-port.ts';
import { zonesInScope } from './zones-in-scope.ts';

/** A reader in another region waits this long for the next entry of the owner's log. */
const silentMsMax = 2000;
/** With the two seconds until a reader is woken, this is well below the default lock-delay. */
const lockWaitMsMax = 4000;
/** A resolver gives up after 5 s. */
const catalogWaitMsMax = 2000;

interface Open {
  readonly ownerId: string;
  readonly unfinished: UnfinishedKeys & { readonly endSeq?: number };
  /** Set for a single gateway's write. */
  readonly marked?: MarkedKeys;
  readonly openedMs: number;
  /** Until when readers of the catalog wait. Undefined: the write is no restore of the catalog. */
  readonly catalogDueMs: number | undefined;
  /** A number that grows with each entry of the write that arrives, and when it last grew or a mark came. */
  progress: { readonly count: number; readonly sinceMs: number };
}

export class UnfinishedWrites {
  readonly #machine: GatewayMachine;
  readonly #view: ReadView;
  readonly #clock: Clock;
  /** By the owner's log. */
  readonly #open = new Map<OriginId, Open>();
  #groupsIndex = -1;
  /** Resolves at the next commit, or when an owner may have fallen silent. */
  #change: PromiseWithResolvers<void> | undefined;

  constructor(machine: GatewayMachine, clock: Clock) {
    this.#machine = machine;
    this.#view = machine.replica.view;
    this.#clock = clock;
  }

  /**
   * Undefined: no key of these scopes is half-way through a write, or that write has `stalled`, so that the read will be refused.
   * Otherwise ask again once the promise has resolved.
   */
  untilChanged(scopes: readonly ReadScope[]): Promise<void> | undefined {
    if (this.stalled(scopes) !== undefined) return undefined;
    for (const [origin, open] of this.#open) {
      if (this.#awaitedZone(origin, open, scopes) === undefined) continue;
      if (this.#change === undefined) {
        const change = (this.#change = Promise.withResolvers());
        const waitsMs = [...this.#open.values()].map((each) => this.#catalogWaitMs(each) || silentMsMax);
        void change.promise.then(this.#clock.after(Math.min(...waitsMs), () => this.#wake()));
      }
      return this.#change.promise;
    }
    return undefined;
  }

  /** Why a read should stop waiting: a group has lost its majority in the middle of the write, or the owner is out of reach. */
  stalled(scopes: readonly ReadScope[]): Unconfirmed | undefined {
    this.#readMarks();
    for (const [origin, open] of this.#open) {
      if (this.#clock.monoMs() - open.progress.sinceMs < this.#machine.ownerWaitMs) continue;
      const zone = this.#awaitedZone(origin, open, scopes);
      if (zone === undefined) continue;
      const owner = this.#machine.ownerName(open.ownerId) ?? open.ownerId;
      return { kind: 'unconfirmed', zone, owner, reason: open.marked ? lateText : noLeaderText };
    }
    return undefined;
  }

  /** Call this after each commit, when readers see it. */
  committed(): void {
    this.#readMarks();
    for (const [origin, open] of this.#open) {
      const progress = this.#progressOf(origin, open.marked);
      if (progress.count > open.progress.count) open.progress = progress;
      if (progress.count >= (open.marked ? 0 : (open.unfinished.endSeq ?? Infinity)))
        this.#open.delete(origin);
    }
    this.#wake();
  }

  #wake(): void {
    this.#change?.resolve();
    this.#change = undefined;
  }

  #readMarks(): void {
    const { replica } = this.#machine;
    for (const [origin, keys] of replica.takeMarkedKeys()) {
      const before = this.#open.get(origin);
      const marked = joinMarks(keys, before?.marked);
      this.#open.set(origin, {
        ownerId: replica.originLog(origin)?.nodeId ?? '',
        unfinished: { prefixes: marked.prefix === undefined ? [] : [marked.prefix], keys: [], sessions: [] },
        marked,
        ...this.#timesOf(before, marked.catalog),
        progress: this.#progressOf(origin, marked),
      });
    }
    const index = this.#view.tableIndex(Kind.group);
    if (index !== this.#groupsIndex) this.#readGroups();
    this.#groupsIndex = index;
  }

  #readGroups(): void {
    for (const { id, ballot, heirId, unfinished } of readGroups(this.#view).values()) {
      const origin = groupOrigin(id);
      const [before, head] = [this.#open.get(origin), contiguousHead(this.#seenOf(origin))];
      this.#open.delete(origin);
      if (unfinished === undefined || heirId !== undefined) continue;
      const isOpen =
        unfinished.endSeq === undefined ? unfinished.ballot === ballot : head < unfinished.endSeq;
      if (!isOpen) continue;
      // The mark of the next write may overtake entries of the last one.
      const hasGap = head < (this.#view.get(Kind.group, id)?.seq ?? 0);
      const keys = joinUnfinished([unfinished, (hasGap && before?.unfinished) || {}]);
      this.#open.set(origin, {
        ownerId: id,
        unfinished: { ...unfinished, ...keys },
        ...this.#timesOf(before, keys.catalog === true),
        progress: this.#progressOf(origin),
      });
    }
  }

  /** A later mark of the same write does not extend the waits. */
  #timesOf(before: Open | undefined, hasCatalog: boolean): Pick<Open, 'openedMs' | 'catalogDueMs'> {
    const nowMs = this.#clock.monoMs();
    return {
      openedMs: before?.openedMs ?? nowMs,
      catalogDueMs: hasCatalog ? (before?.catalogDueMs ?? nowMs + catalogWaitMsMax) : undefined,
    };
  }

  #seenOf(origin: OriginId): SeqRanges {
    return this.#machine.replica.originLog(origin)?.seen ?? [];
  }

  /** For a group, how far its log is here without a gap. For a single gateway, the missing entries of the write, counted below 0. */
  #progressOf(origin: OriginId, marked?: MarkedKeys): Open['progress'] {
    const seen = this.#seenOf(origin);
    const count = marked ? -countSeqs(missingRanges([marked.seqs], seen)) : contiguousHead(seen);
    return { count, sinceMs: this.#clock.monoMs() };
  }

  /** The zone in which a read waits for this write. An owner cannot finish a write in a zone that was taken over. */
  #awaitedZone(origin: OriginId, open: Open, scopes: readonly ReadScope[]): string | undefined {
    if (!this.#isAwaited(origin, open)) return undefined;
    // Every owner restores its own sessions.
    if (scopes.some(({ kind }) => kind === 'sessions') && this.#catalogWaitMs(open) > 0) return '';
    const servesLocks =
      scopes.length === 1 &&
      this.#clock.monoMs() - open.openedMs >= lockWaitMsMax &&
      !this.#machine.groups.hasSeat(open.ownerId);
    return scopes
      .filter((scope) => this.#overlaps(scope, open) && !(servesLocks && this.#mayBeLock(scope)))
      .flatMap((scope) => zonesInScope(this.#machine.replica.zones, scope))
      .find(({ ownerId }) => ownerId === open.ownerId)?.prefix;
  }

  #isAwaited(origin: OriginId, { ownerId, progress }: Open): boolean {
    const { groups, swim } = this.#machine;
    if (this.#clock.monoMs() - progress.sinceMs < silentMsMax) return true;
    // A gateway that has lost its disk writes a new log. The rest of the old one may never come.
    const isEnded = (swim.memberById(ownerId)?.facts.origin ?? origin) !== origin;
    return !isEnded && groups.regionOf(ownerId) === swim.self.facts.region;
  }

  /** Consul's client keeps the holders of a semaphore in the key `.lock` of the folder that it watches. */
  #mayBeLock(scope: ReadScope): boolean {
    if (scope.kind !== 'prefix') return true;
    return ['.lock', '/.lock'].some((name) => this.#view.get(Kind.kv, scope.prefix + name) !== undefined);
  }

  /** How much longer readers of the catalog wait for this write. */
  #catalogWaitMs({ catalogDueMs = -Infinity }: Open): number {
    return Math.max(0, catalogDueMs - this.#clock.monoMs());
  }

  #overlaps(scope: ReadScope, open: Open): boolean {
    const { prefixes, keys, sessions } = open.unfinished;
    if (scope.kind === 'key') {
      const { key } = scope;
      const holder = sessions.length > 0 ? getKv(this.#view, key)?.ix : undefined;
      return (
        prefixes.some((tree) => key.startsWith(tree)) || keys.includes(key) || sessions.includes(holder ?? '')
      );
    }
    if (scope.kind !== 'prefix') return this.#catalogWaitMs(open) > 0;
    const isListed = (key: string): boolean => key.startsWith(scope.prefix);
    const isLocked = (id: string): boolean =>
      this.#view
        .keysByIndex(Kind.kv, id)
        .some((key) => isListed(key) && getKv(this.#view, key) !== undefined);
    return (
      prefixes.some((tree) => isListed(tree) || scope.prefix.startsWith(tree)) ||
      keys.some(isListed) ||
      sessions.some(isLocked)
    );
  }
}
