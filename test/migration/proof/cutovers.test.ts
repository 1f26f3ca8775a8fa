import { expect, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { runCutovers } from './cutovers.ts';

// `npm run chaos -- migration --cutovers 20` does the same for longer, with any seed, and prints what happens.
describeRealConsul('8 cutovers and 8 rollbacks under load, with locks held and gateways killed,', () => {
  test('lose no acknowledged write, revive no key and give no lock to two', async () => {
    const said: string[] = [];
    const problems = await runCutovers('twenty', 8, (text) => said.push(text));
    expect(problems.length === 0 ? '' : [...problems, ...said].join('\n')).toBe('');
  }, 1_800_000);
});
