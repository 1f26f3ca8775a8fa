import { count, printable } from '../compat/text/table.ts';
import { keeperName } from './consul/rules/keeper.ts';
import { uncopiedText, type UncopiedKeys } from './consul/rules/uncopied-keys.ts';
import type { RuleStatus, SettingsStatus, StatusBody } from './status.ts';
import { settings as allSettings } from './consul/rules/settings-table.ts';

// What needs attention in a migration. `grapevine status` and the UI's overview both add this list to `statusProblems`.

const namesShown = 5;

export function unreadMigration(why: string): readonly string[] {
  return [`the state of the migration could not be read: ${why}`];
}

/** What of a migration needs a person, a line each. */
export function migrationTroubles(status: StatusBody): readonly string[] {
  return [...ruleTroubles(status), ...clientTroubles(status)];
}

/** What harms clients although replication works. */
export function clientTroubles({ rules, gateways, hosts, settings }: StatusBody): readonly string[] {
  const isCatalogCutOver = rules.some(
    ({ kind, phase }) => kind === 'catalog' && (phase === 'cutover' || phase === 'final'),
  );
  const late = isCatalogCutOver ? (hosts?.left ?? undefined) : undefined;
  const crowded = gateways.flatMap(({ name, status }) =>
    status?.parts?.dual?.source?.takesTurns === true ? [name] : [],
  );
  const stranded = gateways.flatMap(({ status }) => status?.parts?.strandedLocks ?? []);
  return [
    ...stranded.map(
      ({ count: locks, problem }) =>
        locks > 0 &&
        `the session "${keeperName}" holds ${count(locks, 'lock')} that Consul owns, as after the restore of a backup from a cutover. ` +
          (problem === null
            ? 'Each goes back to its last holder, or is freed after a lock-delay'
            : `The gateways keep trying to return or free each: ${problem}`),
    ),
    late !== undefined &&
      late.count > 0 &&
      `Consul's agent runs on ${count(late.count, 'host')} after the catalog's cutover${late.names.length === 0 ? '' : ` (${some(late.names)})`}, ` +
        'so the gateways do not see the instances there. Replace it with `grapevine swap`, and change the image that such hosts start from',
    settings && settings.missing.length > 0 && missingSettingsText(settings.missing),
    settings?.closedPorts?.refuses && closedPortsText(settings.closedPorts),
    settings?.lostDefaultToken &&
      `clients without a token no longer get the default token of Consul's server, and may get 403 or empty ` +
        'lists. Give them a token, or set acl.tokens.default at the gateways if every client may have it',
    crowded.length > 0 &&
      `blocking queries take turns on the connections to Consul at ${some(crowded)}, so watchers get changes seconds late. Give ` +
        "migration.source an https:// address of Consul itself, or raise Consul's limits.http_max_conns_per_client and leave migration.limits.connections unset",
  ].flatMap((line) => (line ? [printable(line)] : []));
}

export function missingSettingsText(missing: SettingsStatus['missing']): string {
  const names = [...new Set(missing.flatMap(({ gateways }) => gateways))];
  const cautions = missing.flatMap(({ key }) => allSettings.find((each) => each.key === key)?.caution ?? []);
  return (
    `Consul's servers depart from the default in ${missing.map(({ key }) => key).join(', ')}, which the configuration of ${some(names)} ` +
    "does not set. Set each key there, to Consul's value or to another one on purpose, and restart those gateways one at a time. " +
    ['`grapevine migrate plan` prints the block to paste', ...cautions].join('. ')
  );
}

export function closedPortsText({ ports, refuses }: NonNullable<SettingsStatus['closedPorts']>): string {
  const keys = ports.map((port) => `ports.${port.replace(':', ' = ')}`).join(' and ');
  return (
    "from local-reads on, consul.service.consul names the gateways, and they do not all listen on Consul's ports. " +
    `${refuses ? 'Clients have resolved that name in the last ten minutes. If they' : 'If clients'} reach the API by that name, give them ` +
    `another address, or give every gateway ${keys} and a client_addr with the address that it advertises`
  );
}

function some(names: readonly string[]): string {
  return `${names.slice(0, namesShown).join(', ')}${names.length > namesShown ? ` and ${names.length - namesShown} more` : ''}`;
}

function ruleTroubles({ rules, gateways }: StatusBody): readonly string[] {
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
      ...leftOutLines(reverse?.leftOut),
      ...(phase === 'cutover' && reverse?.lost === true ? ['cannot be rolled back at the moment'] : []),
      ...(isSet(reverse?.problem) ? [`is not fully replicated to Consul: ${reverse?.problem ?? ''}`] : []),
    ]);
    return [
      ...(contested === 0
        ? []
        : [`${count(contested, 'key')} contested (${name}): \`grapevine migrate contested\` lists them`]),
      ...[...new Set(problems)].map((problem) => `migration of ${name}: ${printable(problem)}`),
    ];
  });
}

function leftOutLines(leftOut: UncopiedKeys | undefined): readonly string[] {
  if (leftOut === undefined || leftOut.count === 0) return [];
  const names = leftOut.some.map(({ key }) => JSON.stringify(key)).join(', ');
  return [
    `Consul refuses the name of ${count(leftOut.count, 'key')}, which its snapshots and a rollback therefore lack: ${names}. Rename or delete each`,
  ];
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
