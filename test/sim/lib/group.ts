import { hash } from 'node:crypto';
import { slotSchema } from '../../../src/group/messages.ts';
import { isFreshIndex } from '../../../src/kernel/stamp.ts';
import { planGroup } from '../../../src/node/groups/group-forming.ts';
import { groupOrigin, readGroups } from '../../../src/state/groups.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Row } from '../../../src/state/store.ts';
import { fromBytes } from '../../../src/wire/schema.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { registerName, rowText, sameVersionAndBytes } from './ledger.ts';
import { silenceMsMax } from '../../../src/group/timing.ts';
import type { Slot } from '../../../src/group/slot.ts';

const retryMs = 300;
/** How long a healthy majority may take no write. Servers are more patient after earlier faults, and may have logs to fetch. */
const progressMsMax = 10_000;

/** The group of a simulated fleet: its first gateways, which are all in one region. It gets the root zone. */
export class SimGroup {
  readonly id = '99999999-9999-4999-8999-999999999999';
  /** A wiped disk has met a leave, so that docs/zones.md promises no majority. All checks of safety still apply. */
  mayLackMajority = false;
  #wipedMs = -Infinity;
  readonly #fleet: Fleet;
  /** By seq and register: the first row that any disk has had of the group's log. */
  readonly #shown = new Map<string, Row>();
  /** By key and value: the seq of the entry that wrote it. */
  readonly #written = new Map<string, number>();
  /** By key and fresh index: the server that issued the index, and for which row. */
  readonly #issued = new Map<string, { readonly server: SimGateway; readonly row: Row }>();
  /** Seats whose disks were wiped. */
  readonly #lostSeats = new Set<string>();
  #lastStamp = { seq: 0, stamp: 0 };
  #ownsRoot = false;
  /** The healthy majority, and since when it has taken no write. */
  #healthy = { names: '', sinceMs: 0 };

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  get isOn(): boolean {
    return this.#fleet.plan.groupSize > 0;
  }

  /** Whether the fleet begins with one server, and the group forms by itself amid the faults. */
  get isLate(): boolean {
    return this.#fleet.plan.staged.includes('late-servers');
  }

  /** Whether `form` has done its work. */
  get isReady(): boolean {
    return !this.isOn || this.isLate || this.#ownsRoot;
  }

  /** Until then no operator moves a zone. */
  get isFormed(): boolean {
    return !this.isLate || this.#ownsRoot;
  }

  /** Whether any disk has the group's register. */
  get isKnown(): boolean {
    return this.#fleet.gateways.some(({ store }) => readGroups(store).has(this.id));
  }

  /** A late group has got the root zone. */
  formed(): void {
    this.#ownsRoot = true;
  }

  /** Whether a server has stored a batch that writes this key. */
  hasInSlot(key: string): boolean {
    const entries = this.#fleet.gateways.flatMap(slotsOf).flatMap((slot) => slot.entries);
    return entries.some((records) => records.some((record) => record.key === key));
  }

  /** The server that serves in the highest ballot. */
  get leader(): SimGateway | undefined {
    const ballotOf = ({ machine }: SimGateway): number => machine?.groups.leadership(this.id)?.ballot ?? 0;
    return this.#fleet.up.filter(ballotOf).toSorted((a, b) => ballotOf(b) - ballotOf(a))[0];
  }

  /** Creates the group as an operator would, and delegates the root zone to it. */
  form(): void {
    if (!this.isOn || this.isLate) return;
    const { gateways, plan, clients, queue } = this.#fleet;
    const [founder] = gateways;
    if (founder?.machine === undefined) return;
    const { swim, replica } = founder.machine;
    const servers = gateways.slice(0, plan.groupSize).map(({ name }) => name);
    const wish = {
      id: this.id,
      name: 'one',
      servers,
      region: '',
      members: swim.members(),
      groups: replica.groups,
    };
    const delegate = (): void => {
      if (this.leader === undefined) return queue.after(retryMs, delegate);
      return clients.command(
        founder,
        { kind: 'zone-delegate', prefix: '', toNodeId: this.id },
        ({ kind }) => {
          this.#ownsRoot = kind === 'zone';
          if (!this.#ownsRoot) queue.after(retryMs, delegate);
        },
      );
    };
    const command = planGroup(wish);
    if (command.kind === 'group-create') clients.command(founder, command, delegate);
    else queue.after(retryMs, () => this.form());
  }

  /** Whether a gateway may ever have a seat. */
  isServer(gateway: SimGateway): boolean {
    return this.isOn && gateway.region === 0;
  }

  /** Whether the group is sure to keep a majority when one more disk is lost. */
  get bearsWipe(): boolean {
    const { gateways } = this.#fleet;
    const leader = this.leader;
    const seats = (leader && readGroups(leader.store).get(this.id)?.seats) ?? [];
    const isKnown = ({ store }: SimGateway): boolean =>
      JSON.stringify(readGroups(store).get(this.id)?.seats) === JSON.stringify(seats);
    // The register names the old seats until a change is complete, while the slot already needs a majority of the new seats.
    const seatings = (leader === undefined ? [] : slotsOf(leader)).flatMap(({ seating }) => seating);
    return (
      [seats, ...seatings].every(({ length }) => length >= 3) &&
      !this.#fleet.hasLeavers &&
      seats.every(({ seatId }) => !this.#lostSeats.has(seatId)) &&
      gateways.filter((gateway) => this.isServer(gateway)).every(isKnown)
    );
  }

  /** Whether one server of three has left, and the other two have their disks. */
  get isTwoOfThree(): boolean {
    const { leader } = this;
    const seats = (leader && readGroups(leader.store).get(this.id)?.seats) ?? [];
    const stays = (id: string): boolean =>
      this.#fleet.gateways.some((each) => each.nodeId === id && !this.#fleet.isLeaver(each));
    return (
      seats.length === 2 && seats.every(({ seatId, nodeId }) => !this.#lostSeats.has(seatId) && stays(nodeId))
    );
  }

  /** Until the leader misses a wiped server, it lets a second one go. */
  leaving(server: SimGateway): void {
    this.mayLackMajority ||= this.isServer(server) && this.#fleet.nowMs < this.#wipedMs + silenceMsMax;
  }

  /** To be called while the server still runs. */
  beforeWipe(): void {
    this.mayLackMajority ||= this.isTwoOfThree;
    this.#wipedMs = this.#fleet.nowMs;
  }

  wiping({ store, nodeId }: SimGateway): void {
    for (const seat of readGroups(store).get(this.id)?.seats ?? [])
      if (seat.nodeId === nodeId) this.#lostSeats.add(seat.seatId);
  }

  /** A row of the group's log is on a disk, so readers can see it. Returns whether it is the first time. */
  shown(gateway: SimGateway, row: Row): boolean {
    const problem = (text: string): void => this.#fleet.observer.problem(`${gateway.name}: ${text}`);
    const name = `${row.seq} ${registerName(row)}`;
    const before = this.#shown.get(name);
    if (before !== undefined) {
      if (!sameVersionAndBytes(before, row))
        problem(`${rowText(before)} was seen, and is ${rowText(row)} now`);
      return false;
    }
    this.#shown.set(name, row);
    // A zone that is lent to Consul has its rows written again, below all of Consul's indexes.
    if (row.stamp === 0) return true;
    const last = this.#lastStamp;
    if (row.seq === last.seq ? row.stamp !== last.stamp : row.seq > last.seq && row.stamp < last.stamp)
      problem(`${rowText(row)} follows stamp ${last.stamp} of seq ${last.seq} in the group's log`);
    if (row.seq > last.seq) this.#lastStamp = row;
    // Clients write each value once, except for the candidates of an election, which acquire their lock again and again.
    if (row.kind !== Kind.kv || row.value === null || row.key.includes('leader')) return true;
    // In a zone that was taken over the owner settles conflicts by writing its values again, under its own term.
    const term = this.#fleet.excuses.wasTakenOver(row.key) ? row.term : 0;
    const write = `${row.key} ${term} ${hash('sha1', row.value)}`;
    if (this.#written.has(write))
      problem(`a write was applied twice: seq ${this.#written.get(write)} and ${rowText(row)}`);
    this.#written.set(write, row.seq);
    return true;
  }

  /** Checks that two servers never give one fresh index to different versions of a key. A `?cas=` could not tell them apart. */
  inspectIndex(server: SimGateway, row: Row): void {
    if (row.kind !== Kind.kv || !isFreshIndex(BigInt(row.modifyIndex))) return;
    if (server.machine?.groups.hasSeat(this.id) !== true) return;
    const name = `index ${row.modifyIndex} of ${row.key}`;
    const first = this.#issued.get(name) ?? { server, row };
    this.#issued.set(name, first);
    if (first.server !== server && !sameVersionAndBytes(first.row, row))
      this.#fleet.observer.problem(
        `${first.server.name} and ${server.name} gave ${name} to different versions`,
      );
  }

  /** Checks that the group takes writes while most of its servers are healthy, whatever the others suffer. Call it regularly. */
  inspectProgress(): void {
    if (!this.isOn || !this.#ownsRoot || this.mayLackMajority) return;
    const { nowMs, observer, up } = this.#fleet;
    const names = this.#healthyMajority();
    if (names === '' || names !== this.#healthy.names) this.#healthy = { names, sinceMs: nowMs };
    if (nowMs - this.#healthy.sinceMs > progressMsMax) {
      observer.problem(`the group took no write for ${progressMsMax} ms, although ${names} were healthy`);
      this.#healthy.sinceMs = nowMs;
    }
    for (const { machine } of up) {
      machine?.groups.leadership(this.id)?.decide(
        () => ({ kind: 'session' }),
        ({ kind }) => kind === 'session' && (this.#healthy.sinceMs = this.#fleet.nowMs),
      );
    }
  }

  /** The names of servers that run on fast disks and reach each other, if they are a majority; else empty. */
  #healthyMajority(): string {
    const fleet = this.#fleet;
    const { network, nowMs } = fleet;
    const running = fleet.up.filter((server) => {
      const { groups, isComplete, isStarting } = server.process.machine;
      const isWell = isComplete && !isStarting && nowMs >= server.pausedUntilMs && !fleet.hasSlowDisk(server);
      return isWell && groups.hasSeat(this.id);
    });
    const isMajority = (servers: readonly SimGateway[]): boolean => 2 * servers.length > fleet.plan.groupSize;
    const reach = (a: SimGateway, b: SimGateway): boolean =>
      a === b || !(network.isCutBetween(a, b) || network.isHeldUpBetween(a, b));
    const near = running.filter((a) => isMajority(running.filter((b) => reach(a, b))));
    const healthy = near.filter((a) => near.every((b) => reach(a, b)));
    const isCalm = network.faults.loss < 0.1 && network.faults.jitterMs <= 20 && !fleet.hasLeavers;
    return isCalm && isMajority(healthy) ? healthy.map(({ name }) => name).join(' ') : '';
  }

  /** Without a majority the last batch may be in no log. It must then be in a slot, which a takeover would lose (docs/failures.md). */
  excuseLastBatch(): void {
    if (!this.mayLackMajority || this.leader !== undefined) return;
    const { up, ledger, excuses } = this.#fleet;
    const head = Math.max(...up.map((each) => this.#fleet.seenUpTo(each, groupOrigin(this.id))));
    const { seq } = this.#lastStamp;
    if (
      head >= seq ||
      !up.flatMap(slotsOf).some(({ after, entries }) => after <= head && after + entries.length >= seq)
    )
      return;
    ledger.restored(this.id, () => head);
    for (const { nodeId, row, perhapsLost } of ledger.accepted)
      if (nodeId === this.id && perhapsLost) excuses.lastWrites.add(row.key);
  }

  /** Why the group has not recovered from all faults yet; undefined once it has. */
  difference(): string | undefined {
    if (!this.isOn) return undefined;
    const { leader } = this;
    if (leader === undefined) return this.mayLackMajority ? undefined : 'the group has no leader';
    const seated = this.#fleet.up.filter(({ machine }) => machine?.groups.hasSeat(this.id));
    if (seated.length !== this.#fleet.plan.groupSize) return `the group has ${seated.length} servers`;
    const head = this.#fleet.seenUpTo(leader, groupOrigin(this.id));
    return head < this.#lastStamp.seq
      ? `the leader has ${head} entries of ${this.#lastStamp.seq}`
      : undefined;
  }
}

function slotsOf({ store }: SimGateway): readonly Slot[] {
  return [...store.range(Kind.seat, '', undefined)].flatMap(({ key, value }) =>
    key.endsWith(' slot') && value !== null ? fromBytes(slotSchema, value, key) : [],
  );
}
