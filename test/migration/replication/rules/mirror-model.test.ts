import { describe, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import { MirrorModel, type Disaster, type RuleSet } from './mirror-model.ts';

// Tens of thousands of histories on a busy machine.
jest.setTimeout(120_000);

const history = fc.array(fc.nat({ max: 16 * 18 - 1 }), { minLength: 20, maxLength: 90 });
const movingHistory = fc.array(fc.nat({ max: 22 * 18 - 1 }), { minLength: 20, maxLength: 120 });
const numRuns = Number(process.env['MODEL_RUNS'] ?? 4000);

function ran(rules: RuleSet, disaster: Disaster, steps: readonly number[], moves = false): MirrorModel {
  const model = new MirrorModel(rules, disaster, moves);
  for (const code of steps) model.step(code);
  model.quiesce();
  return model;
}

function diverges(rules: RuleSet, disaster: Disaster, steps: readonly number[], moves = false): string[] {
  return ran(rules, disaster, steps, moves).divergence();
}

/** How many of `count` seeded histories end apart. */
async function divergedOf(rules: RuleSet, disaster: Disaster, count: number, moves = false): Promise<number> {
  const histories = await fc.sample(moves ? movingHistory : history, { numRuns: count, seed: 20_240_501 });
  return histories.filter((steps) => diverges(rules, disaster, steps, moves).length > 0).length;
}

describe('the rules of copying, against a model of Consul', () => {
  test.each<Disaster>(['none', 'live-restore', 'rebuild'])(
    'with all rules both sides end equal (disaster: %s)',
    async (disaster) => {
      await fc.assert(
        fc.property(history, (steps) => {
          const model = ran('full', disaster, steps);
          expect(model.divergence()).toEqual([]);
          if (disaster === 'none') expect(model.wrongfulDeletes).toBe(0);
        }),
        { numRuns },
      );
    },
  );

  test.each<Disaster>(['none', 'live-restore', 'rebuild'])(
    'and so they do when the authority moves here and back, whatever arrives late (disaster: %s)',
    async (disaster) => {
      await fc.assert(
        fc.property(movingHistory, (steps) => {
          expect(diverges('full', disaster, steps, true)).toEqual([]);
        }),
        { numRuns },
      );
    },
  );

  test.each<[RuleSet, number]>([
    ['mirrors-after-cutover', 0.01],
    ['no-new-term', 0.01],
    ['no-fence', 0.01],
  ])('the rule set %s makes both sides differ where the authority moves', async (rules, atLeast) => {
    const count = 2500;
    expect((await divergedOf(rules, 'none', count, true)) / count).toBeGreaterThan(atLeast);
  });

  // Rule sets that are known to be wrong, each with a disaster that shows it. The number: how often it must show, at least.
  test.each<[RuleSet, Disaster, number]>([
    ['delete-on-any-absence', 'live-restore', 0.01],
    ['no-proof', 'live-restore', 0.01],
    ['as-consul-replicate', 'none', 0.003],
    ['as-consul-replicate', 'live-restore', 0.005],
    ['no-proof', 'none', 0.003],
    ['no-fork-test', 'live-restore', 0.05],
    ['no-fork-test', 'rebuild', 0.1],
    ['no-equal-index-clause', 'rebuild', 0.001],
  ])(
    'the rule set %s makes both sides differ (disaster: %s), so that the model finds the fault',
    async (rules, disaster, atLeast) => {
      const count = 2500;
      expect((await divergedOf(rules, disaster, count)) / count).toBeGreaterThan(atLeast);
    },
  );

  test('deleting every missing key ends right, but deletes keys wrongly on the way', async () => {
    const models = (await fc.sample(history, { numRuns: 1000, seed: 20_240_501 })).map((steps) =>
      ran('delete-on-any-absence', 'none', steps),
    );
    expect(models.filter((model) => model.divergence().length > 0)).toEqual([]);
    expect(models.filter((model) => model.wrongfulDeletes > 0).length).toBeGreaterThan(50);
  });
});
