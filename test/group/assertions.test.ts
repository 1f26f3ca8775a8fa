import { expect, test } from '@jest/globals';
import { Leader } from '../../src/group/leader.ts';
import { groupMessage, type Body, type GroupMessage } from '../../src/group/messages.ts';
import type { GroupPort } from '../../src/group/port.ts';
import { Server } from '../../src/group/server.ts';
import { foundingSlot, mayFollow, type Slot } from '../../src/group/slot.ts';
import { must } from '../../src/kernel/assert.ts';
import { fromBytes, toBytes } from '../../src/wire/schema.ts';
import { chance } from '../replication/world.ts';
import { groupId, ModelServer, seatOf } from './model-server.ts';

const [a, b, c] = [seatOf(0), seatOf(1), seatOf(2)] as const;
const slot: Slot = { ...foundingSlot([a, b, c]), ballot: 2, number: 5 };
const restsOn = [{ origin: 'ab'.repeat(16), seq: 1 }] as unknown as Slot['restsOn'];

test.each<[rule: number, what: string, defect: (server: Server) => unknown]>([
  [1, 'a second vote', (server) => server.vote(2, b.id)],
  [1, 'a leader without a majority', (server) => new Leader(server, new Set([a.id]), 1)],
  [2, 'a vote for an older slot', (server) => server.voteFor(a, { ballot: 1, number: 9 })],
  [3, 'an earlier ballot', (server) => server.vote(1, null)],
  [3, 'an older slot', (server) => server.take({ ...slot, number: 4 })],
  [4, 'a slot without the log before it', (server) => server.takeOffered({ ...slot, number: 6 }, b)],
  [5, 'a slot without its basis', (server) => server.takeOffered({ ...slot, number: 6, restsOn }, b)],
  [6, 'the merge of an open slot', (server) => server.mergeChosen(4)],
])('a violation names rule %d, and stores nothing: %s', (rule, _, defect) => {
  // The port has no way to store anything.
  const port = { hasBasis: () => false } as unknown as GroupPort;
  const vote = { ballot: 2, votedFor: a.id };
  const server = new Server({ id: groupId, self: a, vote, slot, port, random: () => 0, nowMs: 0 });
  expect(() => defect(server)).toThrow(`violation of groups, rule ${rule}:`);
});

test('rule 9 allows only the two steps of a change of seats', () => {
  const [old, wanted] = [
    [a, b],
    [b, c],
  ];
  const seatings = [[old], [old, wanted], [wanted]];
  expect(seatings.map((before) => seatings.map((next) => mayFollow(before, next)))).toEqual([
    [true, true, false],
    [false, false, true],
    [false, false, true],
  ]);
});

test.each([1, 2, 3, 4, 5])('no message that passes its schema trips an assertion: seed %d', (seed) => {
  const random = chance(seed);
  const pick = <T>(all: readonly T[]): T => all[Math.floor(random() * all.length)] as T;
  const seats = [a, b, c, seatOf(3), seatOf(0, 1)];
  const inFlight: GroupMessage[] = [];
  let acknowledged = 0;
  const surroundings = {
    send: (_: unknown, message: GroupMessage) => inFlight.push(message),
    acknowledged: () => (acknowledged += 1),
  };
  const servers = [a, b, c].map(
    (seat) => new ModelServer(seat, seat === a ? foundingSlot([a, b, c]) : undefined, surroundings, random),
  );
  const near = (n = 0): number => Math.max(0, n + pick([-2, -1, 0, 0, 0, 1, 1, 50]));
  const some = () => seats.filter(() => random() < 0.7);
  const forged = ({ group, seat, head }: ModelServer): GroupMessage => {
    const ballot = near(group.ballot);
    const number = (): number => near(group.slot?.number);
    const seating = pick([[], [[]], [some()], [some(), some()], [[a, b, c]], [[a, b, c]]]);
    const offered = { ...slot, ballot: near(ballot), number: number(), after: near(head), seating };
    const isTrial = random() < 0.5;
    const body = pick<Body>([
      { kind: 'offer', round: near(), chosen: number(), acknowledged: near(), slot: pick([null, offered]) },
      { kind: 'held', round: near(), taken: number(), received: number(), mayLead: isTrial, diskMs: 0 },
      { kind: 'candidacy', isTrial, slot: { ballot: near(ballot), number: number() } },
      { kind: 'vote', isTrial },
      { kind: 'outdated' },
      { kind: 'handover' },
      { kind: 'head-ask', id: near() },
      { kind: 'head-tell', id: near(), head: near() },
    ]);
    const message = {
      ...body,
      group: groupId,
      from: pick(seats),
      to: pick([seat, seat, pick(seats)]).id,
      ballot,
    };
    return fromBytes(groupMessage, toBytes(groupMessage, message), 'message');
  };
  for (let step = 0; step < 6000; step++) {
    const real = random() < 0.9 ? inFlight.shift() : undefined;
    const server = servers.find(({ seat }) => seat.id === real?.to) ?? must(pick(servers));
    const { group } = server;
    server.nowMs += 20;
    server.begin(() => {
      if (real !== undefined) group.receive(real, server.nowMs);
      else if (random() < 0.5)
        group[pick(['receive', 'receive', 'overhear'] as const)](forged(server), server.nowMs);
      else if (random() < 0.05) group.changeSeats([a, b, c]);
      else group.confirm(() => server.queue.push(`write ${step}`));
    })();
    for (const other of servers) other.learn(server.disk.log);
  }
  // The forged messages have met a group at work.
  expect(acknowledged).toBeGreaterThan(0);
});
