import { expect, test } from '@jest/globals';
import type { GroupMessage } from '../../src/group/messages.ts';
import { foundingSlot } from '../../src/group/slot.ts';
import { must } from '../../src/kernel/assert.ts';
import { groupId, ModelServer, seatOf } from './model-server.ts';

// Histories that need a rule, and are too rare for the random ones. Three servers; `a` leads at the beginning.

function threeServers() {
  const inFlight: GroupMessage[] = [];
  const acknowledged: string[] = [];
  const seats = [0, 1, 2].map((i) => seatOf(i));
  const surroundings = {
    send: (_: unknown, message: GroupMessage) => inFlight.push(message),
    acknowledged: (_: unknown, write: string) => acknowledged.push(write),
  };
  const start = (i: number): ModelServer =>
    new ModelServer(seatOf(i), i === 0 ? foundingSlot(seats) : undefined, surroundings, () => 0);
  const [a, b, c] = [start(0), start(1), start(2)] as const;
  /** Delivers messages among these servers until none is left. Others stay in flight. */
  const talk = (
    among: readonly ModelServer[],
    passes: (message: GroupMessage) => boolean = () => true,
  ): void => {
    const find = (id: string): ModelServer | undefined => among.find(({ seat }) => seat.id === id);
    const next = (): number =>
      inFlight.findIndex((each) => find(each.from.id) && find(each.to) && passes(each));
    for (let at = next(); at >= 0; at = next()) {
      const message = must(inFlight.splice(at, 1)[0]);
      const server = must(find(message.to));
      server.begin(() => server.group.receive(message, 0))();
    }
  };
  const stand = (server: ModelServer): void => {
    const { group, seat } = server;
    server.begin(() =>
      group.receive({ kind: 'handover', group: groupId, from: seat, to: seat.id, ballot: group.ballot }, 0),
    )();
  };
  const write = (server: ModelServer, name: string): void => server.begin(() => server.queue.push(name))();
  const read = (server: ModelServer): boolean[] => {
    const answers: boolean[] = [];
    server.begin(() => server.group.confirm((isConfirmed) => answers.push(isConfirmed)))();
    return answers;
  };
  stand(a);
  talk([a, b, c]);
  return { a, b, c, talk, stand, write, read, acknowledged };
}

const isElection = ({ kind }: GroupMessage): boolean => kind === 'candidacy' || kind === 'vote';
const leads = ({ group, seat }: ModelServer): boolean => group.leader === seat;

test('rule 1: a server that restarts does not vote a second time in the same ballot', () => {
  const { a, b, c, talk, stand } = threeServers();
  stand(b);
  stand(c);
  talk([a, b], isElection);
  a.restart();
  talk([a, c], isElection);
  expect([b, c].map(leads)).toEqual([true, false]);
});

test('rule 2: a slot of an earlier ballot loses against a chosen one with the same number', () => {
  const { a, b, c, talk, stand, write, acknowledged } = threeServers();
  write(a, 'unseen');
  stand(b);
  write(b, 'chosen');
  talk([b, c]);
  expect([acknowledged, a.group.slot?.number]).toEqual([['chosen'], c.group.slot?.number]);
  stand(a);
  stand(a);
  talk([a, c], isElection);
  expect(leads(a)).toBe(false);
});

test('rule 3: a server that has voted takes no offer of the earlier leader', () => {
  const { a, b, c, talk, stand, write, acknowledged } = threeServers();
  stand(b);
  talk([b, c], isElection);
  write(a, 'late');
  talk([a, c]);
  expect([leads(a), leads(b), acknowledged]).toEqual([false, true, []]);
});

test('rule 7: a new leader that has merged its slot confirms no read while an open slot of its predecessor can still win', () => {
  const { a, b, c, talk, stand, write, read } = threeServers();
  write(a, 'expiry');
  stand(b);
  talk([b, c], isElection);
  const answers = read(b);
  talk([b, c], (message) => message.kind !== 'offer' || message.slot === null);
  expect([leads(b), answers]).toEqual([true, []]);
  stand(a);
  stand(a);
  talk([a, c]);
  expect(c.disk.log.map((entry) => entry?.key)).toEqual(['expiry']);
});

test('rule 8: a leader that does not know of its successor confirms no read', () => {
  const { a, b, c, talk, stand, write, read, acknowledged } = threeServers();
  stand(b);
  write(b, 'newer');
  talk([b, c]);
  const answers = read(a);
  expect([acknowledged, leads(a), answers]).toEqual([['newer'], true, []]);
  talk([a, c]);
  expect(answers).toEqual([false]);
});
