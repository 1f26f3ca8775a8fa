import { count, printable } from '../compat/cli/shared/table.ts';
import { uncopiedText } from './consul/rules/uncopied-keys.ts';
import type { RuleStatus, StatusBody } from './status.ts';

// What needs attention in a migration. `grapevine status` and the UI's overview both add this list to `statusProblems`.

export function unreadMigration(why: string): readonly string[] {
  return [`the state of the migration could not be read: ${why}`];
}

/** What of a migration needs a person, a line each. */
export function migrationTroubles({ rules, gateways }: StatusBody): readonly string[] {
  return rules.flatMap(({ kind, prefix, phase }) => {
    const name = kind === 'catalog' ? 'the catalog' : `keys below ${shownPrefix(prefix)}`;
    const told = gateways.flatMap(({ status }) =>
      (status?.rules ?? []).filter((each) => each.kind === kind && each.prefix === prefix),
    );
    const contested = told.reduce((sum, { reverse }) => sum + (reverse?.quarantined ?? 0), 0);
    const problems = told.flatMap(({ tail, reverse }) => [
      ...(isSet(tail?.breaker) ? [`asks whether to delete: ${tail?.breaker ?? ''}`] : []),
      ...(isSet(tail?.problem) ? [`is not fully replicated: ${tail?.problem ?? ''}`] : []),
      ...uncopiedLines(tail, reverse),
      ...(phase === 'cutover' && reverse?.lost === true ? ['cannot be rolled back at the moment'] : []),
      ...(isSet(reverse?.problem) ? [`is not fully replicated to Consul: ${reverse?.problem ?? ''}`] : []),
    ]);
    return [
      ...(contested === 0
        ? []
        : [`${count(contested, 'key')} contested (${name}): \`grapevine migrate quarantine\` lists them`]),
      ...[...new Set(problems)].map((problem) => `migration of ${name}: ${printable(problem)}`),
    ];
  });
}

export function uncopiedLines(tail: RuleStatus['tail'], reverse: RuleStatus['reverse']): readonly string[] {
  const uncopied = tail?.uncopied ?? reverse?.uncopied;
  return uncopied && uncopied.count > 0 ? [uncopiedText(uncopied)] : [];
}

export function isSet(text: string | null | undefined): boolean {
  return text !== null && text !== undefined;
}

export function shownPrefix(prefix: string): string {
  return prefix === '' ? '(all)' : printable(prefix);
}
