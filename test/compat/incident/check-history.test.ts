import { expect, test } from '@jest/globals';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { Visible } from '../../../compat/acl/permissions.ts';
import { CheckHistory } from '../../../compat/incident/check-history.ts';
import { encode } from '../../../src/kernel/codec.ts';
import { atOnce } from '../../../src/kernel/steps.ts';
import { Journal } from '../../../src/state/journal.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Row } from '../../../src/state/store.ts';

const startedMs = 1_800_000_000_000;
const time = (seconds: number): string => new Date(startedMs + 1000 * seconds).toISOString();

function check(key: string, status: string, seconds: number, more: object = {}): Row {
  const stamp = 1000 * (startedMs + 1000 * seconds);
  const value = encode({
    node: 'n',
    checkId: key,
    name: key,
    status,
    output: '',
    serviceId: 'web',
    serviceName: 'web',
    ...more,
  });
  const place = { origin: 1, seq: 1, beside: 0, ix: 'web', createIndex: 1, modifyIndex: stamp };
  return { kind: Kind.check, key, value, term: 1, timeline: 0, stamp, born: 1, ...place };
}

/** The first version of each check is from before the gateway's start. Returns what is shown of the first check. */
function shownAfter(...checks: readonly (readonly Row[])[]) {
  const [history, journal] = [new CheckHistory(startedMs), new Journal()];
  for (const rows of checks) rows.slice(1).forEach((row, at) => journal.add(rows[at], row, undefined));
  for (const change of journal.takeStatuses()) history.add(change);
  return atOnce(history.read(checks[0]?.slice(-1) ?? [], new Visible(unrestricted)));
}

test('a new output does not move the time since which a check fails', () => {
  const shown = shownAfter([
    check('a', 'passing', -5),
    check('a', 'critical', 3, { output: 'one' }),
    check('a', 'critical', 9, { output: 'two' }),
  ]);
  expect(shown.FailingSince).toEqual({ Time: time(3), OrEarlier: false });
  expect(shown.Checks).toMatchObject([{ Output: 'two', Changes: [{ Status: 'critical', Output: 'one' }] }]);
});

test('a failure from before the start is not given an exact time', () => {
  expect(shownAfter([check('a', 'critical', -60)]).FailingSince).toEqual({
    Time: time(-60),
    OrEarlier: true,
  });
  expect(shownAfter([check('a', 'critical', -60), check('a', 'critical', 9)]).FailingSince).toEqual({
    Time: time(0),
    OrEarlier: true,
  });
});

test('a check keeps its last ten changes', () => {
  const flapping = Array.from({ length: 100 }, (_, n) => check('a', n % 2 === 0 ? 'passing' : 'warning', n));
  expect(shownAfter(flapping).Checks[0]?.Changes.map(({ Time }) => Time)).toEqual(
    Array.from({ length: 10 }, (_, n) => time(99 - n)),
  );
});

test('a gateway that has forgotten changes says that it has looked for a shorter time', () => {
  const failing = (key: string, seconds: number): Row[] => [
    check(key, 'passing', -5),
    check(key, 'critical', seconds, { output: 'x'.repeat(1500) }),
  ];
  const shown = shownAfter(failing('a', 1), ...Array.from({ length: 14_000 }, (_, n) => failing(`c${n}`, 2)));
  expect(shown).toMatchObject({
    LookingSince: time(2),
    FailingSince: { OrEarlier: true },
    Checks: [{ Changes: [] }],
  });
});

test('outputs from the time when the ID belonged to another service are not shown', () => {
  const payroll = { serviceName: 'payroll', output: 'secret' };
  const shown = shownAfter([
    check('a', 'passing', -5, payroll),
    check('a', 'critical', 1, payroll),
    check('a', 'critical', 2),
  ]);
  expect(shown.Checks).toMatchObject([{ Output: '', Changes: [], Since: { OrEarlier: true } }]);
});
