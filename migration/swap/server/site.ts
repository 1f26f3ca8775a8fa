import { connect } from 'node:net';
import { z } from 'zod';
import { readMesh } from '../../consul/read/inventory.ts';
import { blocks, loses, note, type Finding } from '../findings.ts';
import type { Api } from './api.ts';

export interface Member {
  readonly name: string;
  readonly address: string;
  readonly gossipPort: number;
}

/** One datacenter of Consul. */
export interface Site {
  /** Raft's voters, with the leader last. */
  readonly servers: readonly Member[];
  readonly hosts: readonly Member[];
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
const aliveStatus = 1;
const roundTripMsMax = 10;

/** Needs `operator:read` and `node:read`. @throws StartupError */
export async function readSite(consul: Api): Promise<Site> {
  const { Servers } = await consul.json('/v1/operator/raft/configuration', raftForm);
  const members = (await consul.json('/v1/agent/members', membersForm))
    .filter(({ Status }) => Status === aliveStatus)
    .map(({ Name: name, Addr: address, Port: gossipPort, Tags }) => ({ name, address, gossipPort, ...Tags }))
    .toSorted((a, b) => a.name.localeCompare(b.name));
  const voters = Servers.filter(({ Voter }) => Voter).toSorted((a, b) => Number(a.Leader) - Number(b.Leader));
  const servers = voters.flatMap(({ Node }) => members.find(({ name }) => name === Node) ?? []);
  const unfit = Servers.filter(({ Node }) => !servers.some(({ name }) => name === Node));
  const datacenters = await consul.json('/v1/catalog/datacenters', z.array(z.string()));
  const mesh = await readMesh(consul);
  const apartMs = await distanceMs(voters.map(({ Address }) => new URL(`tcp://${Address}`)));
  const findings = [
    unfit.length > 0 &&
      blocks(
        `Consul's servers must all be alive and vote: start or remove ${unfit.map(({ Node }) => Node).join(', ')}`,
      ),
    ![1, 3, 5].includes(Servers.length) &&
      blocks(`Consul has ${Servers.length} servers, and a migration in place needs 1, 3 or 5`),
    datacenters.length > 1 &&
      blocks(`Consul is a federation of ${datacenters.join(', ')}, which needs separate gateways`),
    mesh.found.length > 0 &&
      blocks(
        `Consul has ${mesh.found.map(({ sort }) => sort).join(' and ')}, and the gateways have no service mesh`,
      ),
    mesh.unread.length > 0 && note(`the service mesh could not be checked: ${mesh.unread.join('; ')}`),
    apartMs > roundTripMsMax &&
      loses(
        `Consul's servers are ${Math.round(apartMs)} ms apart. In place they become one group, so writes still cross the WAN: use separate gateways in each region`,
      ),
  ].filter((each) => each !== false);
  return { servers, hosts: members.filter(({ role }) => role === 'node'), findings };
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
