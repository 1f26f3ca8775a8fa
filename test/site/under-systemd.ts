import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { describeRealConsul } from '../support/real-consul.ts';
import { describeAsRoot, describeWithTool } from '../support/tools.ts';

export const stepMsMax = 900_000;

export function describeUnderSystemd(subject: string, claim: string, tests: () => void): void {
  describeAsRoot(subject, () =>
    describeWithTool('systemd-nspawn', 'under systemd', () => describeRealConsul(claim, tests)),
  );
}

/** Returns a `test` that fails at once after an earlier one has failed. */
export function inSteps(
  start: () => Promise<void>,
  close: () => Promise<void>,
): (title: string, work: () => Promise<void>) => void {
  let hasFailed = false;
  let count = 0;
  beforeAll(start, stepMsMax);
  afterAll(close, stepMsMax);
  return (title, work) =>
    test(
      `${++count}. ${title}`,
      async () => {
        expect({ hasFailed }).toEqual({ hasFailed: false });
        hasFailed = true;
        await work().catch((error: unknown) => {
          process.stdout.write(`failed: ${title}: ${String(error)}\n`);
          throw error;
        });
        process.stdout.write(`passed: ${title}\n`);
        hasFailed = false;
      },
      stepMsMax,
    );
}
