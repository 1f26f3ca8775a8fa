import { err, ok, type Result } from '../../src/kernel/result.ts';
import { phases, rehearsalPrefix, type MigrationKind, type Phase } from '../../src/state/migration/phases.ts';
import type { StatusBody } from '../status.ts';

// What `migrate run` does next. It keeps no state, so a run can be interrupted and repeated.

/** The keys below a prefix, or the catalog. */
export interface Subject {
  readonly kind: MigrationKind;
  readonly prefix: string;
}

export interface RuleAt extends Subject {
  readonly phase: Phase;
}

/** Without prefixes a run covers every rule. A prefix covers the rules below it, too. */
export function subjectsOf(
  rules: readonly RuleAt[],
  prefixes: readonly string[],
  kind: MigrationKind | undefined,
): readonly Subject[] {
  const roots = prefixes.length === 0 ? [''] : prefixes;
  const below = rules
    .filter(
      (rule) =>
        rule.kind === 'kv' &&
        rule.prefix !== rehearsalPrefix &&
        roots.some((root) => rule.prefix.startsWith(root)),
    )
    .map(({ prefix }) => prefix);
  const keys = [...new Set([...roots, ...below])]
    .toSorted()
    .map((prefix) => ({ kind: 'kv', prefix }) as const);
  const catalog = { kind: 'catalog', prefix: '' } as const;
  if (kind === 'catalog') return [catalog];
  return kind === undefined && prefixes.length === 0 ? [...keys, catalog] : keys;
}

/**
 * Adds the zones below the subjects that have another owner than the zone around them. Only its owner can make the step of a
 * zone, so such a zone gets a rule of its own. It goes first, and the step of the prefix around it then leaves it alone.
 */
export function withZones(
  subjects: readonly Subject[],
  zones: readonly { readonly prefix: string; readonly owner: string }[],
): readonly Subject[] {
  const innerFirst = zones.toSorted((a, b) => b.prefix.length - a.prefix.length);
  const foreign = innerFirst.filter(({ prefix, owner }) => {
    const around = innerFirst.find((zone) => zone.prefix !== prefix && prefix.startsWith(zone.prefix));
    const isBelow = subjects.some(
      (each) => each.kind === 'kv' && each.prefix !== prefix && prefix.startsWith(each.prefix),
    );
    return isBelow && around?.owner !== owner;
  });
  const others = subjects.filter(
    (each) => each.kind !== 'kv' || foreign.every(({ prefix }) => prefix !== each.prefix),
  );
  return [...foreign.map(({ prefix }) => ({ kind: 'kv', prefix }) as const), ...others];
}

/**
 * The next step toward a phase; undefined: all subjects are in that phase. The subject that is farthest away moves first, so that no
 * cutover happens before everything has reached `local-reads`.
 */
export function nextStep(
  rules: readonly RuleAt[],
  subjects: readonly Subject[],
  to: Phase,
): Result<RuleAt | undefined, string> {
  const goal = phases.indexOf(to);
  const open = subjects
    .map((subject) => ({ subject, at: phases.indexOf(phaseOf(rules, subject)) }))
    .filter(({ at }) => at !== goal)
    .toSorted((a, b) => Math.abs(b.at - goal) - Math.abs(a.at - goal));
  const [behind, ahead] = [open.find(({ at }) => at < goal), open.find(({ at }) => at > goal)];
  if (behind !== undefined && ahead !== undefined) {
    return err(
      `${subjectText(behind.subject)} would move forward to ${to}, and ${subjectText(ahead.subject)} would roll back. ` +
        'Name the prefixes, or move a single rule with `migrate phase`',
    );
  }
  const [first] = open;
  return ok(first && { ...first.subject, phase: phases[first.at + Math.sign(goal - first.at)] ?? to });
}

/** A prefix without a rule is in the phase of the rule around it. */
export function phaseOf(rules: readonly RuleAt[], { kind, prefix }: Subject): Phase {
  const around = rules.filter((rule) => rule.kind === kind && prefix.startsWith(rule.prefix));
  return around.toSorted((a, b) => b.prefix.length - a.prefix.length)[0]?.phase ?? 'passthrough';
}

export function subjectText({ kind, prefix }: Subject): string {
  if (kind === 'catalog') return 'the catalog';
  return prefix === '' ? 'all keys' : `keys below ${JSON.stringify(prefix)}`;
}

/** Whether a status shows a migration that needs Consul no more: everything is `final`, and the ACLs are imported. */
export function isFinishedStatus({
  rules,
  source,
  ownAcls,
}: Pick<StatusBody, 'rules' | 'source' | 'ownAcls'>): boolean {
  return (
    rules.some(({ kind }) => kind === 'catalog') &&
    rules.every(({ prefix, phase }) => phase === 'final' || prefix === rehearsalPrefix) &&
    (ownAcls === true || source?.acl === 'off')
  );
}
