import { expect } from '@jest/globals';
import { Counter } from '../../../bench/drills/clients/counter.ts';
import { buildChecker } from '../../../bench/drills/clients/history.ts';
import { Ledger } from '../../../bench/drills/clients/ledger.ts';
import { electionsOfConsul, Observations, type Place } from '../../../bench/drills/clients/observations.ts';
import { SharedKeys } from '../../../bench/drills/clients/shared-keys.ts';
import { gateNames } from '../../../migration/gates/gates.ts';
import type { StatusBody } from '../../../migration/status.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { counterProblems } from '../../fleet/equal.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { type FleetGateway, FleetProcess } from '../../support/fleet-process.ts';
import { mostGates } from '../../support/skips.ts';
import { SourceCluster } from '../../support/source-cluster.ts';
import { openTcpGate, type TcpGate } from '../../support/tcp-gates.ts';

const base = '/v1/grapevine/migration';
const prefix = 'eu/';
const keptLock = 'eu/kept';
/** These tests gather no evidence, and their faults would show in it. What the clients were told is their judge. */
const evidenceGates = gateNames.filter((name) => name.startsWith('report-'));

const placeOf = (name: string, client: FleetClient): Place => ({
  name,
  client,
  kind: 'server',
  region: 'eu',
});

async function valuesAt(server: FleetClient): Promise<ReadonlyMap<string, string>> {
  return new Map([...(await server.keys(prefix, 'recurse&stale'))].map(([key, { value }]) => [key, value]));
}

/** A real Consul of three servers, a group of three gateways that migrates its keys, and the clients of the drills at both. */
export class Testbed {
  readonly cluster: SourceCluster;
  /** The connections of all gateways to one server each. */
  readonly links: readonly TcpGate[];
  readonly fleet: FleetProcess;
  readonly #seen = new Observations();
  readonly #ledger = new Ledger(this.#seen, 200, 1);
  readonly #counter = new Counter(this.#seen);
  readonly #shared = new SharedKeys(this.#seen, () => [...this.#direct, ...this.#gateways]);
  readonly #gateways: readonly Place[];
  /** The clients that use Consul itself, as those of a host that is not swapped do. */
  #direct: readonly Place[];
  #keeper = '';

  private constructor(cluster: SourceCluster, links: readonly TcpGate[], fleet: FleetProcess) {
    [this.cluster, this.links, this.fleet] = [cluster, links, fleet];
    this.#gateways = fleet.gateways.map((gateway) => placeOf(gateway.name, gateway));
    this.#direct = [placeOf(cluster.first.name, cluster.first.client)];
  }

  static async start(): Promise<Testbed> {
    const cluster = await SourceCluster.start(3);
    const links = await Promise.all(cluster.servers.map(({ agent }) => openTcpGate(agent.httpPort)));
    try {
      const source = links.map(({ port }) => `http://127.0.0.1:${port}`);
      const fleet = await FleetProcess.start({
        detectsFailures: true,
        regions: ['eu', 'eu', 'eu'],
        isGroup: true,
        config: { migration: { source, limits: { lag: '30s', requests_per_second: 400 } } },
      });
      return new Testbed(cluster, links, fleet);
    } catch (error) {
      await Promise.all([cluster.stop(), ...links.map((link) => link.close())]);
      throw error;
    }
  }

  async close(): Promise<void> {
    await this.#seen.stop();
    await this.fleet.close();
    await this.cluster.stop();
    await Promise.all(this.links.map((link) => link.close()));
  }

  /** One of them takes a lock, and keeps it to the end. */
  async startClients(): Promise<void> {
    const home = must(this.#gateways[0]);
    await this.fleet.until('Consul is reached', async () => (await home.client.key('none')) === undefined);
    const request = { Checks: [], NodeChecks: [] };
    this.#keeper = (await home.client.json<{ ID: string }>('/v1/session/create', request)).ID;
    await home.client.putKey(`${keptLock}?acquire=${this.#keeper}`, 'kept');
    for (const place of this.#gateways) {
      this.#ledger.addWriter(place, 'eu');
      this.#counter.addClient(place);
    }
    // Both the first copy and a rollback change indexes.
    this.#shared.history.indexesMayChange = true;
    await this.#shared.start(home, 40);
  }

  /** Moves the clients of Consul to the gateways, as the last swap before a cutover does. */
  async swap(): Promise<void> {
    this.#direct = [];
    await this.#shared.untilRounds(2);
  }

  /** The leader of the gateways' group, which coordinates the steps. */
  async leader(): Promise<FleetGateway> {
    let name = '';
    await this.fleet.until('the group has a leader', async () => {
      const groups = await must(this.fleet.gateways[0]).json<{ Leader: string }[]>('/v1/grapevine/groups');
      name = must(groups[0]).Leader;
      return this.fleet.gateways.some((each) => each.name === name);
    });
    return this.fleet.gateway(name);
  }

  async copier(): Promise<FleetGateway> {
    const { runner } = await (await this.leader()).json<StatusBody>(`${base}/status`);
    return this.fleet.gateway(must(runner ?? undefined));
  }

  /** Asks for a step once, and rejects unless the keys are in that phase afterwards. A rollback skips no gate. */
  async order(phase: Phase | 'rollback'): Promise<true> {
    const [to, skip] =
      phase === 'rollback' ? ['local-reads', []] : [phase, phase === 'cutover' ? mostGates : evidenceGates];
    const body = JSON.stringify({ prefix, phase: to, skip, reason: 'a test is short' });
    const { status, text } = await (await this.leader()).put(`${base}/step`, body);
    if (text.includes(`is in phase ${to}`)) return true;
    if (status !== 200) throw new Error(text);
    const { result, message, gates } = JSON.parse(text) as StepReport;
    if (result === 'done') return true;
    throw new Error(`${message}: ${JSON.stringify(gates.filter(({ state }) => state !== 'green'))}`);
  }

  /** Makes each step as soon as its gates allow it, and checks the clients after the last one. */
  async walk(...steps: readonly (Phase | 'rollback')[]): Promise<void> {
    for (const step of steps) {
      await this.fleet.until(`the step to ${step}`, () => this.order(step), 90_000);
      await this.#shared.untilRounds(1);
    }
    await this.expectUnharmed(`the steps to ${steps.join(', ')}`);
  }

  /** Lets the clients work at each pair of places. Their requests may have failed, but none may have had a wrong response. */
  async expectUnharmed(after: string): Promise<void> {
    await this.#shared.untilRounds();
    const { session, lockIndex } = must(await must(this.#gateways[0]).client.key(keptLock, 'consistent'));
    expect([after, session, lockIndex, this.#harm()]).toEqual([after, this.#keeper, 1, []]);
  }

  /** Stops the clients, and returns their harm. Every gateway and every server of Consul must then have all that was acknowledged, and the same keys. */
  async audit(): Promise<readonly string[]> {
    await this.#seen.stop();
    for (const api of [...this.fleet.gateways, ...this.cluster.servers.map(({ client }) => client)])
      await this.fleet.until('no write is lost', async () => {
        expect(await this.#ledger.missingAt({ api }, 'eu')).toEqual([]);
        expect(await valuesAt(api)).toEqual(await valuesAt(this.cluster.first.client));
        return true;
      });
    expect(await counterProblems(this.fleet.gateways)).toEqual([]);
    await this.#counter.check(must(this.#gateways[0]));
    await this.#shared.history.check(buildChecker(this.fleet.place));
    return this.#harm();
  }

  #harm(): readonly string[] {
    const seen = this.#seen;
    seen.allowElections(electionsOfConsul(this.cluster.servers.map(({ agent }) => agent.output()).join('')));
    return [...seen.wrong, ...seen.lostLocks, ...seen.doubledLocks.map((key) => `two holders of ${key}`)];
  }
}
