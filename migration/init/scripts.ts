import { join, relative } from 'node:path';
import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import { shellWord, shownKey, terminalText } from '../../compat/text/format.ts';
import {
  gatewayPortsText,
  nameGatewaysText,
  onlyServerText,
  pointText,
  restartText,
  serverPortsText,
  withoutAddress,
  type PrintedStep,
} from './printed-steps.ts';
import type { Fleet, Machine, Step, StepOf } from './way.ts';

// The steps of a migration for the shell. A script has its machines as a table, its steps as calls, and then the functions of
// bin/script-functions.sh. It has no secret: it reads the gateways' files when it runs, and the operator's token from the environment.

export interface ScriptBasis {
  /** Where the scripts go. */
  readonly directory: string;
  /** The text of bin/script-functions.sh. */
  readonly functions: string;
  readonly hasAcls: boolean;
  /** What the operator gave as -token-file. */
  readonly tokenFile: string | undefined;
  /** The accessor ID of the migration token. */
  readonly accessor: string | undefined;
}

export interface Script {
  readonly path: string;
  readonly text: string;
  /** The steps that it makes. */
  readonly kinds: ReadonlySet<Step['kind']>;
}

type Role = 'server' | 'gateway' | 'consul' | '# consul' | 'host';
type Row = Machine & { readonly role: Role; readonly datacenter: string };

/** Only such an address is given to ssh, which forwards it to a shell in a ProxyCommand. */
export function isPlainAddress(address: string): boolean {
  return /^[A-Za-z0-9:][A-Za-z0-9.:_-]*$/.test(address);
}

/** For a migration: the one that swaps, the one that finishes, and the one that undoes. For new regions: one. */
export function scriptsOf(steps: readonly Step[], basis: ScriptBasis): readonly Script[] {
  const fleets = new Map(
    steps.flatMap((step) => ('fleet' in step ? [[step.fleet.datacenter, step.fleet]] : [])),
  );
  const [fleet] = fleets.values();
  if (fleet === undefined) return [];
  const made = steps.filter((step) => callsOf(step, basis).length > 0);
  const ends = steps.filter((step): step is StepOf<'finish'> => step.kind === 'finish');
  const isInPlace = steps.some(({ kind }) => kind === 'start-beside-servers');
  const regions = steps.flatMap((step) => (step.kind === 'name-gateways' ? step.region.name : []));
  const script = (name: string, about: string, rows: readonly Row[], calls: readonly string[]): Script => ({
    path: join(basis.directory, name),
    text: [
      ...heading(about, rows, basis),
      ...connections([...fleets.values()], isInPlace),
      ...body(calls),
      basis.functions,
      'run ${1+"$@"}',
      '',
    ].join('\n'),
    kinds: new Set(),
  });
  const endRows = ends.flatMap(({ fleet: { datacenter }, servers, hosts }) => [
    ...servers.map((each) => ({ ...each, role: isInPlace ? 'server' : 'consul', datacenter }) as const),
    ...hosts.map((each) => ({ ...each, role: 'host', datacenter }) as const),
  ]);
  // Listed, so that no script takes one of them for a new host.
  const untouched = endRows.flatMap((row) =>
    row.role === 'consul' ? { ...row, role: '# consul' as const } : [],
  );
  const rows = [...made.flatMap((step) => rowsOf(step, fleet)), ...untouched];
  const first = {
    ...script(
      ends.length > 0 ? 'swap.sh' : `add-${regions.join('-')}.sh`,
      ends.length > 0
        ? 'Starts the gateways, brings them to local-reads, swaps the hosts, and compares the reports.'
        : 'Starts the gateways of a new region.',
      rows,
      [
        `check_machines ${ends.length > 0 ? 'swap' : 'add'}`,
        ...steps.flatMap(warningsOf).map((text) => call('say', text)),
        "ask 'Begin?'",
        ...made.flatMap((step) => callsOf(step, basis)),
      ],
    ),
    kinds: new Set(made.map(({ kind }) => kind)),
  };
  if (ends.length === 0) return [first];
  const inEach = (...names: readonly string[]): readonly string[] =>
    ends.flatMap(({ fleet: { datacenter } }) => names.map((name) => call(name, datacenter)));
  const { accessor } = basis;
  return [
    first,
    script(
      'finish.sh',
      'After "grapevine migrate finish": stops Consul, and lets consul.service run Grapevine.',
      endRows,
      [
        'check_machines finish',
        ...ends.flatMap(({ from, fleet: { datacenter } }) =>
          from === undefined ? [] : [call('check_consul_is_unneeded', datacenter), ...from].join(' '),
        ),
        "ask 'Turn Consul off for good, and let consul.service run Grapevine?'",
        ...(isInPlace
          ? inEach('finish_servers', 'add_new_hosts', 'finish_hosts')
          : inEach('add_new_hosts', 'finish_hosts', 'stop_consul')),
        ...(accessor === undefined ? [] : [call('name_token', fleet.datacenter, accessor)]),
      ],
    ),
    script(
      'undo.sh',
      'Before "grapevine migrate finish": rolls back, gives every machine back to Consul, and stops the gateways.',
      rows,
      [
        'check_machines undo',
        "ask 'Roll the migration back, and give these machines back to Consul?'",
        ...inEach('roll_back'),
        ...(isInPlace ? inEach('undo_hosts', 'undo_servers') : inEach('undo_hosts')),
        ...inEach('stop_gateways'),
        'name_leftovers',
        ...(accessor === undefined ? [] : [call('name_token_at_consul', accessor)]),
      ],
    ),
  ];
}

/** The commands of the steps, with each script in the place of those that it makes. */
export function commandsWith(
  [first, second]: readonly Script[],
  steps: readonly PrintedStep[],
): readonly string[] {
  if (first === undefined) return [];
  const run = ({ path }: Script): string => shellWord(path.includes('/') ? path : `./${path}`);
  const last = steps.findLastIndex(({ kind }) => kind === 'finish');
  return [
    run(first),
    ...steps.flatMap(({ kind, commands: [command], datacenter }, at) => [
      ...(first.kinds.has(kind) || command === undefined
        ? []
        : [datacenter === undefined ? command : `${command}    # on a server of ${datacenter}`]),
      ...(at === last && second !== undefined ? [run(second)] : []),
    ]),
  ];
}

const call = (name: string, ...words: readonly (string | number)[]): string =>
  [name, ...words.map((word) => shellWord(String(word)))].join(' ');

function heading(
  about: string,
  rows: readonly Row[],
  { hasAcls, tokenFile }: ScriptBasis,
): readonly string[] {
  return [
    '#!/bin/sh',
    `# ${about}`,
    '# Written by "grapevine migrate init". Run it where you ran that command. It needs ssh to each machine, and sudo there without a',
    '# password. You can interrupt it, and run it again. In a federation, arguments choose datacenters.',
    '#',
    '# Commands for other machines stand in single quotes.',
    '# shellcheck disable=SC2016',
    '',
    `has_acls=${hasAcls}`,
    ...(tokenFile === undefined ? [] : [`export CONSUL_HTTP_TOKEN_FILE=${shellWord(tokenFile)}`]),
    '',
    '# Role, datacenter, address and name. Hosts that join later are found. To leave a host out, put # before its line.',
    'all_machines() {',
    "  cat <<'END'",
    ...rows.map(({ role, datacenter, address, name }) =>
      [role, datacenter, address, terminalText(shownKey(name))].join(' ').trimEnd(),
    ),
    'END',
    '}',
    '',
  ];
}

/** How a script, and the operator who follows its advice, reach the gateways. In place, a script uses a server's own socket. */
function connections(fleets: readonly Fleet[], isInPlace: boolean): readonly string[] {
  const flags = (fleets[0]?.flags ?? []).filter((flag) => !flag.startsWith('-token='));
  return [
    '# gateways DATACENTER WORD...: sends a command to the gateways.',
    'gateways() {',
    ...(isInPlace ? ['  at_server "$@"'] : ['  shift', `  ${['grapevine "$@"', ...flags].join(' ')}`]),
    '}',
    '',
    '# at_url URL COMMAND [OPERAND...]: sends a command to one new gateway.',
    'at_url() {',
    '  url=$1 words=$2',
    '  shift 2',
    '  # shellcheck disable=SC2086',
    `  ${['grapevine $words -http-addr="$url"', ...withoutAddress(flags), '${1+"$@"}'].join(' ')}`,
    '}',
    '',
    '# typed DATACENTER COMMAND: prints a command for the gateways as the operator must type it.',
    'typed() {',
    '  case $1 in',
    ...fleets.map(({ datacenter, flags: own, typedAt }) => {
      const end = `${['', ...own].join(' ')}"${typedAt === undefined ? '' : ` on a server of ${datacenter}`}`;
      return `    ${shellWord(datacenter)}) say "\\"grapevine $2"${shellWord(end)} ;;`;
    }),
    '  esac',
    '}',
    '',
  ];
}

const body = (calls: readonly string[]): readonly string[] => [
  'steps() {',
  ...calls.map((each) => `  ${each}`),
  '}',
  '',
];

function rowsOf(step: Step, { datacenter }: Fleet): readonly Row[] {
  if (step.kind === 'start-beside-servers') return step.servers.map((each) => ({ ...each, role: 'server' }));
  if (step.kind === 'start-gateways')
    return step.gateways.map(({ address }) => ({ role: 'gateway', datacenter, address, name: 'new' }));
  if (step.kind !== 'swap-hosts') return [];
  return step.hosts.map((each) => ({ ...each, role: 'host', datacenter: step.fleet.datacenter }));
}

/** What the operator must know before the script begins. */
function warningsOf(step: Step): readonly string[] {
  if (step.kind === 'start-beside-servers')
    return [serverPortsText(step), `Consul restarts once on each server. ${restartText}`];
  if (step.kind === 'take-ports' && step.servers.length === 1)
    return [`In ${step.fleet.datacenter}: ${onlyServerText}`];
  return step.kind === 'start-gateways' ? [gatewayPortsText(step)] : [];
}

/** Empty: the operator types this step. */
function callsOf(step: Step, { directory }: ScriptBasis): readonly string[] {
  const beside = (file: string): string => relative(directory, file);
  switch (step.kind) {
    case 'start-beside-servers':
      return [
        ...(step.needsCertificate
          ? []
          : [call('ask_about_firewall', step.rpcPort + hostPortOffset, step.rpcPort)]),
        ...new Set(
          step.servers.map(({ datacenter, file }) => call('start_beside_servers', datacenter, beside(file))),
        ),
      ];
    case 'take-ports':
      return [call('take_ports', step.fleet.datacenter)];
    case 'make-certificates':
      return [call('make_certificates', step.fleet.datacenter, step.domain)];
    case 'start-gateways':
      return step.gateways.map(({ address, file }) => call('start_gateway', address, beside(file)));
    case 'wait-for-gateways':
      return step.gateways.map(({ address, url }) =>
        url === undefined
          ? call('wait_for_member', step.fleet.datacenter, address)
          : call('wait_for_api', url),
      );
    case 'set-dns-token':
      return [call('set_dns_token', ...step.gateways.flatMap(({ url }) => url ?? []))];
    case 'make-groups':
      return step.regions.map(({ name, addresses }) =>
        call('make_group', step.fleet.datacenter, name, addresses.length),
      );
    case 'name-gateways':
      return [call('say', nameGatewaysText(step))];
    case 'read-plan':
      return [call('show_plan', step.fleet.datacenter), call('ask', `Now ${pointText}. Go on?`)];
    case 'serve-reads':
      return [call('serve_reads', step.fleet.datacenter)];
    case 'save-report':
      return ['add_new_hosts', 'save_first_report'].map((name) => call(name, step.fleet.datacenter));
    case 'swap-hosts':
      return [
        call('swap_hosts', step.fleet.datacenter, ...(step.file === undefined ? [] : [beside(step.file)])),
      ];
    case 'compare':
      return [call('compare_reports', step.fleet.datacenter)];
    case 'cut-over':
    case 'finish':
    case 'share':
    case 'follow':
    case 'add-regions':
    case 'move-zones':
      return [];
  }
}
