import type { GroupMessage } from '../../src/group/messages.ts';
import { endOf, foundingSlot, type Seat, type Slot } from '../../src/group/slot.ts';
import { heartbeatMs } from '../../src/group/timing.ts';
import { Rng } from '../sim/lib/rng.ts';
import { groupId, ModelServer, seatOf, type Write } from './model-server.ts';

/** Knows all that any reader saw and any writer was told. Throws at the first promise that is broken. */
class Judge {
  readonly counts = { writes: 0, reads: 0, leaders: 0, changes: 0 };
  readonly shown: Write[] = [];
  readonly acknowledged = new Set<string>();
  lastLeader: ModelServer | undefined;
  readonly #leaders = new Map<number, string>();
  /** The highest ballots whose leaders have served, and have confirmed a read. */
  #served = 0;
  #confirmed = 0;

  sent({ kind, ballot, from }: GroupMessage): void {
    if (kind !== 'offer') return;
    check((this.#leaders.get(ballot) ?? from.id) === from.id, 'a ballot had two leaders');
    this.#leaders.set(ballot, from.id);
  }

  merged({ after, entries, seating }: Slot): void {
    if (seating.length > 1) this.counts.changes += 1;
    entries.flat().forEach((write, i) => {
      const earlier = this.shown[after + i];
      if (earlier !== undefined) return check(earlier === write, 'a shown write was replaced');
      check(write.ix === (this.shown[after + i - 1]?.key ?? null), 'a write was decided on a wrong state');
      check(write.term >= this.#confirmed, 'a write came back after a later leader had served without it');
      return void (this.shown[after + i] = write);
    });
  }

  served(leader: ModelServer, inherited: Slot): void {
    const { ballot } = leader.group;
    this.counts.leaders += 1;
    if (ballot < this.#served) return;
    this.#served = ballot;
    this.lastLeader = leader;
    const has = new Set(leader.disk.log.map((write) => write?.key));
    check(
      [...this.acknowledged].every((write) => has.has(write)),
      'an acknowledged write was lost',
    );
    check(this.shown.length <= endOf(inherited), 'a shown write was undone');
  }

  /** Call it when a consistent read comes, and the result when the read is confirmed. */
  read(leader: ModelServer): () => void {
    const floor = this.shown.length;
    return () => {
      check(leader.head >= floor, 'a consistent read was stale');
      this.#confirmed = Math.max(this.#confirmed, leader.group.ballot);
      this.counts.reads += 1;
    };
  }
}

function check(holds: boolean, otherwise: string): void {
  if (!holds) throw new Error(otherwise);
}

const steps = 600;

/**
 * Six servers, of which some are a group, go through random events. Messages are lost, repeated and reordered without bound,
 * clocks have nothing to do with each other, anybody stands at any time, and one disk is wiped.
 */
export class RandomHistory {
  readonly judge = new Judge();
  readonly #rng: Rng;
  readonly #servers: ModelServer[];
  #network: { readonly to: Seat; readonly message: GroupMessage }[] = [];
  #apart = new Set<string>();
  #powerLoss: number;
  #hasWiped = false;
  #writes = 0;

  constructor(seed: number) {
    const rng = (this.#rng = new Rng(`${seed}`));
    const { judge } = this;
    const seats = [0, 1, 2, 3, 4, 5].map((server) => seatOf(server));
    const founders = this.#someOf(seats);
    this.#powerLoss = rng.pick([0, 0, 0.01, 0.05]);
    this.#servers = seats.map(
      (seat) =>
        new ModelServer(
          seat,
          seat === founders[0] ? foundingSlot(founders) : undefined,
          {
            send: (to, message) => {
              judge.sent(message);
              this.#network.push({ to, message });
            },
            merged: (_, slot) => judge.merged(slot),
            served: (server, inherited) => judge.served(server, inherited),
            acknowledged: (_, write) => void (judge.counts.writes = judge.acknowledged.add(write).size),
          },
          () => rng.float(),
        ),
    );
  }

  run(): void {
    const rng = this.#rng;
    // Each history draws its own mix, so that some have no fault of one kind and very many of another.
    const mix = this.#events().map(([weights, event]) => [rng.pick(weights), event] as const);
    for (let step = 0; step < steps; step++) rng.weighted(mix)(rng.pick(this.#servers));
    this.#recover();
  }

  #events(): (readonly [weights: number[], event: (server: ModelServer) => unknown])[] {
    const rng = this.#rng;
    const disorder = rng.pick([0.1, 0.5, 1]);
    const leaders = (): ModelServer[] => this.#servers.filter(({ group, seat }) => group.leader === seat);
    const atLeader = (work: (leader: ModelServer) => unknown) => (): void => {
      const leader = rng.shuffled(leaders())[0];
      if (leader !== undefined) this.#commit(leader, () => work(leader));
    };
    const anyMessage = (): number => {
      const { length } = this.#network;
      return rng.chance(disorder) ? rng.below(length) : Math.max(0, length - 1 - rng.below(4));
    };
    let changesLeft = 4;
    const changeSeats = ({ group }: ModelServer): void => {
      if (changesLeft > 0 && group.changeSeats(this.#someOf(this.#servers.map(({ seat }) => seat))))
        changesLeft -= 1;
    };
    const split = (): void => {
      const share = rng.pick([0, 0.3, 0.5]);
      this.#apart = new Set(this.#servers.filter(() => rng.chance(share)).map(({ seat }) => seat.nodeId));
    };
    return [
      [[70], () => this.#deliver(anyMessage())],
      [[0, 2], () => this.#network.length > 0 && this.#network.push(rng.pick(this.#network))],
      [[0, 2, 10], () => this.#network.splice(anyMessage(), 1)],
      [[0.5, 2, 6], (server) => this.#stand(server)],
      [[3], (server) => leaders().length > 0 || this.#stand(server)],
      [[1, 6], atLeader((leader) => (leader.nowMs += heartbeatMs))],
      [[0, 1], (server) => this.#pass(server, rng.between(1, 12))],
      [[3, 8], atLeader((leader) => leader.queue.push(`w${++this.#writes}`))],
      [[0, 1, 4], atLeader((leader) => this.#read(leader))],
      [
        [0.5, 4, 15],
        (server) =>
          server.learn(
            rng.pick(this.#servers).disk.log.map((write) => (rng.chance(0.8) ? write : undefined)),
          ),
      ],
      [[0, 1, 6], (server) => server.restart()],
      [[0, 0.5, 2], split],
      [[0, 1, 4], atLeader(changeSeats)],
      [[0, 0, 1], (server) => (server.mayLead = rng.chance(0.7))],
      [[0, 0.5], (server) => this.#wipe(server)],
    ];
  }

  /** The last leader loses its disk, unless another server did. The others must take a write, and have all earlier ones. */
  #recover(): void {
    const { judge } = this;
    if (judge.lastLeader !== undefined) this.#wipe(judge.lastLeader);
    this.#network = [];
    this.#apart.clear();
    this.#powerLoss = 0;
    for (const server of this.#servers) {
      server.mayLead = true;
      server.restart();
    }
    for (let tick = 0; tick < 600 && !judge.acknowledged.has('last'); tick++) {
      for (const server of this.#servers) {
        for (const other of this.#servers)
          if (other.disk.log.length > server.head) server.learn(other.disk.log);
        if (server.group.isServing && server.queue.length === 0) server.queue.push('last');
        this.#pass(server, 1);
        while (this.#network.length > 0) this.#deliver(0);
      }
    }
    check(judge.acknowledged.has('last'), 'the group did not recover');
    check(!this.#servers.some(({ hasLostSlot }) => hasLostSlot), 'a sound disk was taken for a restored one');
  }

  #commit(server: ModelServer, work: () => void): void {
    const before = server.disk;
    const flushed = server.begin(work);
    if (server.disk === before || !this.#rng.chance(this.#powerLoss)) return flushed();
    server.disk = before;
    return void server.restart();
  }

  #deliver(index: number): void {
    const [parcel] = this.#network.splice(index, 1);
    const server = this.#servers.find(({ seat }) => seat.nodeId === parcel?.to.nodeId);
    if (parcel === undefined || server === undefined) return;
    if (this.#apart.has(parcel.to.nodeId) !== this.#apart.has(parcel.message.from.nodeId)) return;
    this.#commit(server, () => server.group.receive(parcel.message, server.nowMs));
  }

  /** A handover makes a server stand without a trial. */
  #stand(server: ModelServer): void {
    const { seat, group, nowMs } = server;
    const header = { group: groupId, from: seat, to: seat.id, ballot: group.ballot };
    this.#commit(server, () => group.receive({ kind: 'handover', ...header }, nowMs));
  }

  #pass(server: ModelServer, heartbeats: number): void {
    for (let i = 0; i < heartbeats; i++) this.#commit(server, () => (server.nowMs += heartbeatMs));
  }

  #read(leader: ModelServer): void {
    const confirmed = this.judge.read(leader);
    leader.group.confirm((isConfirmed) => isConfirmed && leader.afterFlush(confirmed));
  }

  #wipe(server: ModelServer): void {
    if (this.#hasWiped || this.judge.lastLeader === undefined) return;
    this.#hasWiped = true;
    server.seat = seatOf(this.#servers.indexOf(server), 1);
    server.disk = { log: [] };
    server.restart();
  }

  /** Only seats that have their disks: a change to a majority of lost ones would stop the group, as in Raft. */
  #someOf(seats: readonly Seat[]): Seat[] {
    return this.#rng.shuffled(seats).slice(0, this.#rng.pick([3, 3, 3, 5]));
  }
}
