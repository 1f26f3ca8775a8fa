import { expect, test } from '@jest/globals';
import { LoopStalls, type Hold } from '../../src/runtime/loop-stalls.ts';

function clocked(): { now: { ms: number }; long: Hold[]; holds: LoopStalls } {
  const now = { ms: 0 };
  const long: Hold[] = [];
  const holds = new LoopStalls({ monoMs: () => now.ms, longMs: 100, onLong: (hold) => long.push(hold) });
  return { now, long, holds };
}

test('the longest hold is named by the part that took most of it, and forgotten after a while', () => {
  const { now, long, holds } = clocked();
  const work = (what: string, ms: number, inner?: () => void): void =>
    holds.during(
      () => what,
      () => {
        inner?.();
        now.ms += ms;
      },
    );
  work('short', 5);
  expect(holds.longest).toEqual({ what: 'short', ms: 5 });
  work('a round', 20, () => work('a commit', 150, () => work('a lookup', 3)));
  expect(holds.longest).toEqual({ what: 'a commit', ms: 173 });
  work('many parts', 10, () => {
    for (let part = 0; part < 20; part++) work('a part', 10);
  });
  expect(long).toEqual([
    { what: 'a commit', ms: 173 },
    { what: 'many parts', ms: 210 },
  ]);
  now.ms += 10_000;
  expect(holds.longest.what).toBe('many parts');
  now.ms += 10_000;
  expect(holds.longest).toEqual({ what: 'nothing', ms: 0 });
});

test('every long hold is told, also after a longer one', () => {
  const { now, long, holds } = clocked();
  for (const ms of [500, 200])
    holds.during(
      () => 'work',
      () => (now.ms += ms),
    );
  expect(long.map(({ ms }) => ms)).toEqual([500, 200]);
});

test('a late timer shows work without a name, and does not count named work twice', () => {
  const { now, long, holds } = clocked();
  holds.during(
    () => 'named',
    () => (now.ms += 150),
  );
  holds.beat(160);
  holds.beat(300);
  expect(long).toEqual([
    { what: 'named', ms: 150 },
    { what: expect.stringContaining('background'), ms: 300 },
  ]);
  expect(holds.longest.ms).toBe(300);
});

test('a piece of work that throws counts, too', () => {
  const { now, holds } = clocked();
  const failing = (): void =>
    holds.during(
      () => 'failing',
      () => {
        now.ms += 7;
        throw new Error('a defect');
      },
    );
  expect(failing).toThrow('a defect');
  expect(holds.longest).toEqual({ what: 'failing', ms: 7 });
});
