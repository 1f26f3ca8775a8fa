import { planGroup } from '../../../src/node/groups/group-forming.ts';
import type { SimGateway } from './gateway.ts';
import { QuietFleet } from './quiet-fleet.ts';
import type { SessionValue } from '../../../src/state/values.ts';

export function serversOf({ fleet }: QuietFleet, region: number): readonly SimGateway[] {
  return fleet.gateways.filter((_, i) => i % fleet.plan.regions === region);
}

/** Makes a group of each region's servers. That of region `n` owns `rn/`, and the first one the root zone too. */
export async function formGroups(quiet: QuietFleet): Promise<void> {
  const regions = Array.from({ length: quiet.fleet.plan.regions }, (_, n) => n);
  const idOf = (n: number): string => `99999999-0000-4000-8000-${String(n).padStart(12, '0')}`;
  const first = quiet.at(0);
  const { swim, replica } = first.process.machine;
  for (const n of regions) {
    const wish = {
      id: idOf(n),
      name: `r${n}`,
      servers: serversOf(quiet, n).map(({ name }) => name),
      region: '',
    };
    const create = planGroup({ ...wish, members: swim.members(), groups: replica.groups });
    if (create.kind !== 'group-create') throw new Error(JSON.stringify(create));
    await quiet.do(first, create);
  }
  await quiet.pass(3000);
  for (const n of regions)
    await quiet.do(first, { kind: 'zone-delegate', prefix: `r${n}/`, toNodeId: idOf(n) });
  await quiet.do(first, { kind: 'zone-delegate', prefix: '', toNodeId: idOf(0) });
  await quiet.pass(2000);
}

export async function regionsOfThree(regions: number): Promise<QuietFleet> {
  const quiet = await QuietFleet.start(3 * regions, regions);
  await formGroups(quiet);
  return quiet;
}

/** Cuts a region off from another one, or from all. Returns a function that repairs it. */
export function cutRegion(quiet: QuietFleet, region: number, from?: number): () => void {
  const inside = new Set<unknown>(serversOf(quiet, region));
  const others = new Set<unknown>(from === undefined ? quiet.fleet.gateways : serversOf(quiet, from));
  const isCut = (a: unknown, b: unknown): boolean => inside.has(a) && !inside.has(b) && others.has(b);
  return quiet.fleet.network.cut((a, b) => isCut(a, b) || isCut(b, a));
}

/** Creates a session at a server, and returns its id. Its group keeps it. */
export async function createSession(
  quiet: QuietFleet,
  server: SimGateway,
  n: number,
  over: Partial<SessionValue> = {},
): Promise<string> {
  const id = `55555555-0000-4000-8000-${String(n).padStart(12, '0')}`;
  const session: SessionValue = {
    id,
    node: server.name,
    name: '',
    lockDelayNs: 0,
    behavior: 'release',
    ttl: '',
    nodeChecks: [],
    serviceChecks: [],
    ...over,
  };
  const outcome = await quiet.do(server, { kind: 'session-create', session });
  if (outcome.kind !== 'session') throw new Error(JSON.stringify(outcome));
  return id;
}

/** As `grapevine { regional = true }`, until the process ends. */
export function makeRegional({ process }: SimGateway): void {
  Object.defineProperty(process.port, 'isRegional', { value: true });
}
