import type { SessionRenewals } from '../../../compat/fleet/session-renewals.ts';
import { assert, must } from '../../../src/kernel/assert.ts';
import { planGroup } from '../../../src/node/groups/group-forming.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import type { SessionValue } from '../../../src/state/values.ts';
import { check } from '../../node/machine.ts';
import type { SimGateway } from './gateway.ts';
import { lose } from './lose.ts';
import { QuietFleet } from './quiet-fleet.ts';
import { Rng } from './rng.ts';
import { contextOf, simHttp, type SimHttp } from './sim-http.ts';
import { VirtualTime } from './virtual-time.ts';

export const [eu, us, ap] = [0, 1, 2];

/** Three regions with three gateways each, and real renewals. eu owns the root zone, us owns `us/`, and ap owns `ap/`. */
export class ThreeRegions {
  readonly quiet: QuietFleet;
  /** By region: the id of its group, or of its first gateway. */
  readonly owners: string[] = [];
  /** To be called at the end. */
  readonly close: () => void;
  readonly #time: VirtualTime;
  #generation = 0;

  private constructor(quiet: QuietFleet) {
    this.quiet = quiet;
    this.#time = new VirtualTime(quiet.fleet.queue);
    this.close = this.#time.install();
    for (const gateway of quiet.fleet.up) this.#serveRenewals(gateway);
  }

  static async start(hasGroup: readonly boolean[] = [true, true, true], seed = '1'): Promise<ThreeRegions> {
    const world = new ThreeRegions(await QuietFleet.start(9, 3, seed));
    for (const region of [eu, us, ap])
      world.owners.push(hasGroup[region] ? await world.createGroup(region) : world.quiet.at(region).nodeId);
    await world.quiet.pass(3000);
    for (const [region, prefix] of ['', 'us/', 'ap/'].entries()) await world.delegate(prefix, region);
    return world;
  }

  async createGroup(region: number): Promise<string> {
    const { swim, replica } = this.quiet.at(region).process.machine;
    const id = `99999999-9999-4999-8999-99999999999${region}`;
    const wish = { id, name: `r${region}`, servers: this.of(region).map(({ name }) => name), region: '' };
    const command = planGroup({ ...wish, members: swim.members(), groups: replica.groups });
    if (command.kind !== 'group-create') throw new Error(JSON.stringify(command));
    await this.quiet.do(this.quiet.at(region), command);
    return id;
  }

  /** The running gateways of a region. */
  of(region: number): SimGateway[] {
    return this.quiet.fleet.up.filter((each) => each.region === region);
  }

  /** The gateway that acts for a region's owner. */
  actor(region: number): SimGateway {
    return must(this.of(region).find(({ process }) => process.machine.actsFor(must(this.owners[region]))));
  }

  delegate(prefix: string, region: number): Promise<CommandOutcome> {
    const command = { kind: 'zone-delegate', prefix, toNodeId: must(this.owners[region]) } as const;
    return this.quiet.do(this.quiet.at(0), command);
  }

  /** Returns a function that repairs the cut. */
  cutOff(region: number): () => void {
    return this.quiet.fleet.network.cut((a, b) => (a.region === region) !== (b.region === region));
  }

  restart(gateway: SimGateway): void {
    this.quiet.fleet.restart(gateway);
    this.#serveRenewals(gateway);
  }

  /** The gateway or group that keeps a session, as a gateway sees it. */
  ownerAt({ process, store }: SimGateway, session: string): string | undefined {
    const row = getSession(store, session);
    return row && process.machine.replica.writerOf(row);
  }

  /** The region of that owner. */
  regionAt(gateway: SimGateway, session: string): number | undefined {
    const ownerId = this.ownerAt(gateway, session);
    const name = ownerId && gateway.process.machine.groups.regionOf(ownerId);
    return name === undefined ? undefined : this.quiet.fleet.regionNames.indexOf(name);
  }

  /** Resolves as a client's renewal at that gateway does. */
  renewing(gateway: SimGateway, session: string): Promise<unknown> {
    return this.inProcess(gateway, async (its) => (await its.find(session)) ?? its.renew(session));
  }

  /** The HTTP API of a gateway's present process. */
  httpAt(gateway: SimGateway): SimHttp {
    const life = { gateway, run: gateway.run, rng: new Rng(`http ${++this.#generation}`) };
    gateway.enter = (work) => this.#time.run(life, work);
    const sessions = this.quiet.renewals(gateway);
    const context = { ...contextOf(life), sessions, sessionSearch: sessions };
    const http = simHttp(life, { context, onDefect: (error) => assert(false, String(error)) });
    return (...request) => this.inProcess(gateway, () => http(...request));
  }

  /** What a gateway writes when a host attaches to it. */
  attaching(host: string, home: number, status = 'passing'): Command {
    const node = { id: `${host}-id`, node: host, address: '10.9.9.9', taggedAddresses: null, meta: null };
    const health = { ...check(host, 'serfHealth', status), home: must(this.quiet.fleet.regionNames[home]) };
    const [entries, generation] = [{ node, services: [], checks: [] }, ++this.#generation];
    return { kind: 'attached-node', op: 'attach', entries, health, retagged: [], generation };
  }

  /** Runs code in a gateway's process. */
  inProcess<T>(gateway: SimGateway, work: (renewals: SessionRenewals) => T | Promise<T>): Promise<T> {
    const life = { gateway, run: gateway.run, rng: new Rng('') };
    return new Promise((resolve) => this.#time.run(life, () => resolve(work(this.quiet.renewals(gateway)))));
  }

  #serveRenewals(gateway: SimGateway): void {
    gateway.process.services.renewSession = (id) => this.inProcess(gateway, (its) => its.renewForPeer(id));
  }
}

/** A session that expires 20 s after its last renewal. */
export function creating(id: string, node: string, fields: Partial<SessionValue> = {}): Command {
  const session = { id, name: '', node, ttl: '10s', nodeChecks: [], serviceChecks: [], lockDelayNs: 0 };
  return { kind: 'session-create', session: { ...session, behavior: 'release', ...fields } };
}

/** The gateways get no log entry that contains the text, until the returned function is called. */
export function withhold(gateways: readonly SimGateway[], text: string): () => void {
  let isOn = true;
  lose(
    gateways,
    ({ family, body }) =>
      isOn && family === 'replication' && JSON.stringify(body, withoutValues).includes(text),
  );
  return () => void (isOn = false);
}

const withoutValues = (name: string, value: unknown): unknown => (name === 'value' ? undefined : value);
