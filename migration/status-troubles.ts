import { count, printable } from '../compat/text/table.ts';
import { keeperName } from './consul/rules/keeper.ts';
import { uncopiedText, type UncopiedKeys } from './consul/rules/uncopied-keys.ts';
import type { PartsStatus, RuleStatus, SettingsStatus, StatusBody, StoredRule } from './status.ts';
import { settings as allSettings } from './consul/rules/settings-table.ts';

// The one list of a migration's problems. `grapevine status`, `migrate status` and the UI only render it. It is made from a status
// that has already lost the names which its reader may not see.

/** By kind: a title, and whether `grapevine status` exits with 3. A rolling upgrade waits for 0, so what a restart causes is a note. */
export const problemKinds = {
  unread: ['The migration', true],
  paused: ['Replication is paused', true],
  'no-copier': ['No gateway replicates from Consul', true],
  'copier-changes': ['No gateway replicates from Consul', false],
  lag: ['Replication is late', true],
  deletes: ['Many deletes, held back', true],
  replication: ['Replication', true],
  'reverse-replication': ['Reverse replication', true],
  'no-rollback': ['No rollback', true],
  contested: ['Changed at Consul after the cutover', true],
  clients: ['Clients may be harmed', true],
  consul: ['Consul', false],
  'other-cluster': ['Another cluster responds at the address of Consul', false],
  gateway: ['A gateway does not respond', false],
} as const satisfies Record<string, readonly [title: string, needsAttention: boolean]>;

export interface MigrationProblem {
  readonly kind: keyof typeof problemKinds;
  readonly needsAttention: boolean;
  readonly text: string;
  readonly rule?: Pick<StoredRule, 'kind' | 'prefix'>;
}

const namesShown = 5;
/** A restart of the copier causes a shorter lag, or lack of a copier. */
const lastingMs = 30_000;

function problemsOf(
  kind: MigrationProblem['kind'],
  texts: readonly (string | false | null | undefined)[],
  rule?: MigrationProblem['rule'],
): readonly MigrationProblem[] {
  return [...new Set(texts)].flatMap((text) =>
    text ? { kind, needsAttention: problemKinds[kind][1], text: printable(text), ...(rule && { rule }) } : [],
  );
}

export function unreadMigration(why: string): readonly MigrationProblem[] {
  return problemsOf('unread', [`the state of the migration could not be read: ${why}`]);
}

export function migrationProblems(status: StatusBody): readonly MigrationProblem[] {
  return [
    ...fleetProblems(status),
    ...swapReminders(status),
    ...status.rules.flatMap((rule) => ruleProblems(status, rule)),
    ...problemsOf('clients', clientTexts(status)),
  ];
}

export function swapReminders({ isCleanupOff }: StatusBody): readonly MigrationProblem[] {
  return problemsOf('consul', [
    isCleanupOff &&
      "Consul's autopilot removes no dead servers. After the last server's swap, run " +
        '`consul operator autopilot set-config -cleanup-dead-servers=true`',
  ]);
}

export function textsOf(problems: readonly MigrationProblem[], needsAttention: boolean): readonly string[] {
  return problems.flatMap((each) => (each.needsAttention === needsAttention ? each.text : []));
}

function copierOf({ gateways, runner }: StatusBody): PartsStatus['tail'] {
  return gateways.find(({ name }) => name === runner)?.status?.parts?.tail ?? {};
}

function fleetProblems(status: StatusBody): readonly MigrationProblem[] {
  const { rules, gateways, runner, withoutRunnerMs = 0 } = status;
  if (rules.every(({ phase, rehearsal }) => phase === 'final' || rehearsal)) return [];
  const { paused, otherCluster, problem } = copierOf(status);
  const isNeeded = rules.some(({ phase }) => phase !== 'passthrough' && phase !== 'final');
  const trouble = problem ?? gateways.map((each) => each.status?.parts?.dual?.source?.trouble).find(isSet);
  return [
    ...problemsOf('paused', [
      isSet(paused) &&
        `replication is paused (“${paused}”), so the gateways miss changes at Consul: run \`grapevine migrate resume\``,
    ]),
    ...problemsOf(isNeeded && withoutRunnerMs >= lastingMs ? 'no-copier' : 'copier-changes', [
      runner === null && 'nobody replicates from Consul, because no live gateway has migration.source',
    ]),
    ...problemsOf('other-cluster', [
      otherCluster &&
        `another cluster responds at Consul's address (${otherCluster.found}), and nothing is replicated until that is settled`,
    ]),
    ...problemsOf('consul', [trouble && `the connection to Consul has a problem: ${trouble}`]),
    ...problemsOf(
      'gateway',
      gateways.map(
        (each) =>
          !each.status &&
          `no step of the migration is made until ${each.name} responds or is left out (${each.problem})`,
      ),
    ),
  ];
}

/** What harms clients although replication works. */
function clientTexts({ rules, gateways, hosts, settings }: StatusBody): Parameters<typeof problemsOf>[1] {
  const isCatalogCutOver = rules.some(
    ({ kind, phase }) => kind === 'catalog' && (phase === 'cutover' || phase === 'final'),
  );
  const late = isCatalogCutOver ? (hosts?.left ?? undefined) : undefined;
  const crowded = gateways.flatMap(({ name, status }) =>
    status?.parts?.dual?.source?.takesTurns === true ? [name] : [],
  );
  const isInPlace = gateways.some(({ name, status }) => crowded.includes(name) && status?.parts?.server);
  const stranded = gateways.flatMap(({ status }) => status?.parts?.strandedLocks ?? []);
  return [
    ...stranded.map(
      ({ count: locks, problem }) =>
        locks > 0 &&
        `the session "${keeperName}" holds ${count(locks, 'lock')} that Consul owns, as after the restore of a backup from a cutover. ` +
          (problem === null
            ? 'Each is freed within a minute, once its last holder has had the time to notice'
            : `The gateways keep trying to free each: ${problem}`),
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
      `blocking queries take turns on the connections to Consul at ${some(crowded)}, so watchers get changes seconds late. ` +
        (isInPlace
          ? "Raise http_max_conns_per_client in the flag -hcl that the swap has added to Consul's command, since it overrides Consul's files. Keep it below Consul's LimitNOFILE, restart Consul,"
          : "Give migration.source an https:// address of Consul itself, or raise Consul's limits.http_max_conns_per_client") +
        ' and leave migration.limits.connections unset',
  ];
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

function ruleProblems(status: StatusBody, { kind, prefix, phase }: StoredRule): readonly MigrationProblem[] {
  const name = kind === 'catalog' ? 'the catalog' : `keys below ${shownPrefix(prefix)}`;
  const told = status.gateways.flatMap((gateway) =>
    (gateway.status?.rules ?? []).filter((each) => each.kind === kind && each.prefix === prefix),
  );
  const of = (
    what: MigrationProblem['kind'],
    textsAt: (each: RuleStatus) => Parameters<typeof problemsOf>[1],
  ): readonly MigrationProblem[] =>
    problemsOf(
      what,
      told.flatMap(textsAt).map((text) => text && `migration of ${name}: ${text}`),
      { kind, prefix },
    );
  const contested = told.reduce((sum, { reverse }) => sum + (reverse?.quarantined ?? 0), 0);
  const isLate = (lagMs: number | null | undefined): boolean =>
    (lagMs ?? 0) > Math.max(lastingMs, status.lagMsMax ?? 0) && !isSet(copierOf(status).paused);
  return [
    ...problemsOf(
      'contested',
      [
        contested > 0 &&
          `${count(contested, 'key')} contested (${name}): \`grapevine migrate contested\` lists them`,
      ],
      { kind, prefix },
    ),
    ...of('deletes', ({ tail }) => [tail?.breaker && `asks whether to delete: ${tail.breaker}`]),
    ...of('replication', ({ tail, reverse }) => [
      tail?.problem && `is not fully replicated: ${tail.problem}`,
      ...uncopiedLines(tail, reverse),
    ]),
    ...of('no-rollback', ({ reverse }) => [
      phase === 'cutover' && reverse?.lost && 'cannot be rolled back at the moment',
    ]),
    ...of('reverse-replication', ({ reverse }) =>
      phase === 'passthrough'
        ? []
        : [
            ...leftOutLines(reverse?.leftOut),
            reverse?.problem && `is not fully replicated to Consul: ${reverse.problem}`,
          ],
    ),
    ...of('lag', ({ tail, reverse }) => {
      const side = phase === 'cutover' ? reverse : phase !== 'final' && tail?.backfilled ? tail : undefined;
      const way = phase === 'cutover' ? 'to' : 'from';
      return [
        isLate(side?.lagMs) &&
          !side?.problem &&
          `replication ${way} Consul is ${Math.round((side?.lagMs ?? 0) / 1000)} s behind`,
      ];
    }),
  ];
}

function leftOutLines(leftOut: UncopiedKeys | undefined): readonly string[] {
  if (leftOut === undefined || leftOut.count === 0) return [];
  const names = leftOut.some.map(({ key }) => JSON.stringify(key)).join(', ');
  return [
    `Consul refuses the name of ${count(leftOut.count, 'key')}, which its snapshots and a rollback therefore lack${names && `: ${names}`}. Rename or delete each`,
  ];
}

function uncopiedLines(tail: RuleStatus['tail'], reverse: RuleStatus['reverse']): readonly string[] {
  const uncopied = tail?.uncopied ?? reverse?.uncopied;
  return uncopied && uncopied.count > 0 ? [uncopiedText(uncopied)] : [];
}

export function isSet(text: string | null | undefined): boolean {
  return text !== null && text !== undefined;
}

export function shownPrefix(prefix: string): string {
  return prefix === '' ? '(all)' : printable(prefix);
}
