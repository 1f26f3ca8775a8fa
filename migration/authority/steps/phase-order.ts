import {
  authorityOf,
  isDual,
  phases,
  type MigrationKind,
  type Phase,
} from '../../../src/state/migration/phases.ts';
import type { RuleBefore } from './gate-facts.ts';

/** Why a phase cannot follow on another; undefined: it can. The state machine has the same rule: this is said before. */
export function orderProblem(what: string, { phase: from, rule }: RuleBefore, to: Phase): string | undefined {
  if (rule !== undefined && from === to) return `${what} is in phase ${to} already`;
  const distance = Math.abs(phases.indexOf(to) - phases.indexOf(from));
  if (distance <= 1 || (to === 'passthrough' && authorityOf(from) === 'source')) return undefined;
  const ways = [phases[phases.indexOf(from) + 1], phases[phases.indexOf(from) - 1]].filter(
    (each) => each !== undefined,
  );
  return `phases are walked one step at a time: ${what} is in phase ${from}, and goes to ${ways.join(' or ')}`;
}

/** What a step does, in words. */
export function actionsOf(of: MigrationKind, from: Phase, to: Phase): readonly string[] {
  const actions: string[] = [];
  if (authorityOf(from) === 'source' && authorityOf(to) === 'here') {
    actions.push(
      'compare everything with the source, and apply what differs',
      'hold writes on every gateway, for limits.hold at most; end those under way',
      'compare once more; every gateway waits until it has what all others have',
      ...(of === 'kv'
        ? ['raise the term key at the source: gateways that missed the step can write there no more']
        : []),
      'raise the term: this fleet decides from here on; writes go on',
      ...(of === 'kv' ? ['keep held locks closed at Consul, so that no contender takes them there'] : []),
      'begin to copy back to the source, so that there is a way back',
    );
  } else if (authorityOf(from) === 'here' && authorityOf(to) === 'source') {
    actions.push(
      'copy back what the source does not have yet, and compare everything',
      'hold writes on every gateway, for limits.hold at most; copy back the rest',
      ...(of === 'kv' ? ['let the source take over the locks that are held here'] : []),
      'raise the term: the source decides from here on; writes go on, to both sides',
    );
  }
  if (from === 'passthrough' && to === 'mirror')
    actions.push('begin to copy everything from the source, and to follow it');
  if (!isDual(from) && isDual(to) && authorityOf(from) === 'source')
    actions.push('writes go to the source first, then here');
  if (isDual(from) && !isDual(to) && authorityOf(to) === 'source')
    actions.push('writes go to the source alone');
  if (to === 'shadow' && from === 'dual') actions.push('sampled reads are compared with what is here');
  if (to === 'local-reads' && from === 'shadow') actions.push('reads are answered here');
  if (to === 'shadow' && from === 'local-reads') actions.push('reads are answered by the source');
  if (to === 'passthrough') actions.push('everything goes to the source; copying ends');
  if (to === 'final')
    actions.push('copying back ends: from here on there is no way back without copying again');
  return [...actions, 'wait until every gateway acts on the step'];
}
