import { clientRules, readerOf, type PhaseRule } from '../../../src/state/migration/phases.ts';

/**
 * Where sessions exist while keys are migrated:
 *
 * - `none`: no rule migrates keys;
 * - `source`: only at Consul, as do all locks;
 * - `paired`: at Consul, and at the gateways under the same id, because the gateways own some locks or soon will;
 * - `here`: only at the gateways.
 */
export type SessionMode = 'none' | 'source' | 'paired' | 'here';

/**
 * Consul chooses the ids of sessions, so one that is made at the gateways could never roll back. They stay Consul's until all keys are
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
