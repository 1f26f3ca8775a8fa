import { createHash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { applyDifference, difference } from '../../../../compat/http/multiplex/difference.ts';
import { atOnce } from '../../../../src/kernel/steps.ts';

const between = (base: Buffer, target: Buffer): Buffer => atOnce(difference(base, target));

test('the difference of any two texts makes the second from the first', async () => {
  const pieces = fc.array(fc.uint8Array({ maxLength: 200 }), { minLength: 1, maxLength: 12 });
  const order = fc.array(fc.nat(), { maxLength: 300, size: 'max' });
  const property = fc.property(pieces, order, order, (all, first, second) => {
    const [base, target] = [first, second].map((each) =>
      Buffer.concat(each.map((n) => all[n % all.length]!)),
    ) as [Buffer, Buffer];
    expect(applyDifference(base, between(base, target), Infinity).equals(target)).toBe(true);
  });
  await fc.assert(property, { seed: 1, numRuns: 200 });
});

const instance = (n: number, Status = 'passing'): object => ({
  Node: { ID: createHash('md5').update(String(n)).digest('hex'), Node: `host-${n}`, Datacenter: 'dc1' },
  Service: { ID: 'web', Service: 'web', Tags: ['a', 'b'], Port: 80, Weights: { Passing: 1, Warning: 1 } },
  Checks: [
    { CheckID: 'serfHealth', Name: 'Serf Health Status', Status, Output: 'Agent alive and reachable' },
  ],
});
const all = Array.from({ length: 1000 }, (_, n) => instance(n));

test.each([
  ['one changes', all.with(500, instance(500, 'critical'))],
  ['the first and the last change', all.with(0, instance(0, 'warning')).with(999, instance(999, 'warning'))],
  ['one is added and another removed', all.toSpliced(900, 1).toSpliced(100, 0, instance(5000))],
  ['the first half moves to the end', [...all.slice(500), ...all.slice(0, 500)]],
])('of 1,000 similar instances %s: the difference is below 1 kB', (_, changed) => {
  const [base, target] = [Buffer.from(JSON.stringify(all)), Buffer.from(JSON.stringify(changed))];
  const instructions = between(base, target);
  expect(instructions.length).toBeLessThan(1000);
  expect(applyDifference(base, instructions, Infinity).equals(target)).toBe(true);
});

test('a difference is refused with a base that is too short, or if it makes too much', () => {
  const base = Buffer.from(JSON.stringify(all));
  expect(() => applyDifference(base.subarray(1), between(base, base), Infinity)).toThrow('does not fit');
  expect(() => applyDifference(base, between(base, base), base.length - 1)).toThrow('does not fit');
});
