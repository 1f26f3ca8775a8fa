import { authorityOf, clientRules, readerOf, type PhaseRule } from '../../../src/state/migration/phases.ts';

/**
 * Where sessions live while keys move:
 *
 * - `none`: no rule moves keys;
 * - `source`: at the source alone, as all locks do;
 * - `paired`: at the source, and here under the same id, because some locks are here or soon will be;
 * - `here`: here alone.
 */
export type SessionMode = 'none' | 'source' | 'paired' | 'here';

export function sessionModeOf(rules: readonly PhaseRule[]): SessionMode {
  const phases = clientRules(rules)
    .filter((rule) => rule.of === 'kv')
    .map((rule) => rule.phase);
  if (phases.length === 0) return 'none';
  if (phases.every((phase) => authorityOf(phase) === 'here')) return 'here';
  return phases.some((phase) => readerOf(phase) === 'here') ? 'paired' : 'source';
}
