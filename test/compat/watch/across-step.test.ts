import { expect, test } from '@jest/globals';
import { isSameAcrossStep } from '../../../compat/watch/across-step.ts';

const clock = 1_795_369_296_535_000;
const key = (ModifyIndex: number, Value = 'a') => ({ Key: 'k', ModifyIndex, Value });

test.each([
  ['a key that the gateways now serve', key(7), key(clock), true],
  ['a list of which they now serve a part', [key(7), key(8)], [key(clock), key(8)], true],
  ['a field that an older Consul lacks', key(7), { ...key(clock), PeerName: '' }, true],
  ['tags in another order', { web: ['a', 'b'] }, { web: ['b', 'a'] }, true],
  ['another value', key(7), key(clock, 'b'), false],
  ['a released lock', { ...key(7), Session: 's' }, key(clock), false],
  ['a deleted key', key(7), null, false],
  ['a list of which another part was written again', [key(7), key(8)], [key(clock), key(9)], false],
  ['a new service without tags', { web: [] }, { web: [], db: [] }, false],
  ['new metadata without a value', [{ Meta: {} }], [{ Meta: { drain: '' } }], false],
])('across a step, only equal data spares the handler: %s', async (_, before, now, isSame) => {
  const [atConsul, atGateway] = [
    { index: '9', data: before },
    { index: String(clock), data: now },
  ];
  expect([await isSameAcrossStep(atConsul, atGateway), await isSameAcrossStep(atGateway, atConsul)]).toEqual([
    isSame,
    isSame,
  ]);
});

test.each([7, clock])(
  'without a step, a key that was written again runs the handler: index %d',
  async (index) => {
    expect(
      await isSameAcrossStep(
        { index: String(index), data: key(index) },
        { index: String(index + 2), data: key(index + 2) },
      ),
    ).toBe(false);
  },
);

test.each([
  ['written in the cutover', key(clock + 1000), true],
  ['locked since before the cutover', { ...key(clock - 1000), Session: 's' }, true],
  ['written before the cutover', key(clock - 1000), false],
  ['copied again already', key(clock + 6000), false],
])(
  'a rollback explains one new index of what it copies again: a key that was %s',
  async (_, data, isSame) => {
    const rollbacks = () => Promise.resolve([{ cutoverMs: clock / 1000, rollbackMs: clock / 1000 + 5 }]);
    const now = { index: String(clock + 9000), data: { ...data, ModifyIndex: clock + 9000 } };
    expect(await isSameAcrossStep({ index: String(data.ModifyIndex), data }, now, rollbacks)).toBe(isSame);
  },
);

test('the index that all keys get at `final` spares the handler, and a later write of the same value does not', async () => {
  const floor = clock + 100;
  const watched = (index: number) => ({ index: String(index), data: key(index) });
  const isSame = (to: number): Promise<boolean> =>
    isSameAcrossStep(watched(clock), watched(to), () => Promise.resolve([{ floor }]));
  expect([await isSame(floor), await isSame(floor + 2)]).toEqual([true, false]);
});
