import { join } from 'node:path';
import { joinHostPort } from '../../compat/config/ip-address.ts';
import { gossipPortOffset } from '../swap/server/server-files.ts';
import type { Member, Site, WanServer } from '../swap/server/site.ts';
import { addRegionSteps } from './far-hosts.ts';
import { apiServesHosts, hostPortText } from './hosts-way.ts';
import {
  asRoot,
  cutoverStep,
  hclList,
  hostSteps,
  ownFileCommand,
  type Basis,
  type Step,
  type Way,
} from './way.ts';

export interface Datacenter {
  readonly name: string;
  readonly site: Site;
}

/** `datacenters`: those that are migrated in place, the primary first. `wan`: the servers of all datacenters. */
export interface Federation {
  readonly datacenters: readonly Datacenter[];
  readonly wan: readonly WanServer[];
}

/**
 * One file for all servers of a datacenter. Each gateway takes the rest from its server's files. `flags`: those by which Consul was
 * reached.
 */
export function inPlace(basis: Basis, flags: readonly string[], federation?: Federation): Way {
  const { datacenters, wan } = federation ?? {
    datacenters: [{ name: basis.datacenter, site: basis.site }],
    wan: [],
  };
  const fileOf = (name: string): string =>
    join(basis.directory, federation ? name : '', 'grapevine-agent.hcl');
  const grapevineIn =
    (name: string) =>
    (words: string): string =>
      ['grapevine', words, ...(name === basis.datacenter ? flags : [])].join(' ');
  /** `finish` reaches Consul on loopback, and so all commands for a datacenter are typed on one of its servers. */
  const inEach = (stepsOf: (datacenter: Datacenter) => readonly Step[]): readonly Step[] =>
    datacenters.flatMap((datacenter) =>
      stepsOf(datacenter).map((step) => {
        if (federation === undefined) return step;
        const { name, site } = datacenter;
        const isLocal = step.commands.some((command) => command.startsWith('grapevine '));
        const where = isLocal ? `On a server of ${name}, such as ${site.servers[0]?.address}` : `In ${name}`;
        return { ...step, text: `${where}: ${step.text}`, datacenter: name };
      }),
    );
  const lanPorts =
    portsOf(datacenters.flatMap(({ site }) => site.servers)) || "Consul's ports.serf_lan plus 10";
  // Another datacenter's settings are not known here, and a run there must write the same files.
  const needsListener = ({ site }: Datacenter): boolean =>
    site.hosts.length > 0 && (federation !== undefined || !apiServesHosts(basis.fields));
  const steps = [
    {
      text:
        `Start a gateway beside each server. Consul is not touched. The servers must reach each other on port ${lanPorts}` +
        `${federation ? ` within a datacenter, and on port ${portsOf(wan)} of their WAN addresses between datacenters` : ''}, by TCP and UDP.` +
        (datacenters.some(needsListener) ? ` ${hostPortText(basis.fields)}` : ''),
      commands: datacenters.flatMap(({ name, site }) =>
        site.servers.flatMap(({ address }) => [
          ownFileCommand(address, fileOf(name)),
          asRoot(address, 'systemctl start grapevine-agent'),
        ]),
      ),
    },
    ...inEach(({ name, site }) => [takePortsStep(site), ...hostSteps(site, grapevineIn(name))]),
    ...inEach(({ name }) => [cutoverStep(grapevineIn(name))]),
    ...inEach(({ name }) => [
      { text: finishText(datacenters, name), commands: [grapevineIn(name)('migrate finish')] },
    ]),
    ...(federation === undefined
      ? []
      : [
          ...inEach(({ name }) => [{ text: sharingText, commands: [grapevineIn(name)('share -services')] }]),
          ...inEach(({ name }) => [
            { text: followingText, commands: [grapevineIn(name)('follow -all -services')] },
          ]),
        ]),
    ...addRegionSteps(basis.farPlaces, grapevineIn(basis.datacenter)),
  ];
  return {
    files: new Map(
      datacenters.map((each) => [fileOf(each.name), fileLines(basis, each, wan, needsListener(each))]),
    ),
    steps,
  };
}

function fileLines(
  { gossipKey, token }: Basis,
  { name, site }: Datacenter,
  wan: readonly WanServer[],
  hasListener: boolean,
): readonly string[] {
  const isFederated = wan.length > 0;
  // A gateway joins an address at its own port. So a run in another datacenter, which cannot see these ports, writes the same file.
  const isOnePort = new Set(site.servers.map(({ gossipPort }) => gossipPort)).size === 1;
  const peers = site.servers.map((server) =>
    isFederated && isOnePort ? server.address : gossipAddress(server),
  );
  const abroad = wan.filter(({ datacenter }) => datacenter !== name).map(gossipAddress);
  return [
    `# /etc/grapevine-agent.hcl on each of Consul's servers${isFederated ? ` in ${name}` : ''}. It has secrets, and belongs on no other machine.`,
    ...(isFederated ? [`datacenter       = "${name}"`] : []),
    'server           = true',
    'bootstrap        = false',
    `bootstrap_expect = ${site.servers.length}`,
    `retry_join       = ${hclList(peers.length > 1 ? peers.toSorted() : [])}`,
    ...(isFederated ? [`retry_join_wan   = ${hclList(abroad.toSorted())}`] : []),
    `encrypt          = "${gossipKey}"`,
    `grapevine { region = "${name}", regional = true${hasListener ? ', listen_for_hosts = true' : ''} }`,
    ...(token === '' ? [] : [`migration { token = "${token}" }`]),
  ];
}

function gossipAddress({ address, gossipPort }: Member): string {
  return gossipPort === undefined ? address : joinHostPort(address, gossipPort + gossipPortOffset);
}

function portsOf(servers: readonly Member[]): string {
  return [
    ...new Set(
      servers.flatMap(({ gossipPort }) => (gossipPort === undefined ? [] : gossipPort + gossipPortOffset)),
    ),
  ].join(', ');
}

export const restartText =
  ' From then on, systemd refuses "systemctl restart consul" on a swapped machine until the last step: let your automation run "systemctl reload consul".';

function takePortsStep({ servers }: Site): Step {
  return {
    text:
      'Give the client ports to the gateways, one server at a time. Consul restarts on loopback, and "grapevine swap -undo" reverses that.' +
      (servers.length === 1
        ? ' With one server, Consul then has no leader for about 10 s, so the command asks for -force.'
        : '') +
      restartText,
    commands: servers.map(({ address }) => asRoot(address, 'grapevine swap -take-ports')),
  };
}

function finishText([primary, ...others]: readonly Datacenter[], name: string): string {
  if (others.length === 0)
    return 'When you no longer need a rollback, finish on one of the servers. It prints the commands that turn Consul off.';
  return name === primary?.name
    ? 'When no datacenter needs a rollback any more, finish here first.'
    : 'Finish right after that, since revoked tokens stay valid here until then. The last datacenter prints the commands that turn Consul off.';
}

const sharingText =
  'If you choose to, offer all services to the other datacenters. Their ACLs still apply to every read.';
const followingText =
  'Keep a copy of the services of the other datacenters. DNS, failover queries and reads with ?stale or ?cached then survive a cut.';
