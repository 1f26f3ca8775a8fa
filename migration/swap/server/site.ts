import { connect } from 'node:net';
import { z } from 'zod';
import { readMesh, unusedEntriesText } from '../../consul/read/inventory.ts';
import { blocks, loses, note, type Finding } from '../findings.ts';
import type { Api } from '../../../compat/client/api.ts';
import type { Consul } from '../../consul/consul.ts';
import { readerOf } from '../agent-api.ts';

export interface Member {
  readonly name: string;
  readonly address: string;
  /** Undefined in another datacenter, which does not tell it. */
  readonly gossipPort: number | undefined;
}

/** A server of Consul, with its WAN address. */
export interface WanServer extends Member {
  readonly gossipPort: number;
  readonly datacenter: string;
}

/** One datacenter of Consul. */
export interface Site {
  /** Raft's voters, with the leader last. */
  readonly servers: readonly Member[];
  readonly hosts: readonly Member[];
  /** Hosts that are down, and have not left. */
  readonly failedHosts?: readonly Member[];
  /** What speaks against a migration in place. */
  readonly findings: readonly Finding[];
}

const raftForm = z.object({
  Servers: z.array(
    z.object({ Node: z.string(), Address: z.string(), Voter: z.boolean(), Leader: z.boolean() }),
  ),
});
const membersForm = z.array(
  z.object({
    Name: z.string(),
    Addr: z.string(),
    Port: z.number(),
    Status: z.number(),
    Tags: z.object({ role: z.string() }),
  }),
);
const [aliveStatus, failedStatus] = [1, 4];
const roundTripMsMax = 10;

const wanForm = z.array(
  z.object({
    Name: z.string(),
    Addr: z.string(),
    Port: z.number(),
    Status: z.number(),
    Tags: z.object({ dc: z.string() }),
  }),
);
const nodesForm = z.array(z.object({ Node: z.string(), Address: z.string() }));
const checksForm = z.array(z.object({ Node: z.string(), CheckID: z.string(), Status: z.string() }));
const leftStatus = 3;

type Raft = z.infer<typeof raftForm>['Servers'];

/** The datacenter of the agent that is asked. Needs `operator:read` and `node:read`. @throws StartupError */
export async function readSite(consul: Api): Promise<Site> {
  const { Servers } = await consul.checked('/v1/operator/raft/configuration', raftForm);
  const members = await liveMembers(consul);
  const hosts = new Set(members.flatMap(({ name, role }) => (role === 'node' ? name : [])));
  const site = {
    ...(await siteOf(readerOf(consul), Servers, members, ({ name }) => hosts.has(name))),
    failedHosts: (await liveMembers(consul, failedStatus)).filter(({ role }) => role === 'node'),
  };
  const apartMs = await distanceMs(
    Servers.filter(({ Voter }) => Voter).map(({ Address }) => new URL(`tcp://${Address}`)),
  );
  if (!(apartMs > roundTripMsMax)) return site;
  const apart = loses(
    `Consul's servers are ${Math.round(apartMs)} ms apart. In place they become one group, so writes still cross the WAN: use separate gateways in each region`,
  );
  return { ...site, findings: [...site.findings, apart] };
}

/** The live members of the agent's datacenter. `role` is `node` for a host, and `consul` for a server. @throws StartupError */
export async function liveMembers(
  consul: Api,
  status = aliveStatus,
): Promise<readonly (Member & { readonly role: string })[]> {
  return (await consul.checked('/v1/agent/members', membersForm))
    .filter(({ Status }) => Status === status)
    .map(({ Name: name, Addr: address, Port: gossipPort, Tags }) => ({ name, address, gossipPort, ...Tags }));
}

/** Another datacenter of a federation, by its catalog. The distances of its servers are not measured. @throws StartupError */
export async function readDatacenter(consul: Api, name: string): Promise<Site> {
  const there = (path: string): string =>
    `${path}${path.includes('?') ? '&' : '?'}dc=${encodeURIComponent(name)}`;
  const { Servers } = await consul.checked(there('/v1/operator/raft/configuration'), raftForm);
  const checks = await consul.checked(
    there(`/v1/health/state/any?filter=${encodeURIComponent('CheckID == "serfHealth"')}`),
    checksForm,
  );
  const agents = new Map(
    checks.flatMap(({ Node, CheckID, Status }) =>
      CheckID === 'serfHealth' ? [[Node, Status] as const] : [],
    ),
  );
  const members = (await consul.checked(there('/v1/catalog/nodes'), nodesForm))
    .filter(({ Node }) => agents.has(Node))
    .map(({ Node, Address }) => {
      // With `translate_wan_addrs` the catalog shows WAN addresses, and gateways gossip at those of Raft.
      const raft = Servers.find((server) => server.Node === Node)?.Address;
      const address =
        raft === undefined ? Address : new URL(`tcp://${raft}`).hostname.replaceAll(/[[\]]/g, '');
      return { name: Node, address, gossipPort: undefined };
    });
  const asked = readerOf(consul, there);
  const isHost = (member: Member): boolean => !Servers.some(({ Node }) => Node === member.name);
  const isAlive = (member: Member): boolean => agents.get(member.name) === 'passing';
  return {
    ...(await siteOf(asked, Servers, members.filter(isAlive), isHost)),
    failedHosts: members.filter((member) => isHost(member) && !isAlive(member)),
  };
}

/** The servers of all datacenters that have not left. Only a server knows them. @throws StartupError */
export async function readWan(consul: Api): Promise<readonly WanServer[]> {
  return (
    (await consul.checked('/v1/agent/members?wan=1', wanForm.nullable()))?.flatMap(
      ({ Name, Addr, Port, Status, Tags }) =>
        Status === leftStatus ? [] : { name: Name, address: Addr, gossipPort: Port, datacenter: Tags.dc },
    ) ?? []
  );
}

async function siteOf(
  consul: Pick<Consul, 'ask'>,
  raft: Raft,
  alive: readonly Member[],
  isHost: (member: Member) => boolean,
): Promise<Site> {
  const members = alive.toSorted((a, b) => a.name.localeCompare(b.name));
  const voters = raft.filter(({ Voter }) => Voter).toSorted((a, b) => Number(a.Leader) - Number(b.Leader));
  const servers = voters.flatMap(({ Node }) => members.find(({ name }) => name === Node) ?? []);
  const unfit = raft.filter(({ Node }) => !servers.some(({ name }) => name === Node));
  const mesh = await readMesh(consul);
  const findings = [
    unfit.length > 0 &&
      blocks(
        `Consul's servers must all be alive and vote: start or remove ${unfit.map(({ Node }) => Node).join(', ')}`,
      ),
    ![1, 3, 5].includes(raft.length) &&
      blocks(`Consul has ${raft.length} servers, and a migration in place needs 1, 3 or 5`),
    mesh.found.length > 0 &&
      blocks(
        `Consul has ${mesh.found.map(({ sort, names }) => `${sort} (${someOf(names)})`).join(' and ')}, and the gateways have no service mesh`,
      ),
    mesh.unusedEntries !== undefined && note(unusedEntriesText(someOf(mesh.unusedEntries))),
    mesh.unread.length > 0 && note(`the service mesh could not be checked: ${mesh.unread.join('; ')}`),
  ].filter((each) => each !== false);
  return { servers, hosts: members.filter(isHost), findings };
}

function someOf(names: readonly string[]): string {
  const shown = names.slice(0, 5).map((name) => JSON.stringify(name));
  return shown.join(', ') + (names.length > shown.length ? ` and ${names.length - shown.length} more` : '');
}

/** `shown`: reads a field of a server's `DebugConfig`. */
export function meshFederationFindings(shown: (field: string) => unknown): readonly Finding[] {
  return shown('ConnectMeshGatewayWANFederationEnabled') === true
    ? [
        blocks(
          "Consul's datacenters are joined through mesh gateways, and the gateways need direct connections between all servers",
        ),
      ]
    : [];
}

/** How much further from this machine the furthest server is than the nearest. A busy server makes Consul's coordinates too large. */
async function distanceMs(addresses: readonly URL[]): Promise<number> {
  const times: number[] = [];
  for (const address of addresses) {
    let bestMs = await connectMs(address);
    for (let n = 0; n < 9 && bestMs < Infinity; n += 1) bestMs = Math.min(bestMs, await connectMs(address));
    if (bestMs < Infinity) times.push(bestMs);
  }
  return Math.max(...times) - Math.min(...times);
}

function connectMs({ hostname, port }: URL): Promise<number> {
  return new Promise((resolve) => {
    const startMs = performance.now();
    const socket = connect({ host: hostname.replaceAll(/[[\]]/g, ''), port: Number(port), timeout: 1000 });
    const end = (ms: number): void => {
      socket.destroy();
      resolve(ms);
    };
    socket.once('connect', () => end(performance.now() - startMs));
    socket.once('timeout', () => end(Infinity)).once('error', () => end(Infinity));
  });
}
