import { clientRules, readerOf, type PhaseRule } from '../../../src/state/migration/phases.ts';

/**
 * Where sessions live while keys move:
 *
 * - `none`: no rule moves keys;
 * - `source`: at Consul alone, as all locks do;
 * - `paired`: at Consul, and here under the same id, because some locks are here or soon will be;
 * - `here`: here alone.
 */
export type SessionMode = 'none' | 'source' | 'paired' | 'here';

/**
 * Consul chooses the ids of sessions, so one that is made here could never roll back. They stay Consul's until all keys are
 * `final`, or until the gateways have imported the ACLs (`ownsAcls`), after which Consul cannot check clients' tokens.
 */
export function sessionModeOf(rules: readonly PhaseRule[], ownsAcls = false): SessionMode {
  const phases = clientRules(rules)
    .filter((rule) => rule.of === 'kv')
    .map((rule) => rule.phase);
  if (phases.length === 0) return 'none';
  if (phases.every((phase) => phase === 'final' || (ownsAcls && phase === 'cutover'))) return 'here';
  return phases.some((phase) => readerOf(phase) === 'here') ? 'paired' : 'source';
}
