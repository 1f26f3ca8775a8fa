import { expect, test } from '@jest/globals';
import { jsonBytes, protocolBytesMax, type HostState } from '../../../compat/light/protocol.ts';
import { changedState } from '../../../compat/light/received-state.ts';
import { SentState } from '../../../compat/light/sent-state.ts';
import { must } from '../../../src/kernel/assert.ts';
import { check, serviceOf } from '../../node/machine.ts';

const stateWith = (count: number, output: string, status = 'passing'): HostState => ({
  node: { id: '', node: 'n', address: '', taggedAddresses: null, meta: null },
  services: [{ value: serviceOf('n'), token: '' }],
  checks: Array.from({ length: count }, (_, n) => ({
    value: { ...check('n', `c${n}`, status), output },
    token: '',
  })),
});

test('a change sends only the entries that differ, by value or by token', () => {
  const [sent, state] = [new SentState(), stateWith(1000, 'OK')];
  sent.whole(state);
  const changed = [...stateWith(1, 'OK', 'critical').checks, { ...must(state.checks[1]), token: 'new' }];
  expect(sent.changes({ ...state, checks: [...changed, ...state.checks.slice(3)] })).toEqual({
    node: state.node,
    services: [],
    checks: changed,
    removedServices: [],
    removedChecks: ['c2'],
  });
});

test.each([
  [40, 131_072, 'x'],
  [1200, 4096, 'x'],
  [2, 5_000_000, '\u0001'],
])(
  'with %i outputs of %i characters all statuses go at once, and the outputs follow',
  (count, length, character) => {
    const [sent, state] = [new SentState(), stateWith(count, character.repeat(length))];
    let held = sent.whole(state);
    expect(jsonBytes(held)).toBeLessThan(protocolBytesMax);
    expect(held.checks).toHaveLength(count);
    const failed = stateWith(count, character.repeat(length), 'critical');
    for (let requests = 0; sent.hasDeferred; requests++) {
      const changes = sent.changes(failed);
      expect(requests).toBeLessThan(20);
      expect(jsonBytes(changes)).toBeLessThan(protocolBytesMax);
      held = must(changedState(held, changes));
      expect(held.checks.every(({ value }) => value.status === 'critical')).toBe(true);
    }
    expect(held.checks.filter(({ value }) => value.output.startsWith(character.repeat(4096))).length).toBe(
      count,
    );
  },
);
