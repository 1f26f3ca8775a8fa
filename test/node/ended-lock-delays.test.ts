import { expect, jest, test } from '@jest/globals';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { startHousekeeping } from '../../src/runtime/housekeeping.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { startLockDelay } from '../../src/state/kv/lock-delays.ts';
import { encodeValue } from '../../src/state/values.ts';
import type { WriteScope } from '../../src/state/write-scope.ts';
import { instantAt } from '../support/instant-at.ts';
import { Machine, put } from './machine.ts';

function write(machine: Machine, work: (scope: WriteScope) => void): void {
  machine.store.transact(() => machine.replica.writeLocally(instantAt(machine.nowUs), work));
}

/** Runs one round of housekeeping, and returns the number of its commands. */
function keepHouse(machine: Machine): number {
  let commands = 0;
  const propose = (command: Command, done: (outcome: CommandOutcome) => void): void => {
    commands += 1;
    done(machine.do(command));
  };
  jest.useFakeTimers();
  const stop = startHousekeeping({
    loop: { propose } as unknown as DriveLoop,
    monoMs: () => 0,
    highestIndex: () => machine.replica.highestIndex,
    tombstoneMs: 15 * 60_000,
    intervalMs: 60_000,
  });
  jest.advanceTimersByTime(60_000);
  stop();
  jest.useRealTimers();
  return commands;
}

const keysOf = (machine: Machine, kind: Kind): readonly string[] =>
  Array.from(machine.store.range(kind, '', undefined), ({ key }) => key);
const numbered = (prefix: string, length: number): readonly string[] =>
  Array.from({ length }, (_, nth) => `${prefix}/${String(nth).padStart(4, '0')}`);

test('housekeeping removes all ended lock-delays, however many running ones are before them', () => {
  const machine = new Machine();
  const running = numbered('a', 2000);
  write(machine, (scope) => {
    for (const key of running) startLockDelay(scope, key, 60_000);
    for (const key of numbered('b', 640)) startLockDelay(scope, key, 1000);
  });
  machine.nowUs += 2_000_000;
  // Three commands pass 512 running delays each, and eleven more remove up to 64 ended ones each.
  expect(keepHouse(machine)).toBe(14);
  expect(keysOf(machine, Kind.lockDelay)).toEqual(running);
});

test('housekeeping removes the terms of all released locks, however many held ones are before them', () => {
  const machine = new Machine();
  const session = machine.session();
  const held = numbered('a', 600);
  for (const key of held) machine.do(put(key, 'x', { kind: 'acquire', session }));
  write(machine, (scope) => {
    for (const key of [...held, ...numbered('b', 100)])
      scope.put(Kind.lockTerms, key, encodeValue({ session, lockDelayNs: 0, behavior: 'delete' }));
  });
  keepHouse(machine);
  expect(keysOf(machine, Kind.lockTerms)).toEqual(held);
});
