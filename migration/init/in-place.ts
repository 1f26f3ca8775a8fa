import { join } from 'node:path';
import type { Fields } from '../consul/rules/settings-table.ts';
import { gossipPortOffset } from '../swap/server/server-files.ts';
import type { Member, Site, WanServer } from '../swap/server/site.ts';
import { addRegionSteps, hclList, hostSteps, type Basis, type Fleet, type Step, type Way } from './way.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

export interface Datacenter {
  readonly name: string;
  readonly site: Site;
}

/** `datacenters`: the datacenters that are migrated in place, the primary first. `wan`: the servers of all datacenters. */
export interface Federation {
  readonly datacenters: readonly Datacenter[];
  readonly wan: readonly WanServer[];
}

/**
 * One file for all servers of a datacenter. Each gateway takes the rest from its server's files. `flags`: the flags by which Consul was
 * reached.
 */
export function inPlace(basis: Basis, flags: readonly string[], federation?: Federation): Way {
  const { datacenters, wan } = federation ?? {
    datacenters: [{ name: basis.datacenter, site: basis.site }],
    wan: [],
  };
  const fileOf = (name: string): string =>
    join(basis.directory, federation ? name : '', 'grapevine-agent.hcl');
  /** `finish` reaches Consul on loopback, and so all commands for a datacenter are typed on one of its servers. */
  const fleetOf = ({ name, site }: Datacenter): Fleet => ({
    datacenter: name,
    flags: name === basis.datacenter ? flags : [],
    typedAt: federation && site.servers[0]?.address,
  });
  const inEach = (stepsOf: (fleet: Fleet, site: Site) => readonly Step[]): readonly Step[] =>
    datacenters.flatMap((each) => stepsOf(fleetOf(each), each.site));
  const roleOf = ({ datacenter }: Fleet) =>
    datacenters.length === 1 ? 'only' : datacenter === datacenters[0]?.name ? 'primary' : 'secondary';
  const steps: readonly Step[] = [
    {
      kind: 'start-beside-servers',
      servers: datacenters.flatMap(({ name, site }) =>
        site.servers.map((server) => ({ ...server, datacenter: name, file: fileOf(name) })),
      ),
      gossipPorts:
        portsOf(datacenters.flatMap(({ site }) => site.servers)) || "Consul's ports.serf_lan plus 10",
      wanPorts: federation && portsOf(wan),
      rpcPort: Number(basis.fields('ServerPort')),
      // The settings of a host, or of this datacenter, say nothing about the other servers.
      needsCertificate: federation === undefined && asksForCertificate(basis.fields),
    },
    ...inEach((fleet, site) => [
      { kind: 'take-ports', fleet, servers: site.servers },
      ...hostSteps(fleet, site),
    ]),
    ...inEach((fleet) => [{ kind: 'cut-over', fleet }]),
    ...inEach((fleet, { servers, hosts }) => [
      { kind: 'finish', fleet, datacenterRole: roleOf(fleet), from: undefined, servers, hosts },
    ]),
    ...(federation ? (['share', 'follow'] as const) : []).flatMap((kind) =>
      inEach((fleet) => [{ kind, fleet }]),
    ),
    ...addRegionSteps({ datacenter: basis.datacenter, flags }, basis.farSites),
  ];
  return {
    files: new Map(datacenters.map((each) => [fileOf(each.name), fileLines(basis, each, wan)])),
    steps,
  };
}

function asksForCertificate(fields: Fields): boolean {
  const names = ['TLS.InternalRPC.VerifyIncoming', 'VerifyIncoming', 'VerifyIncomingRPC'];
  return fields('ServerMode') === true && names.some((name) => fields(name) === true);
}

/** `where` and `ownPeers` are for containers, whose addresses change. */
export function fileLines(
  { gossipKey, token }: Basis,
  { name, site }: Datacenter,
  wan: readonly WanServer[],
  where = '/etc/grapevine-agent.hcl',
  ownPeers?: readonly string[],
): readonly string[] {
  const isFederated = wan.length > 0;
  // A gateway joins an address at its own port. So a run in another datacenter, which cannot see these ports, writes the same file.
  const isOnePort = new Set(site.servers.map(({ gossipPort }) => gossipPort)).size === 1;
  const peers =
    ownPeers ??
    site.servers.map((server) => (isFederated && isOnePort ? server.address : gossipAddress(server)));
  const abroad = wan.filter(({ datacenter }) => datacenter !== name).map(gossipAddress);
  return [
    `# ${where} on each of Consul's servers${isFederated ? ` in ${name}` : ''}. It has secrets, and belongs on no other machine.`,
    ...(isFederated ? [`datacenter       = "${name}"`] : []),
    'server           = true',
    'bootstrap        = false',
    `bootstrap_expect = ${site.servers.length}`,
    `retry_join       = ${hclList(peers.length > 1 ? peers.toSorted() : [])}`,
    ...(isFederated ? [`retry_join_wan   = ${hclList(abroad.toSorted())}`] : []),
    `encrypt          = "${gossipKey}"`,
    `grapevine { region = "${name}", regional = true, listen_for_hosts = true }`,
    ...(token === '' ? [] : [`migration { token = "${token}" }`]),
  ];
}

export function gossipAddress({ address, gossipPort }: Member): string {
  return gossipPort === undefined ? address : joinHostPort(address, gossipPort + gossipPortOffset);
}

function portsOf(servers: readonly Member[]): string {
  return [
    ...new Set(
      servers.flatMap(({ gossipPort }) => (gossipPort === undefined ? [] : gossipPort + gossipPortOffset)),
    ),
  ].join(', ');
}
