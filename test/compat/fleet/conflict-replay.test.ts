import { beforeEach, describe, expect, test } from '@jest/globals';
import {
  dropConflicts,
  replayConflicts,
  type ConflictContext,
} from '../../../compat/fleet/conflict-replay.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { SetAside } from '../../../src/state/store.ts';
import { encodeKv } from '../../../src/state/values.ts';
import { originOf } from '../../support/fleet.ts';

function conflict(id: number, key: string, over: Partial<SetAside> = {}): SetAside {
  return {
    id,
    kind: Kind.kv,
    key,
    ix: null,
    term: 1,
    timeline: 0,
    stamp: 1,
    born: 1,
    value: encodeKv({ flags: 3n, lockIndex: 4, session: 'gone', value: new TextEncoder().encode(`v${id}`) }),
    origin: originOf('b'),
    seq: id,
    zone: '',
    zoneTerm: 2,
    atUs: 1,
    why: '',
    replayed: false,
    ...over,
  };
}

const notOwned: CommandOutcome = {
  kind: 'not-owned',
  zone: 'eu/',
  owner: 'x',
  reason: 'owned by another gateway',
};

let kept: SetAside[];
let proposed: string[];
let answer: (command: Command) => CommandOutcome;
let orders: ConflictContext;

beforeEach(() => {
  kept = [conflict(1, 'a'), conflict(2, 'b', { replayed: true }), conflict(3, 'a')];
  proposed = [];
  answer = () => ({ kind: 'conflict', found: true });
  orders = {
    view: { setAside: (_table, after, limit) => kept.filter(({ id }) => id > after).slice(0, limit) },
    propose: (command, done) => {
      proposed.push('id' in command ? `${command.kind} ${command.id}` : command.kind);
      setImmediate(() => done(answer(command)));
    },
  };
});

const done = (id: string, key: string) => ({ id, key, outcome: { kind: 'done' } });

describe('replaying conflicts', () => {
  test('a replay writes the conflicts that were not replayed yet, those of one key in sequence', async () => {
    expect(await replayConflicts(orders, undefined)).toEqual([done('1', 'a'), done('3', 'a')]);
    expect(proposed).toEqual(['conflict-replay 1', 'conflict-replay 3']);
  });

  test('after a replay of several writes of one key the newest one remains', async () => {
    kept = [conflict(1, 'a', { stamp: 9 }), conflict(2, 'a', { stamp: 4 }), conflict(3, 'a', { stamp: 7 })];
    await replayConflicts(orders, undefined);
    expect(proposed).toEqual(['conflict-replay 2', 'conflict-replay 3', 'conflict-replay 1']);
  });

  test('named conflicts are replayed in the given order, even if they were replayed before', async () => {
    expect(await replayConflicts(orders, ['3', '2', '99', 'x'])).toEqual([
      done('3', 'a'),
      done('2', 'b'),
      ...['99', 'x'].map((id) => ({
        id,
        key: '',
        outcome: { kind: 'refused', status: 404, message: 'this gateway has no such conflict' },
      })),
    ]);
  });

  test("a conflict in another gateway's zone is sent to the owner, and then marked as replayed", async () => {
    const writes: Command[] = [];
    answer = (command) => {
      writes.push(command);
      if (command.kind === 'conflict-replay') return notOwned;
      return command.kind === 'kv-put' ? { kind: 'kv', applied: true } : { kind: 'conflict', found: true };
    };
    expect(await replayConflicts(orders, ['1'])).toEqual([done('1', 'a')]);
    expect(writes[1]).toMatchObject({ kind: 'kv-put', key: 'a', flags: 3n, mode: { kind: 'plain' } });
    expect(proposed).toEqual(['conflict-replay 1', 'kv-put', 'conflict-mark 1']);
  });

  test('a conflict that the owner refuses is not marked as replayed', async () => {
    answer = () => notOwned;
    expect(await replayConflicts(orders, ['1'])).toEqual([
      {
        id: '1',
        key: 'a',
        outcome: {
          kind: 'refused',
          status: 500,
          message: 'No cluster leader: zone "eu/" is owned by x (owned by another gateway)',
        },
      },
    ]);
    expect(proposed).toEqual(['conflict-replay 1', 'kv-put']);
  });
});

test('a drop removes the replayed conflicts, or the named ones', async () => {
  expect(await dropConflicts(orders, undefined)).toEqual([done('2', 'b')]);
  await dropConflicts(orders, ['1']);
  expect(proposed).toEqual(['conflict-drop 2', 'conflict-drop 1']);
});
