import { expect, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { runCutovers } from './cutovers.ts';

describeRealConsul(
  '2 cutovers and 2 rollbacks under load, with locks held and a gateway killed in one of each,',
  () => {
    test('lose no acknowledged write, revive no key and give no lock to two', async () => {
      const said: string[] = [];
      const problems = await runCutovers('twenty', 2, (text) => said.push(text));
      expect(problems.length === 0 ? '' : [...problems, ...said].join('\n')).toBe('');
    }, 900_000);
  },
);
