// A group deletes a large tree, or releases many locks, in several log entries or batches. This keeps readers from seeing a part.
//
// The group's register names the keys (`GroupValue.unfinished`), and a read of them
// waits until the last batch is here. In another region it waits only while the group's log keeps arriving, so that a cut
// stops no reads. In the group's region it is refused once that log has been silent for `rpc_hold_timeout`. A takeover ends both.

import { contiguousHead } from '../../src/crdt/seq-ranges.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import { noLeaderText } from '../../src/node/groups/group-leader.ts';
import { groupOrigin, joinUnfinished, readGroups, type Unfinished } from '../../src/state/groups.ts';
import { Kind } from '../../src/state/kinds.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import type { Unconfirmed } from './fleet-port.ts';
import { zonesInScope } from './zones-in-scope.ts';

/** A reader in another region waits this long for the next entry of the group's log. */
const silentMsMax = 2000;

interface Open {
  readonly unfinished: Unfinished;
  /** How far the group's log is here without a gap, and since when. */
  head: { readonly seq: number; readonly sinceMs: number };
}

export class UnfinishedWrites {
  readonly #machine: GatewayMachine;
  readonly #view: ReadView;
  readonly #clock: Clock;
  /** By the id of the group. */
  readonly #open = new Map<string, Open>();
  #groupsIndex = -1;
  /** Resolves at the next commit, or when a group may have fallen silent. */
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
    for (const [id, open] of this.#open) {
      if (this.#awaitedZone(id, open, scopes) === undefined) continue;
      if (this.#change === undefined) {
        const change = (this.#change = Promise.withResolvers());
        void change.promise.then(this.#clock.after(silentMsMax, () => this.#wake()));
      }
      return this.#change.promise;
    }
    return undefined;
  }

  /** Why a read should stop waiting: the group has lost its majority in the middle of the write, or is out of reach. */
  stalled(scopes: readonly ReadScope[]): Unconfirmed | undefined {
    this.#readMarks();
    for (const [id, open] of this.#open) {
      if (this.#clock.monoMs() - open.head.sinceMs < this.#machine.ownerWaitMs) continue;
      const zone = this.#awaitedZone(id, open, scopes);
      if (zone !== undefined)
        return { kind: 'unconfirmed', zone, owner: this.#machine.ownerName(id) ?? id, reason: noLeaderText };
    }
    return undefined;
  }

  /** Call this after each commit, when readers see it. */
  committed(): void {
    this.#readMarks();
    for (const [id, open] of this.#open) {
      const seq = this.#headOf(id);
      if (seq > open.head.seq) open.head = { seq, sinceMs: this.#clock.monoMs() };
      if (seq >= (open.unfinished.endSeq ?? Infinity)) this.#open.delete(id);
    }
    this.#wake();
  }

  #wake(): void {
    this.#change?.resolve();
    this.#change = undefined;
  }

  #readMarks(): void {
    const index = this.#view.tableIndex(Kind.group);
    if (index === this.#groupsIndex) return;
    this.#groupsIndex = index;
    const before = new Map(this.#open);
    this.#open.clear();
    for (const { id, ballot, heirId, unfinished } of readGroups(this.#view).values()) {
      if (unfinished === undefined || heirId !== undefined) continue;
      const seq = this.#headOf(id);
      const isOpen = unfinished.endSeq === undefined ? unfinished.ballot === ballot : seq < unfinished.endSeq;
      if (!isOpen) continue;
      // The mark of the next write may overtake entries of the last one.
      const hasGap = seq < (this.#view.get(Kind.group, id)?.seq ?? 0);
      const keys = joinUnfinished([unfinished, (hasGap && before.get(id)?.unfinished) || {}]);
      this.#open.set(id, {
        unfinished: { ...unfinished, ...keys },
        head: { seq, sinceMs: this.#clock.monoMs() },
      });
    }
  }

  #headOf(groupId: string): number {
    return contiguousHead(this.#machine.replica.originLog(groupOrigin(groupId))?.seen ?? []);
  }

  /** The zone in which a read waits for this write. A group cannot finish a write in a zone that was taken over. */
  #awaitedZone(groupId: string, open: Open, scopes: readonly ReadScope[]): string | undefined {
    if (!this.#isAwaited(groupId, open)) return undefined;
    return scopes
      .filter((scope) => this.#overlaps(scope, open.unfinished))
      .flatMap((scope) => zonesInScope(this.#machine.replica.zones, scope))
      .find(({ ownerId }) => ownerId === groupId)?.prefix;
  }

  #isAwaited(groupId: string, { head }: Open): boolean {
    const { groups, swim } = this.#machine;
    return (
      groups.regionOf(groupId) === swim.self.facts.region || this.#clock.monoMs() - head.sinceMs < silentMsMax
    );
  }

  #overlaps(scope: ReadScope, { prefixes, keys, sessions }: Unfinished): boolean {
    if (scope.kind === 'key') {
      const { key } = scope;
      const holder = sessions.length > 0 ? getKv(this.#view, key)?.ix : undefined;
      return (
        prefixes.some((tree) => key.startsWith(tree)) || keys.includes(key) || sessions.includes(holder ?? '')
      );
    }
    if (scope.kind !== 'prefix') return false;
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
