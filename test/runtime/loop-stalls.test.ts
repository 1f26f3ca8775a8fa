import { expect, test } from '@jest/globals';
import { LoopStalls, type Stall } from '../../src/runtime/loop-stalls.ts';

function clocked(): { now: { ms: number }; long: Stall[]; stalls: LoopStalls } {
  const now = { ms: 0 };
  const long: Stall[] = [];
  const stalls = new LoopStalls({ monoMs: () => now.ms, longMs: 100, onLong: (stall) => long.push(stall) });
  return { now, long, stalls };
}

test('the longest stall is named by the part that took most of it, and forgotten after a while', () => {
  const { now, long, stalls } = clocked();
  const work = (what: string, ms: number, inner?: () => void): void =>
    stalls.during(
      () => what,
      () => {
        inner?.();
        now.ms += ms;
      },
    );
  work('short', 5);
  expect(stalls.longest).toEqual({ what: 'short', ms: 5 });
  work('a round', 20, () => work('a commit', 150, () => work('a lookup', 3)));
  expect(stalls.longest).toEqual({ what: 'a commit', ms: 173 });
  work('many parts', 10, () => {
    for (let part = 0; part < 20; part++) work('a part', 10);
  });
  expect(long).toEqual([
    { what: 'a commit', ms: 173 },
    { what: 'many parts', ms: 210 },
  ]);
  now.ms += 10_000;
  expect(stalls.longest.what).toBe('many parts');
  now.ms += 10_000;
  expect(stalls.longest).toEqual({ what: 'nothing', ms: 0 });
});

test('every long stall is reported, also after a longer one', () => {
  const { now, long, stalls } = clocked();
  for (const ms of [500, 200])
    stalls.during(
      () => 'work',
      () => (now.ms += ms),
    );
  expect(long.map(({ ms }) => ms)).toEqual([500, 200]);
});

test('a late timer shows work without a name, and does not count named work twice', () => {
  const { now, long, stalls } = clocked();
  stalls.during(
    () => 'named',
    () => (now.ms += 150),
  );
  stalls.beat(160);
  stalls.beat(300);
  expect(long).toEqual([
    { what: 'named', ms: 150 },
    { what: expect.stringContaining('background'), ms: 300 },
  ]);
  expect(stalls.longest.ms).toBe(300);
});

test('a piece of work that throws counts, too', () => {
  const { now, stalls } = clocked();
  const failing = (): void =>
    stalls.during(
      () => 'failing',
      () => {
        now.ms += 7;
        throw new Error('a defect');
      },
    );
  expect(failing).toThrow('a defect');
  expect(stalls.longest).toEqual({ what: 'failing', ms: 7 });
});
