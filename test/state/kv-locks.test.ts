import { describe, expect, test } from '@jest/globals';
import type { CommandOutcome } from '../../src/state/command.ts';
import type { PutMode } from '../../src/state/kv/kv.ts';
import { check, health, Machine, put, register, textOf } from '../node/machine.ts';

const one = '00000000-0000-4000-8000-00000000000a';
const two = '00000000-0000-4000-8000-00000000000b';

function machineWithSessions(fields: Parameters<Machine['session']>[0] = {}): Machine {
  const machine = new Machine();
  machine.session({ id: one, ...fields });
  machine.session({ id: two, lockDelayNs: 0 });
  return machine;
}

function acquire(machine: Machine, session: string, text = 'v', key = 'lock'): CommandOutcome {
  return machine.do(put(key, text, { kind: 'acquire', session }));
}

function release(machine: Machine, session: string, text = 'v'): CommandOutcome {
  return machine.do(put('lock', text, { kind: 'release', session }));
}

const granted = { kind: 'kv', applied: true };
const denied = { kind: 'kv', applied: false };

describe('locks', () => {
  test('LockIndex rises with each new holder, not when a holder acquires again', () => {
    const machine = machineWithSessions();
    expect(acquire(machine, one)).toMatchObject(granted);
    expect(machine.kv('lock')).toMatchObject({ lockIndex: 1, session: one });
    expect(acquire(machine, one, 'other value')).toMatchObject(granted);
    expect(machine.kv('lock')).toMatchObject({ lockIndex: 1, session: one });
    expect(acquire(machine, two)).toMatchObject(denied);
    expect(textOf(machine.kv('lock'))).toBe('other value');
    expect(release(machine, one, 'free')).toMatchObject(granted);
    expect(machine.kv('lock')).toMatchObject({ lockIndex: 1, session: '' });
    expect(acquire(machine, two)).toMatchObject(granted);
    expect(machine.kv('lock')).toMatchObject({ lockIndex: 2, session: two });
  });

  test('acquiring again with the same value keeps the index and wakes nobody', () => {
    const machine = machineWithSessions();
    acquire(machine, one);
    const before = machine.kv('lock');
    const step = machine.step(put('lock', 'v', { kind: 'acquire', session: one }));
    expect([...step.touched]).toEqual([]);
    expect(machine.kv('lock')).toEqual(before);
  });

  test('only the holder can release a lock, and nobody that of a missing key', () => {
    const machine = machineWithSessions();
    expect(release(machine, one)).toMatchObject(denied);
    acquire(machine, one);
    expect(release(machine, two)).toMatchObject(denied);
    expect(release(machine, 'nonsense')).toMatchObject(denied);
    expect(machine.kv('lock')?.session).toBe(one);
    expect(release(machine, '')).toEqual({ kind: 'refused', status: 500, message: 'missing session' });
  });

  test.each([
    ['plain', { kind: 'plain' }],
    ['compare-and-set', 'cas'],
  ] as const)('a %s write goes through a lock, keeps its holder and resets LockIndex', (_title, how) => {
    const machine = machineWithSessions();
    acquire(machine, one);
    const index = BigInt(machine.kv('lock')?.modifyIndex ?? 0);
    const mode: PutMode = how === 'cas' ? { kind: 'cas', index } : how;
    expect(machine.do(put('lock', 'rude', mode))).toMatchObject(granted);
    expect(machine.kv('lock')).toMatchObject({ lockIndex: 0, session: one });
    expect(textOf(machine.kv('lock'))).toBe('rude');
    // The lock itself still works.
    expect(acquire(machine, two)).toMatchObject(denied);
    expect(release(machine, one)).toMatchObject(granted);
    expect(machine.kv('lock')).toMatchObject({ lockIndex: 0, session: '' });
  });

  test('a locked key can be deleted, and the next lock starts with LockIndex 1', () => {
    const machine = machineWithSessions();
    acquire(machine, one);
    machine.step({ kind: 'kv-delete', key: 'lock' });
    expect(acquire(machine, two)).toMatchObject(granted);
    expect(machine.kv('lock')).toMatchObject({ lockIndex: 1, session: two });
    // The first session's end does not touch what the other one holds now.
    machine.step({ kind: 'session-destroy', id: one });
    expect(machine.kv('lock')).toMatchObject({ lockIndex: 1, session: two });
  });

  test("a missing, malformed or unknown session is refused in Consul's words", () => {
    const machine = machineWithSessions();
    expect(acquire(machine, '')).toEqual({ kind: 'refused', status: 500, message: 'missing session' });
    expect(acquire(machine, 'short')).toEqual({
      kind: 'refused',
      status: 500,
      message: 'invalid session "short"',
    });
    const unknown = '11111111-2222-3333-4444-555555555555';
    expect(acquire(machine, unknown)).toEqual({
      kind: 'refused',
      status: 500,
      message: `invalid session "${unknown}"`,
    });
    expect(machine.kv('lock')).toBeUndefined();
  });
});

describe('the end of a session', () => {
  test('behavior release keeps value and LockIndex, and all released keys get one new index', () => {
    const machine = machineWithSessions();
    acquire(machine, one, 'a', 'x');
    acquire(machine, one, 'b', 'y');
    acquire(machine, two, 'c', 'z');
    const other = machine.kv('z');
    const { index } = machine.step({ kind: 'session-destroy', id: one });
    for (const key of ['x', 'y']) {
      expect(machine.kv(key)).toMatchObject({ lockIndex: 1, session: '', modifyIndex: index });
    }
    expect(textOf(machine.kv('x'))).toBe('a');
    expect(machine.kv('z')).toEqual(other);
  });

  test('behavior delete deletes the keys that the session holds, not those that it released before', () => {
    const machine = machineWithSessions({ behavior: 'delete' });
    acquire(machine, one, 'a', 'held');
    acquire(machine, one, 'b');
    release(machine, one, 'b');
    machine.step({ kind: 'session-destroy', id: one });
    expect(machine.kv('held')).toBeUndefined();
    expect(textOf(machine.kv('lock'))).toBe('b');
  });

  test.each(['release', 'delete'] as const)(
    'with behavior %s starts the lock-delay of its keys: no lock until it has passed, whoever asks',
    (behavior) => {
      const machine = machineWithSessions({ behavior, lockDelayNs: 5e9 });
      acquire(machine, one);
      machine.step({ kind: 'session-destroy', id: one });
      const endedUs = machine.nowUs;
      expect(acquire(machine, two)).toMatchObject(denied);
      // Consul looks at the delay before the session: even one that is not there gets a plain no.
      expect(acquire(machine, one)).toMatchObject(denied);
      // Other writes and other keys are free.
      expect(machine.do(put('lock', 'plain'))).toMatchObject(granted);
      expect(acquire(machine, two, 'v', 'other')).toMatchObject(granted);
      machine.nowUs = endedUs + 4_990_000;
      expect(acquire(machine, two)).toMatchObject(denied);
      machine.nowUs = endedUs + 5_010_000;
      expect(acquire(machine, two)).toMatchObject(granted);
    },
  );

  test('the lock-delay is 0 when the session says so, and never longer than 60 s', () => {
    const machine = new Machine();
    machine.session({ id: one, lockDelayNs: 0 });
    acquire(machine, one);
    machine.step({ kind: 'session-destroy', id: one });
    machine.session({ id: two, lockDelayNs: 3600e9 });
    expect(acquire(machine, two)).toMatchObject(granted);
    machine.step({ kind: 'session-destroy', id: two });
    machine.session({ id: one });
    const endedUs = machine.nowUs;
    expect(acquire(machine, one)).toMatchObject(denied);
    machine.nowUs = endedUs + 60_010_000;
    expect(acquire(machine, one)).toMatchObject(granted);
  });

  test.each([-3600, 3600])(
    'a wall clock that steps by %i s neither lengthens nor ends a lock-delay',
    (stepS) => {
      const machine = machineWithSessions({ lockDelayNs: 5e9 });
      acquire(machine, one);
      machine.step({ kind: 'session-destroy', id: one });
      machine.clockStepUs = stepS * 1e6;
      machine.nowUs += 4_900_000;
      machine.step({ kind: 'collect-tombstones', belowIndex: 0, limit: 10 });
      expect(acquire(machine, two)).toMatchObject(denied);
      machine.nowUs += 200_000;
      expect(acquire(machine, two)).toMatchObject(granted);
    },
  );

  test('a lock-delay that runs when the gateway stops runs again, whole, after the restart', () => {
    const machine = machineWithSessions({ lockDelayNs: 5e9 });
    acquire(machine, one);
    machine.step({ kind: 'session-destroy', id: one });
    machine.nowUs += 4_000_000;
    machine.restarted();
    expect(acquire(machine, two)).toMatchObject(denied);
    machine.nowUs += 4_900_000;
    expect(acquire(machine, two)).toMatchObject(denied);
    machine.nowUs += 200_000;
    expect(acquire(machine, two)).toMatchObject(granted);
  });

  test('a lock that was granted after a lock-delay can be taken again at once after a restart', () => {
    const machine = machineWithSessions();
    acquire(machine, one);
    machine.step({ kind: 'session-destroy', id: one });
    machine.nowUs += 16_000_000;
    acquire(machine, two);
    release(machine, two);
    machine.restarted();
    expect(acquire(machine, two)).toMatchObject(granted);
  });

  test('a client that releases its lock starts no lock-delay', () => {
    const machine = machineWithSessions();
    acquire(machine, one);
    release(machine, one);
    expect(acquire(machine, two)).toMatchObject(granted);
  });

  test.each([
    ['its node is critical', health('n1', 'critical')],
    ['its node is gone from the members', health('n1', undefined)],
    ['its node is deregistered', { kind: 'catalog-deregister', node: 'n1', serviceId: '', checkId: '' }],
    ['a check that it lists turns critical', register('n1', [check('n1', 'disk', 'critical')])],
    [
      'a check that it lists is deregistered',
      { kind: 'catalog-deregister', node: 'n1', serviceId: '', checkId: 'disk' },
    ],
  ] as const)('comes when %s, and with it the release of its lock', (_title, command) => {
    const machine = new Machine();
    machine.step(register('n1', [check('n1', 'disk', 'passing')]));
    machine.session({ id: one, nodeChecks: ['serfHealth', 'disk'] });
    acquire(machine, one);
    machine.step(command);
    expect(machine.kv('lock')?.session).toBe('');
    expect(acquire(machine, one)).toMatchObject(denied);
    machine.nowUs += 61_000_000;
    expect(acquire(machine, one)).toMatchObject({ message: `invalid session "${one}"` });
  });

  test('a check ends a session only if the session lists it and it is critical', () => {
    const machine = new Machine();
    machine.step(register('n1', [check('n1', 'disk', 'passing'), check('n1', 'other', 'passing')]));
    machine.session({ id: one, nodeChecks: ['disk'] });
    acquire(machine, one);
    machine.step(health('n1', 'critical'));
    machine.step(register('n1', [check('n1', 'disk', 'warning'), check('n1', 'other', 'critical')]));
    expect(machine.kv('lock')?.session).toBe(one);
  });

  test('destroying an unknown session succeeds', () => {
    const machine = machineWithSessions();
    const { headSeq } = machine.replica;
    expect(machine.do({ kind: 'session-destroy', id: '11111111-2222-3333-4444-555555555555' })).toEqual({
      kind: 'session',
    });
    expect(machine.replica.headSeq).toBe(headSeq);
  });
});
