import { expect, test } from '@jest/globals';
import { describeRealConsul } from '../support/real-consul.ts';
import { outdatedOutputs, stepsOf, typeSteps } from './typed-page.ts';

const msMax = 480_000;

describeRealConsul('the commands of the manual, typed as they are written', () => {
  test(
    'the tutorial leads from `migrate init` to a second region and a cut, and prints what the page shows',
    async () => {
      const steps = stepsOf('docs/tutorial.md');
      const printed = await typeSteps(steps, msMax - 10_000);
      expect(printed.join('')).toContain('Consul can be turned off.');
      expect(outdatedOutputs(steps, printed)).toEqual([]);
    },
    msMax,
  );
});
