import { expect, test } from '@jest/globals';
import { groupMessage, type GroupMessage } from '../../src/group/messages.ts';
import { foundingSlot } from '../../src/group/slot.ts';
import { must } from '../../src/kernel/assert.ts';
import { fromBytes, toBytes } from '../../src/wire/schema.ts';
import { Rng } from '../sim/lib/rng.ts';
import { ModelServer, seatOf } from './model-server.ts';

/** Servers on one virtual clock. A message takes a millisecond, and goes through its schema. */
class Region {
  readonly servers: ModelServer[];
  readonly acknowledged: string[] = [];
  readonly sent: GroupMessage[] = [];
  nowMs = 0;
  flushMs = 0;
  isCut: (from: ModelServer, to: ModelServer) => boolean = () => false;
  /** Servers that take no input before this time. */
  readonly busyUntilMs = new Map<ModelServer, number>();
  readonly #flushes = new Map<ModelServer, () => void>();
  #inFlight: GroupMessage[] = [];

  constructor(count: number, seated = count, seed = '1') {
    const rng = new Rng(seed);
    const seats = Array.from({ length: count }, (_, i) => seatOf(i));
    const surroundings = {
      send: (_: unknown, message: GroupMessage) => {
        this.sent.push(message);
        this.#inFlight.push(fromBytes(groupMessage, toBytes(groupMessage, message), 'message'));
      },
      acknowledged: (_: unknown, write: string) => this.acknowledged.push(write),
    };
    const first = foundingSlot(seats.slice(0, seated));
    this.servers = seats.map(
      (seat, i) => new ModelServer(seat, i === 0 ? first : undefined, surroundings, () => rng.float()),
    );
  }

  static serving(count = 3, seated = count, seed = '1'): Region {
    const region = new Region(count, seated, seed);
    region.pass(250);
    return region;
  }

  at(index: number): ModelServer {
    return must(this.servers[index]);
  }

  get leaders(): number[] {
    return this.servers.flatMap(({ group }, i) => (group.isServing ? [i] : []));
  }

  isolate(...indexes: number[]): void {
    const apart = new Set(indexes.map((index) => this.at(index)));
    this.isCut = (from, to) => apart.has(from) || apart.has(to);
  }

  write(index: number, write: string): void {
    this.at(index).begin(() => this.at(index).queue.push(write))();
  }

  pass(ms: number): void {
    for (let i = 0; i < ms; i++) {
      this.nowMs += 1;
      const arrived = this.#inFlight.splice(0);
      for (const server of this.servers)
        this.#run(
          server,
          arrived.filter(({ to }) => to === server.seat.id),
        );
    }
  }

  /** Returns how many virtual milliseconds it took. */
  until(holds: () => boolean): number {
    const startMs = this.nowMs;
    while (!holds() && this.nowMs < startMs + 60_000) this.pass(1);
    return holds() ? this.nowMs - startMs : Infinity;
  }

  #run(server: ModelServer, messages: readonly GroupMessage[]): void {
    if (this.nowMs < (this.busyUntilMs.get(server) ?? 0)) return void this.#inFlight.push(...messages);
    this.#flushes.get(server)?.();
    this.#flushes.delete(server);
    server.nowMs = this.nowMs;
    const heard = messages.filter(
      ({ from }) => !this.isCut(must(this.servers.find(({ seat }) => seat.id === from.id)), server),
    );
    if (heard.length === 0 && this.nowMs < server.group.nextTickMs) return undefined;
    const before = server.disk;
    const flushed = server.begin(() => heard.forEach((message) => server.group.receive(message, this.nowMs)));
    if (server.disk === before || this.flushMs === 0) return flushed();
    this.#flushes.set(server, flushed);
    return void this.busyUntilMs.set(server, this.nowMs + this.flushMs);
  }
}

const keysOf = ({ disk }: ModelServer): unknown[] => disk.log.map((write) => write?.key);

test('the founder leads at once, and a write is merged everywhere without gossip', () => {
  const region = Region.serving();
  region.write(0, 'a');
  region.pass(10);
  expect(region.leaders).toEqual([0]);
  expect(region.servers.map(keysOf)).toEqual([['a'], ['a'], ['a']]);
});

test('after the loss of the leader another one serves within 1.1 s, and finishes the open batch', () => {
  const times = Array.from({ length: 20 }, (_, seed) => {
    const region = Region.serving(3, 3, `${seed}`);
    region.write(0, 'a');
    region.pass(1);
    region.isolate(0);
    const ms = region.until(() => region.leaders.some((index) => index !== 0));
    region.pass(500);
    expect([region.acknowledged, region.servers.map(keysOf)]).toEqual([[], [[], ['a'], ['a']]]);
    expect(region.leaders).toHaveLength(1);
    return ms;
  });
  expect(Math.min(...times)).toBeGreaterThan(600);
  expect(Math.max(...times)).toBeLessThan(1100);
});

test('a leader that is heard but hears nobody fails its reads, and makes way', () => {
  const region = Region.serving();
  region.isCut = (_, to) => to === region.at(0);
  const answers: boolean[] = [];
  region.at(0).group.confirm((isConfirmed) => answers.push(isConfirmed));
  region.pass(2200);
  expect(answers).toEqual([false]);
  expect([[1], [2]]).toContainEqual(region.leaders);
});

test('a standby that is cut off from the leader does not depose it', () => {
  const region = Region.serving();
  region.isCut = (from, to) => from === region.at(0) && to === region.at(2);
  region.pass(2500);
  region.isCut = () => false;
  region.pass(200);
  expect(region.servers.map(({ group }) => [group.ballot, group.leader])).toEqual(
    region.servers.map(() => [1, seatOf(0)]),
  );
});

test('a stall of its own loop does not make a leader step down', () => {
  const region = Region.serving();
  for (const server of region.servers) region.busyUntilMs.set(server, region.nowMs + 5000);
  region.pass(7000);
  expect([region.leaders, region.at(0).group.ballot]).toEqual([[0], 1]);
});

/** Stalls whoever leads for 1.3 s, lets the group recover, and returns whether there was an election. */
function stallLeader(region: Region): boolean {
  const leader = region.at(must(region.leaders[0]));
  const { ballot } = leader.group;
  region.busyUntilMs.set(leader, region.nowMs + 1300);
  region.pass(4000);
  return leader.group.ballot > ballot;
}

function failoverMs(region: Region): number {
  const old = must(region.leaders[0]);
  region.isolate(old);
  return region.until(() => region.leaders.some((index) => index !== old));
}

test('after needless elections the servers wait for a leader that stalls, and much later fail over in a second again', () => {
  const region = Region.serving();
  const elections = Array.from({ length: 14 }, () => stallLeader(region));
  expect([elections[0], elections.slice(6).includes(true)]).toEqual([true, false]);
  region.pass(25 * 60_000);
  expect(failoverMs(region)).toBeLessThan(1200);
});

test('with a raft_multiplier of 5 a stall of a second causes no election, and a failover takes 3 to 5 s', () => {
  const region = new Region(3);
  for (const server of region.servers) {
    server.multiplier = 5;
    server.restart();
  }
  region.pass(250);
  expect(stallLeader(region)).toBe(false);
  const ms = failoverMs(region);
  expect([ms > 2900, ms < 5100]).toEqual([true, true]);
});

test('servers with disks so slow that a vote takes longer than the first wait still elect', () => {
  const region = Region.serving();
  region.flushMs = 1500;
  region.isolate(0);
  expect(region.until(() => region.leaders.some((index) => index !== 0))).toBeLessThan(60_000);
});

test('a leader that is to stop finishes its batch, and hands over to a standby that stays, within milliseconds', () => {
  const region = Region.serving();
  region.at(1).mayLead = false;
  region.pass(200);
  region.write(0, 'a');
  region.at(0).mayLead = false;
  region.pass(10);
  expect([region.leaders, region.acknowledged]).toEqual([[2], ['a']]);
});

test('a leader that is to stop goes on serving while no standby can take over', () => {
  const region = Region.serving();
  region.at(1).mayLead = region.at(2).mayLead = false;
  region.pass(200);
  region.at(0).mayLead = false;
  region.write(0, 'a');
  region.pass(200);
  expect([region.leaders, region.acknowledged]).toEqual([[0], ['a']]);
});

test('a leader that gives up its seat hands over, and is retired; the group may shrink to one and grow again', () => {
  const region = Region.serving();
  expect(region.at(0).group.changeSeats([seatOf(1)])).toBe(true);
  region.pass(20);
  expect([region.leaders, region.servers.map(({ group }) => group.isRetired)]).toEqual([
    [1],
    [true, false, true],
  ]);
  expect(region.at(1).group.changeSeats([0, 1, 2].map((i) => seatOf(i)))).toBe(true);
  region.pass(20);
  expect(region.servers.map(({ group }) => group.slot?.seating.flat().length)).toEqual([3, 3, 3]);
});

test('a change to seats of which too few answer is refused', () => {
  const region = Region.serving();
  region.isolate(2);
  region.pass(600);
  expect(region.at(0).group.changeSeats([seatOf(0), seatOf(2)])).toBe(false);
  expect(region.at(0).group.changeSeats([seatOf(0), seatOf(1)])).toBe(true);
});

test('a single server that loses power in the commit of its election has offered nothing', () => {
  const region = Region.serving(3, 1);
  const server = region.at(0);
  const group = server.restart();
  region.sent.length = 0;
  server.begin(() => {
    while (!group.isServing) group.advance((server.nowMs += 100));
    group.changeSeats([0, 1, 2].map((i) => seatOf(i)));
  });
  expect([group.slot?.seating.length, region.sent]).toEqual([2, []]);
});

test('an offer leaves before the flush of the leader, so a write waits for two flushes and not three', () => {
  const region = Region.serving();
  region.flushMs = 20;
  region.at(0).queue.push('a');
  region.until(() => region.at(0).group.slot?.entries.length === 1);
  expect(region.until(() => region.acknowledged.length > 0)).toBe(42);
});

test('a server neither votes nor stands before its startup check is over', () => {
  const region = Region.serving();
  region.isolate(0);
  region.at(2).isReady = false;
  region.pass(5000);
  expect(region.leaders).toEqual([]);
  region.at(2).isReady = true;
  expect(region.until(() => region.leaders.length > 0)).toBeLessThan(1100);
});

test('a restored disk that lacks an acknowledged slot is noticed', () => {
  const region = Region.serving();
  const backup = region.at(1).disk;
  region.write(0, 'a');
  region.pass(5);
  region.at(1).disk = backup;
  for (const server of [region.at(1), region.at(2)]) server.restart();
  region.pass(200);
  expect(region.servers.map(({ hasLostSlot }) => hasLostSlot)).toEqual([false, true, false]);
});

test('a standby with a gap keeps the offer, and takes it when the gap is filled', () => {
  const region = Region.serving();
  region.isolate(2);
  region.write(0, 'a');
  region.pass(5);
  region.isolate(1);
  region.write(0, 'b');
  region.sent.length = 0;
  region.pass(400);
  expect(region.acknowledged).toEqual(['a']);
  expect(
    region.sent.filter((message) => message.kind === 'offer' && message.slot && message.to === seatOf(2).id),
  ).toEqual([]);
  region.at(2).learn(region.at(0).disk.log);
  region.pass(110);
  expect(region.acknowledged).toEqual(['a', 'b']);
});

test('questions for the head share a message, outlast a failover, and end after two seconds without a leader', () => {
  const region = Region.serving();
  region.write(0, 'a');
  region.pass(5);
  const heads: unknown[] = [];
  const ask = (): void =>
    region.at(1).begin(() => [1, 2].forEach(() => region.at(1).group.askHead((head) => heads.push(head))))();
  ask();
  region.pass(3);
  expect([heads.splice(0), region.sent.filter(({ kind }) => kind === 'head-ask').length]).toEqual([
    [1, 1],
    1,
  ]);
  region.isolate(0);
  ask();
  region.pass(1200);
  expect(heads.splice(0)).toEqual([1, 1]);
  region.isolate(1);
  region.pass(3100);
  ask();
  expect(heads).toEqual([undefined, undefined]);
});
