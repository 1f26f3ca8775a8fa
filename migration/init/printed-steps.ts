import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import { addRegionCommand } from '../../compat/incident/clients/cut-text.ts';
import { shellWord } from '../../compat/text/format.ts';
import { siteText } from './far-hosts.ts';
import type { Fleet, Step, StepOf } from './way.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

// The steps of a migration for people: a text, and the commands that they can type one by one.

/** What runs Consul's agents. Only consul.service lets a unit take their user and flags. */
export type Runner =
  | { readonly kind: 'systemd' | 'container' }
  | {
      readonly kind: 'supervisor';
      readonly name: string;
      readonly user: string;
      /** Consul's, on the server that was asked. They may have secrets. */
      readonly flags: readonly string[];
    };

export interface PrintedStep {
  readonly kind: Step['kind'];
  readonly text: string;
  readonly commands: readonly string[];
  /** Set in a federation, for a step in one datacenter. */
  readonly datacenter?: string;
}

type Printed = Pick<PrintedStep, 'text' | 'commands'>;
type Supervisor = Runner & { readonly kind: 'supervisor' };

const ownFile = '/etc/grapevine-agent.hcl';
const hostsShown = 10;

export function printedStep(step: Step, runner: Runner): PrintedStep {
  const { text, commands } = print(step, runner);
  const { kind } = step;
  if (!('fleet' in step) || step.fleet.typedAt === undefined) return { kind, text, commands };
  const { datacenter, typedAt } = step.fleet;
  const isOverSsh = kind === 'take-ports' || kind === 'swap-hosts';
  const where = isOverSsh ? `In ${datacenter}` : `On a server of ${datacenter}, such as ${typedAt}`;
  return { kind, text: `${where}: ${text}`, commands, datacenter };
}

export const grapevine = ({ flags }: Fleet, words: string): string =>
  ['grapevine', words, ...flags].join(' ');

/** The flags without those that name one server. */
export const withoutAddress = (flags: readonly string[]): readonly string[] =>
  flags.filter((flag) => !/^'?-(http-addr|tls-server-name)=/.test(flag));

/** The flags by which a command reaches one new gateway. */
const flagsFor = ({ flags }: Fleet, url: string): string =>
  [`-http-addr=${url}`, ...withoutAddress(flags)].join(' ');

const asRoot = (address: string, command: string): string => `ssh ${shellWord(address)} sudo ${command}`;

/** The file has secrets. Without -T, ssh's configuration could force a terminal, which would echo them. */
const sendFile = (address: string, flags: string, from: string, to: string): string =>
  `ssh -T ${shellWord(address)} sudo install ${flags} /dev/stdin ${to} < ${shellWord(from)}`;

function print(step: Step, runner: Runner): Printed {
  switch (step.kind) {
    case 'start-beside-servers':
      return startBesideServers(step, runner);
    case 'take-ports':
      return takePorts(step, runner);
    case 'make-certificates':
      return makeCertificates(step);
    case 'start-gateways':
      return {
        text: `Start the gateways. ${gatewayPortsText(step)}`,
        commands: step.gateways.flatMap(({ address, file }) => [
          installForGateway(address, file, 'gateway.hcl'),
          asRoot(address, 'systemctl enable --now grapevine'),
        ]),
      };
    case 'wait-for-gateways':
      return {
        text: 'Wait until each gateway has joined, and serves. Until then the command prints why it does not.',
        commands: step.gateways.map(({ address, url }) =>
          url === undefined
            ? `until ${grapevine(step.fleet, 'members')} | grep -F ${shellWord(` ${joinHostPort(address, 8301)} `)} | grep alive; do sleep 2; done`
            : `until grapevine catalog services ${flagsFor(step.fleet, url)} >/dev/null; do sleep 2; done`,
        ),
      };
    case 'set-dns-token':
      return {
        text: "Give DNS a token of your choice. These gateways get no default token, so clients that relied on that of Consul's servers need their own.",
        commands: step.gateways.map(
          ({ url = '' }) => `grapevine acl set-agent-token ${flagsFor(step.fleet, url)} dns "$DNS_TOKEN"`,
        ),
      };
    case 'make-groups':
      return {
        text: 'Make a group of each region right away. Hosts move to the nearest gateways by themselves, and until then their new sessions depend on one gateway.',
        commands: step.regions.flatMap(({ name, addresses: { length } }) => [
          grapevine(step.fleet, `group create -region=${shellWord(name)}`),
          ...(length > 3 ? [grapevine(step.fleet, `group resize ${shellWord(name)} ${length}`)] : []),
        ]),
      };
    case 'name-gateways':
      return { text: nameGatewaysText(step), commands: [] };
    case 'read-plan':
      return { text: `Read the plan. Then ${pointText}.`, commands: [grapevine(step.fleet, 'migrate plan')] };
    case 'serve-reads':
      return {
        text: 'Copy the data, and let the gateways serve the catalog and stale reads.',
        commands: [grapevine(step.fleet, 'migrate run -to local-reads')],
      };
    case 'save-report':
      return {
        text: 'Once clients have been active, save the report. It names hosts, services and keys, so do not pass it around.',
        commands: [`${grapevine(step.fleet, 'migrate report -json -reveal')} > before-swaps.json`],
      };
    case 'swap-hosts':
      return swapHosts(step, runner);
    case 'compare':
      return {
        text: 'Once every kind of client has been active, compare. The diff names whoever fares worse.',
        commands: [
          `${grapevine(step.fleet, 'migrate report -json -reveal')} > before-cutover.json`,
          'grapevine report diff before-swaps.json before-cutover.json',
        ],
      };
    case 'cut-over':
      return {
        text: 'Compare both sides for 30 minutes, and cut over. It asks first, and "grapevine migrate run -to local-reads" rolls back.',
        commands: [grapevine(step.fleet, 'migrate run -to cutover -evidence 30m')],
      };
    case 'finish':
      return {
        text: finishText(step, runner),
        commands: [grapevine(step.fleet, ['migrate finish', ...(step.from ?? [])].join(' '))],
      };
    case 'share':
      return {
        text: 'If you choose to, offer all services to the other datacenters. Their ACLs still apply to every read.',
        commands: [grapevine(step.fleet, 'share -services')],
      };
    case 'follow':
      return {
        text: 'Keep a copy of the services of the other datacenters. DNS, failover queries and reads with ?stale or ?cached then survive a cut.',
        commands: [grapevine(step.fleet, 'follow -all -services')],
      };
    case 'add-regions':
      return {
        text:
          `These hosts still depend on the gateways of another region: ${step.sites.map(siteText).join('; ')}. ` +
          'Give each such place three new machines, and fill in a name and their addresses. The command prints the remaining steps.',
        commands: step.sites.map(() => grapevine(step.fleet, addRegionCommand.replace('grapevine ', ''))),
      };
    case 'move-zones':
      return {
        text:
          'Give keys and locks to the regions that use them. Sessions follow by themselves. A host then reads the keys of other regions ' +
          'from a copy, which lags by about the delay between them, and ?consistent covers the catalog of its own region only. ' +
          'The status says what a cut would still cost each region.',
        commands: [grapevine(step.fleet, 'migrate zones -apply'), grapevine(step.fleet, 'status')],
      };
  }
}

export const pointText = 'point load balancers, name servers, monitors and backup jobs at the gateways';

export const restartText =
  'From then on, systemd refuses "systemctl restart consul" on a swapped machine until the last step: let your automation run "systemctl reload consul".';

export const onlyServerText = 'With one server, Consul then has no leader for up to 10 s.';

export function serverPortsText({ gossipPorts, wanPorts, rpcPort }: StepOf<'start-beside-servers'>): string {
  const abroad =
    wanPorts && ` within a datacenter, and on port ${wanPorts} of their WAN addresses between datacenters`;
  return (
    `The servers must reach each other on port ${gossipPorts}${abroad ?? ''}, by TCP and UDP. ` +
    `Hosts attach on TCP port ${rpcPort + hostPortOffset}, which has the TLS settings of Consul's port ${rpcPort}: give both the same firewall rules.`
  );
}

export function gatewayPortsText({ gossipPorts, hostPort }: StepOf<'start-gateways'>): string {
  return `All gateways must reach each other on the ports ${gossipPorts}, by TCP and UDP. Hosts must reach them on port ${hostPort}.`;
}

/** Running hosts learn of a region by themselves. A new one knows only what its files name. */
export function nameGatewaysText({ region: { name, addresses } }: StepOf<'name-gateways'>): string {
  return (
    `Add ${addresses.map((address) => JSON.stringify(address)).join(', ')} to retry_join in the files that hosts in ${name} get, ` +
    `or their URLs to grapevine.gateways if those files have that key. Otherwise no new host can start while ${name} is cut off. ` +
    'Running hosts need no restart.'
  );
}

/** Only root may read the copy, until the agent's unit gives it to the group of Consul's unit. */
function installOwnFile(address: string, from: string, owner?: string): string {
  const flags = owner === undefined ? '-D' : `-o ${shellWord(owner)} -D`;
  return sendFile(address, `${flags} -m 600`, from, ownFile);
}

function installForGateway(address: string, from: string, name: string): string {
  return sendFile(address, '-D -m 640 -g grapevine', from, `/etc/grapevine.d/${name}`);
}

function swapCommand({ flags }: Supervisor): string {
  const words = flags.map((word, at) =>
    /^--?(encrypt|hcl)$/.test(flags[at - 1] ?? '')
      ? 'VALUE'
      : word.replace(/^(--?(?:encrypt|hcl)=).*/s, '$1VALUE'),
  );
  return ['grapevine swap', ...words.map(shellWord), `-config-file=${ownFile}`].join(' ');
}

function startBesideServers(step: StepOf<'start-beside-servers'>, runner: Runner): Printed {
  const text = `Start a gateway beside each server. Consul is not touched. ${serverPortsText(step)}`;
  if (runner.kind !== 'supervisor')
    return {
      text,
      commands: step.servers.flatMap(({ address, file }) => [
        installOwnFile(address, file),
        asRoot(address, 'systemctl start grapevine-agent'),
      ]),
    };
  return {
    text:
      `${text} Consul runs under ${runner.name}. The commands have its flags on this server: change those that differ on the others. ` +
      `After the copy, give each server a service that runs this as ${runner.user}, in Consul's working directory: ${swapCommand(runner)}`,
    commands: step.servers.map(({ address, file }) => installOwnFile(address, file, runner.user)),
  };
}

function takePorts({ servers }: StepOf<'take-ports'>, runner: Runner): Printed {
  const text =
    'Give the client ports to the gateways, one server at a time. Consul restarts on loopback, and "grapevine swap -undo" reverses that.' +
    (servers.length === 1 ? ` ${onlyServerText}` : '');
  if (runner.kind !== 'supervisor')
    return {
      text: `${text} ${restartText}`,
      commands: servers.map(({ address }) => asRoot(address, 'grapevine swap -take-ports')),
    };
  const command = shellWord(`sudo -u ${shellWord(runner.user)} ${swapCommand(runner)} -take-ports`);
  return {
    text: `${text} Each command prints a flag for Consul's service, and how to restart it. Until the finish, send reloads to the gateway's service, which also reloads Consul.`,
    commands: servers.map(({ address }) => `ssh ${shellWord(address)} ${command}`),
  };
}

function swapHosts({ hosts, file }: StepOf<'swap-hosts'>, runner: Runner): Printed {
  if (runner.kind === 'container')
    return {
      text:
        `Replace the hosts' agents, one at a time. Stop Consul's container, and start Grapevine's image with the same files and command, and with ${file} ` +
        `in /consul/config. That ends the host's sessions, and its programs must register again. For a host with consul.service, see docs/light-agents.md.`,
      commands: [],
    };
  if (runner.kind === 'supervisor')
    return {
      text:
        `Swap the hosts. On each, keep ${runner.name} from starting Consul again${runner.name === 'runsv' ? ' ("sv once", and a file named down)' : ''}. ` +
        `Then add a service that runs "grapevine swap" as Consul's user, with the flags of Consul's agent${file === undefined ? '' : `, and -config-file for a copy of ${file}`}. ` +
        `Try it with -dry-run first, and from then on send reloads to that service. The swap ends the host's sessions: see "A plain swap" in docs/light-agents.md.`,
      commands: [],
    };
  const more =
    hosts.length > hostsShown
      ? ` These are ${hostsShown} of ${hosts.length}; the first script and deploy/ansible/swap.yml swap all.`
      : '';
  return {
    text: `Swap the hosts, in any order. They keep their names and locks.${more}`,
    commands: hosts
      .slice(0, hostsShown)
      .flatMap(({ address }) => [
        ...(file === undefined ? [] : [installOwnFile(address, file)]),
        asRoot(address, 'systemctl start grapevine-agent'),
      ]),
  };
}

function finishText({ datacenterRole, from }: StepOf<'finish'>, runner: Runner): string {
  if (from !== undefined) return 'When you no longer need a rollback, finish.';
  const text = {
    only: 'When you no longer need a rollback, finish on one of the servers. It prints the commands that turn Consul off.',
    primary: 'When no datacenter needs a rollback any more, finish here first.',
    secondary:
      'Finish right after that, since revoked tokens stay valid here until then. The last datacenter prints the commands that turn Consul off.',
  }[datacenterRole];
  return runner.kind === 'supervisor'
    ? `${text} Those are for systemd. In their place, stop Consul's service on each server, and keep ${runner.name} from starting it again.`
    : text;
}

function makeCertificates({ fleet: { datacenter }, domain, gateways }: StepOf<'make-certificates'>): Printed {
  const [authority, made] = [`${domain}-agent-ca`, `${datacenter}-server-${domain}-0`];
  return {
    text: `Make the certificates with Consul's CA, which the hosts trust. Put ${authority}.pem and ${authority}-key.pem into the current directory first.`,
    commands: gateways.flatMap(({ address }) => {
      const [directory, signer] = [`tls-${address}`, `-ca=../${authority}.pem -key=../${authority}-key.pem`];
      const files = {
        'ca.pem': `${authority}.pem`,
        'server.pem': `${directory}/${made}.pem`,
        'server-key.pem': `${directory}/${made}-key.pem`,
      };
      return [
        `(mkdir ${directory} && cd ${directory} && grapevine tls cert create -server -dc=${datacenter} -domain=${shellWord(domain)} ${signer} -additional-ipaddress=${address})`,
        ...Object.entries(files).map(([name, from]) => installForGateway(address, from, `tls/${name}`)),
      ];
    }),
  };
}
