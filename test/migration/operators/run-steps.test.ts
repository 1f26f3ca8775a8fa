import { expect, test } from '@jest/globals';
import { nextStep, subjectsOf, type RuleAt } from '../../../migration/operators/run-steps.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';

const keys = (prefix: string, phase: Phase): RuleAt => ({ kind: 'kv', prefix, phase });
const catalog = (phase: Phase): RuleAt => ({ kind: 'catalog', prefix: '', phase });

/** The steps of a whole run. */
function stepsOf(start: readonly RuleAt[], prefixes: readonly string[], to: Phase): readonly string[] {
  const subjects = subjectsOf(start, prefixes, undefined);
  const made: string[] = [];
  for (let rules = start; ;) {
    const next = nextStep(rules, subjects, to);
    if (!next.ok) return [next.error];
    const step = next.value;
    if (step === undefined) return made;
    made.push(`${step.kind}:${step.prefix} ${step.phase}`);
    rules = [step, ...rules.filter(({ kind, prefix }) => kind !== step.kind || prefix !== step.prefix)];
  }
}

test('nothing is cut over before everything has reached local-reads', () => {
  expect(
    stepsOf([keys('', 'local-reads'), keys('app/', 'shadow'), catalog('shadow')], [], 'cutover'),
  ).toEqual([
    'kv:app/ local-reads',
    'catalog: local-reads',
    'kv: cutover',
    'kv:app/ cutover',
    'catalog: cutover',
  ]);
});

test('a prefix starts from the rule around it, takes the rules below it along, and leaves the catalog', () => {
  expect(
    stepsOf([keys('', 'mirror'), keys('app/x/', 'mirror'), catalog('passthrough')], ['app/'], 'dual'),
  ).toEqual(['kv:app/ dual', 'kv:app/x/ dual']);
});

test("an earlier phase rolls back, and a rehearsal's rule is left alone", () => {
  expect(
    stepsOf([keys('', 'cutover'), keys('_gw/rehearsal/', 'mirror'), catalog('shadow')], [], 'shadow'),
  ).toEqual(['kv: local-reads', 'kv: shadow']);
});

test('a run that would move one rule forward and roll another back is refused', () => {
  expect(stepsOf([keys('', 'mirror'), keys('app/', 'cutover'), catalog('shadow')], [], 'shadow')).toEqual([
    expect.stringContaining('all keys would move forward to shadow, and keys below "app/" would roll back'),
  ]);
});
