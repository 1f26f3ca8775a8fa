import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import {
  moveAuthority,
  type MoveActions,
  type MoveOutcome,
} from '../../../migration/steps/authority-move.ts';
import { rehearsalPrefix, type Phase } from '../../../src/state/migration/phases.ts';
import { ruleOf } from '../../support/live-gateway.ts';
import { chanceOf, FleetModel, names, type FleetModelOptions } from './model-fleet.ts';

const writePauseMsMax = 2000;
async function move(fleet: FleetModel): Promise<MoveOutcome> {
  const from = ruleOf('kv', 'app/', fleet.phase, { step: 5, term: 1 });
  const to = fleet.phase === 'cutover' ? 'local-reads' : 'cutover';
  return moveAuthority({ of: 'kv', prefix: 'app/', from, to, writePauseMsMax }, fleet.actions());
}

describe('a move of authority', () => {
  const runs = fc.record({
    seed: fc.integer(),
    crashAt: fc.oneof(fc.integer({ min: 0, max: 30 }), fc.constant(Infinity)),
    slowMs: fc.constantFrom(10, 100, 400, 3000),
    restarts: fc.constantFrom(0, 0.05, 0.3),
    phase: fc.constantFrom<Phase>('local-reads', 'cutover'),
  });
  const fleetOf = ({ seed, ...options }: Omit<FleetModelOptions, 'chance'> & { readonly seed: number }) =>
    new FleetModel({ ...options, chance: chanceOf(seed) });
  const quick = { seed: 1, phase: 'local-reads', crashAt: Infinity, slowMs: 1, restarts: 0 } as const;

  test('loses no acknowledged write and revives no deleted key, wherever its coordinator crashes, however slow it is, and whoever restarts', async () => {
    let moved = 0;
    await fc.assert(
      fc.property(runs, async (run) => {
        const fleet = fleetOf(run);
        const outcome = await move(fleet);
        fleet.settle();
        const wrong = [...fleet.acknowledged].filter(([key, value]) =>
          fleet.read(key).some((read) => read !== value),
        );
        expect(wrong).toEqual([]);
        if (outcome.kind === 'moved') moved += 1;
        expect(fleet.phase !== run.phase).toBe(outcome.kind === 'moved');
      }),
      { numRuns: 2000 },
    );
    expect(moved).toBeGreaterThan(200);
  });

  test('ends its write pause by itself, and writes go on', async () => {
    await fc.assert(
      fc.property(runs, async (run) => {
        const fleet = fleetOf(run);
        await move(fleet);
        fleet.settle();
        expect(names.filter((name) => fleet.isHeld(name))).toEqual([]);
        const refused = fleet.refused;
        const before = fleet.written;
        for (let i = 0; i < 5; i += 1) fleet.write();
        expect(fleet.refused).toBe(refused);
        expect(fleet.written).toBe(before + 5);
      }),
      { numRuns: 1000 },
    );
  });

  test('lets a gateway write again only when it has heard of the step, so no write is refused', async () => {
    for (let seed = 0; seed < 50; seed += 1) {
      const fleet = fleetOf({ ...quick, seed });
      expect([(await move(fleet)).kind, fleet.refused]).toEqual(['moved', 0]);
    }
  });

  test('is called off if it takes longer than the write pause', async () => {
    const fleet = fleetOf({ ...quick, slowMs: 30_000 });
    const outcome = await move(fleet);
    expect(outcome).toMatchObject({ kind: 'called-off' });
    expect(fleet.phase).toBe('local-reads');
  });

  test.each([
    [1, 'moved'],
    [2, 'called-off'],
  ])('after %i late confirmations of the pause, a rollback is %s', async (lateRounds, kind) => {
    const fleet = fleetOf({ ...quick, phase: 'cutover' });
    const from = ruleOf('kv', 'app/', 'cutover', { step: 5, term: 1 });
    const actions = fleet.actions();
    let [rounds, lateMs] = [0, 0];
    const outcome = await moveAuthority(
      { of: 'kv', prefix: 'app/', from, to: 'local-reads', writePauseMsMax },
      {
        ...actions,
        monoMs: () => actions.monoMs() + lateMs,
        pause: (name, ...rest) => {
          // The first round begins the pause, and later ones confirm it.
          if (name === names[0] && ++rounds > 1 && rounds <= 1 + lateRounds) lateMs += 600;
          return actions.pause(name, ...rest);
        },
      },
    );
    expect(outcome.kind).toBe(kind);
  });

  test.each<[string, Phase, (actions: MoveActions) => Partial<MoveActions>]>([
    ['no gateway compares with Consul', 'local-reads', () => ({ copier: undefined })],
    ['no gateway compares with Consul', 'local-reads', () => ({ copier: 'left-out' })],
    [
      'still had 2 writes under way',
      'local-reads',
      (actions) => ({ pause: async (...args) => ({ ...(await actions.pause(...args)), open: 2 }) }),
    ],
    [
      '1 key was written directly at Consul',
      'cutover',
      () => ({
        drainReverse: (_, isPaused) => Promise.resolve({ drained: true, contested: Number(isPaused) }),
      }),
    ],
    [
      'could be replicated to Consul in time',
      'cutover',
      () => ({ drainReverse: (_, isPaused) => Promise.resolve({ drained: !isPaused, contested: 0 }) }),
    ],
    [
      '3 keys were written directly at Consul',
      'cutover',
      () => ({
        drainReverse: (_, isPaused) => Promise.resolve({ drained: true, contested: isPaused ? 3 : 0 }),
      }),
    ],
  ])('is called off with "%s", and writes go on in %s', async (why, phase, fault) => {
    const fleet = fleetOf({ ...quick, phase });
    const from = ruleOf('kv', 'app/', phase, { step: 5, term: 1 });
    const to = phase === 'cutover' ? 'local-reads' : 'cutover';
    const actions = fleet.actions();
    const outcome = await moveAuthority(
      { of: 'kv', prefix: 'app/', from, to, writePauseMsMax },
      { ...actions, ...fault(actions) },
    );
    expect(outcome).toMatchObject({ kind: 'called-off', why: expect.stringContaining(why) });
    expect([fleet.phase, names.filter((name) => fleet.isHeld(name))]).toEqual([phase, []]);
  });

  test.each([
    [2000, 'kv', 'app/', /\. Repeat the command with -hold 10s, or when/],
    [10_000, 'kv', 'app/', /^(?!.*-hold).*less busy, or for one smaller prefix at a time$/],
    [10_000, 'kv', rehearsalPrefix, /^(?!.*-hold).*less busy$/],
    [10_000, 'catalog', '', /^(?!.*-hold).*less busy$/],
  ] as const)(
    'that outlasts %i ms advises only what can still be changed: %s %s',
    async (ms, of, prefix, why) => {
      const actions = fleetOf(quick).actions();
      let lateMs = 0;
      const outcome = await moveAuthority(
        {
          of,
          prefix,
          from: ruleOf(of, prefix, 'local-reads', { step: 5, term: 1 }),
          to: 'cutover',
          writePauseMsMax: ms,
        },
        {
          ...actions,
          monoMs: () => actions.monoMs() + lateMs,
          compare: (waitMs, isPaused) => {
            if (!isPaused) return actions.compare(waitMs, isPaused);
            lateMs = waitMs;
            return Promise.reject(new Error('the keys were not compared in time'));
          },
        },
      );
      expect(outcome).toMatchObject({ kind: 'called-off', why: expect.stringMatching(why) });
    },
  );

  test('is called off if clients would see indexes fall', async () => {
    const fleet = fleetOf(quick);
    const from = ruleOf('kv', 'app/', 'local-reads', { step: 5 });
    const actions = { ...fleet.actions(), sourceIndex: () => 5_000_000 };
    const outcome = await moveAuthority(
      { of: 'kv', prefix: 'app/', from, to: 'cutover', writePauseMsMax },
      actions,
    );
    expect(outcome).toMatchObject({
      kind: 'called-off',
      why: expect.stringMatching(/would start over/) as unknown,
    });
  });

  test('is made although indexes fall, if the operator has skipped their gate', async () => {
    const from = ruleOf('kv', 'app/', 'local-reads', { step: 5 });
    const outcome = await moveAuthority(
      { of: 'kv', prefix: 'app/', from, to: 'cutover', writePauseMsMax, acceptsLowerIndexes: true },
      { ...fleetOf(quick).actions(), sourceIndex: () => 5_000_000 },
    );
    expect(outcome.kind).toBe('moved');
  });

  test('raises the term key and lets leases expire before it compares, if a gateway is left out', async () => {
    const fleet = fleetOf(quick);
    const from = ruleOf('kv', 'app/', 'local-reads', { step: 5 });
    const stages: string[] = [];
    const actions = { ...fleet.actions(), stage: (stage: string) => void stages.push(stage) };
    const untilLeasesExpire = (): Promise<void> => Promise.resolve(void stages.push('leases expire'));
    const outcome = await moveAuthority(
      { of: 'kv', prefix: 'app/', from, to: 'cutover', writePauseMsMax },
      { ...actions, untilLeasesExpire },
    );
    expect(outcome.kind).toBe('moved');
    expect(stages).toEqual([
      ...['prepare', 'hold', 'fence', 'leases expire', 'heads', 'compare', 'heads', 'step', 'done'],
    ]);
  });
});
