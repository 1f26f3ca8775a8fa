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
  /** Of the migration token. */
  readonly accessor: string | undefined;
}

export interface Script {
  readonly path: string;
  readonly text: string;
  /** The steps that it makes. */
  readonly kinds: ReadonlySet<Step['kind']>;
}

type Role = 'server' | 'gateway' | 'consul' | 'host';
type Row = Machine & { readonly role: Role; readonly datacenter: string };

/** Only such an address is given to ssh, which passes it on to a shell in a ProxyCommand. */
export function isPlainAddress(address: string): boolean {
  return /^[A-Za-z0-9:][A-Za-z0-9.:_-]*$/.test(address);
}

/** Two for a migration, and one for new regions. */
export function scriptsOf(steps: readonly Step[], basis: ScriptBasis): readonly Script[] {
  const fleet = steps.flatMap((step) => ('fleet' in step ? step.fleet : []))[0];
  if (fleet === undefined) return [];
  const made = steps.filter((step) => callsOf(step, basis).length > 0);
  const ends = steps.filter((step): step is StepOf<'finish'> => step.kind === 'finish');
  const isInPlace = steps.some(({ kind }) => kind === 'start-beside-servers');
  const regions = steps.flatMap((step) => (step.kind === 'name-gateways' ? step.region.name : []));
  const script = (name: string, about: string, rows: readonly Row[], calls: readonly string[]) => ({
    path: join(basis.directory, name),
    text: [
      ...heading(about, rows, isInPlace ? undefined : fleet, basis),
      ...body(calls),
      basis.functions,
      'run "$@"',
      '',
    ].join('\n'),
  });
  const first = {
    ...script(
      ends.length > 0 ? 'swap.sh' : `add-${regions.join('-')}.sh`,
      ends.length > 0
        ? 'Starts the gateways, brings them to local-reads, swaps the hosts, and compares the reports.'
        : 'Starts the gateways of a new region.',
      made.flatMap((step) => rowsOf(step, fleet)),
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
  const rows = ends.flatMap(({ fleet: { datacenter }, servers, hosts }) => [
    ...servers.map((each) => ({ ...each, role: isInPlace ? 'server' : 'consul', datacenter }) as const),
    ...hosts.map((each) => ({ ...each, role: 'host', datacenter }) as const),
  ]);
  const calls = [
    'check_machines finish',
    ...ends.flatMap(({ from }) =>
      from === undefined ? [] : ['check_consul_is_unneeded', ...from].join(' '),
    ),
    "ask 'Turn Consul off for good, and let consul.service run Grapevine?'",
    ...ends.flatMap(({ fleet: { datacenter } }) =>
      (isInPlace ? ['finish_servers', 'finish_hosts'] : ['finish_hosts', 'stop_consul']).map((name) =>
        call(name, datacenter),
      ),
    ),
    ...(basis.accessor === undefined ? [] : [call('name_token', basis.accessor)]),
  ];
  const about = 'After "grapevine migrate finish": stops Consul, and lets consul.service run Grapevine.';
  return [first, { ...script('finish.sh', about, rows, calls), kinds: new Set() }];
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

/** `fleet`: undefined in place, where commands go to a server's own socket. */
function heading(
  about: string,
  rows: readonly Row[],
  fleet: Fleet | undefined,
  { hasAcls, tokenFile }: ScriptBasis,
): readonly string[] {
  const flags = fleet?.flags.filter((flag) => !flag.startsWith('-token='));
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
    '# Role, datacenter, address and name. To leave a host out, delete its line.',
    'all_machines() {',
    "  cat <<'END'",
    ...rows.map(({ role, datacenter, address, name }) =>
      [role, datacenter, address, terminalText(shownKey(name))].join(' ').trimEnd(),
    ),
    'END',
    '}',
    '',
    '# gateways DATACENTER WORD...: sends a command to the gateways.',
    'gateways() {',
    ...(flags === undefined
      ? ['  at_server "$@"']
      : ['  shift', `  ${['grapevine "$@"', ...flags].join(' ')}`]),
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
      return [call('save_first_report', step.fleet.datacenter)];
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
