import { expect, test } from '@jest/globals';
import { describeRealConsul } from '../support/real-consul.ts';
import { outdatedOutputs, stepsOf, typeSteps } from './typed-page.ts';

const msMax = 480_000;

describeRealConsul('the commands of the README, typed as they are written', () => {
  test(
    'the three things work in order',
    async () => {
      const steps = stepsOf('README.md').filter(({ commands }) => !commands.includes('npm '));
      const printed = await typeSteps(steps, msMax - 10_000);
      expect(printed.join('')).toContain('Done. In phase local-reads');
      expect(outdatedOutputs(steps, printed)).toEqual([]);
    },
    msMax,
  );
});
