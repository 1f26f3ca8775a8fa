import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { authorityOf, readerOf, type Phase } from '../../../src/state/migration/phases.ts';
import { Rng } from '../../sim/lib/rng.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { type FleetGateway, FleetProcess } from '../../support/fleet-process.ts';
import { SourceCluster, type SourceServer } from '../../support/source-cluster.ts';
import { openTcpGate, type TcpGate } from '../../support/tcp-gates.ts';
import { WriteRecord } from './write-record.ts';
import { KeyClients } from './key-clients.ts';
import type { StatusBody } from '../../../migration/status.ts';
import { skipMostGates } from '../../support/skips.ts';

export interface TestbedOptions {
  readonly seed: string;
  readonly log: (text: string) => void;
  readonly clients: number;
  readonly thinkMs: number;
  readonly patienceMs: number;
  /** See `KeyClientsOptions`. */
  readonly readsBeforeWrites?: boolean;
}

const base = '/v1/grapevine/migration';
const settleMsMax = 60_000;
const stepMsMax = 60_000;

/** Clients write below these: one prefix is moved alone, the other with the rule of all keys. */
export const prefixes = ['app/', 'rest/'] as const;

/** Three servers of a real Consul, three gateways that migrate from them, and clients at all six. */
export class Testbed {
  readonly cluster: SourceCluster;
  /** The connections of all gateways to one server each. */
  readonly links: readonly TcpGate[];
  readonly fleet: FleetProcess;
  readonly record = new WriteRecord();
  readonly clients: KeyClients;
  readonly rng: Rng;
  readonly problems: string[] = [];
  readonly log: (text: string) => void;
  /** The phase of each rule of keys, by prefix. */
  readonly phases = new Map<string, Phase>([['', 'passthrough']]);
  /** Prefixes that no client may write at Consul itself now. */
  readonly #closed = new Set<string>();
  readonly #servers: readonly { readonly name: string; readonly client: FleetClient }[];

  private constructor(
    options: TestbedOptions,
    cluster: SourceCluster,
    gates: readonly TcpGate[],
    fleet: FleetProcess,
  ) {
    this.cluster = cluster;
    this.links = gates;
    this.fleet = fleet;
    this.log = options.log;
    this.rng = new Rng(options.seed);
    this.#servers = cluster.servers.map(({ name, agent }) => ({ name, client: new FleetClient(agent.url) }));
    this.clients = new KeyClients({
      endpoints: (prefix) => this.#endpoints(prefix),
      isReadAtConsul: (endpoint, key) =>
        this.#servers.some(({ name }) => name === endpoint) || readerOf(this.phaseOf(key)) === 'source',
      record: this.record,
      rng: this.rng.split('clients'),
      prefixes,
      count: options.clients,
      thinkMs: options.thinkMs,
      patienceMs: options.patienceMs,
      readsBeforeWrites: options.readsBeforeWrites === true,
    });
  }

  static async start(options: TestbedOptions): Promise<Testbed> {
    const cluster = await SourceCluster.start(3);
    const gates = await Promise.all(cluster.servers.map(({ agent }) => openTcpGate(agent.httpPort)));
    try {
      const fleet = await FleetProcess.start({
        detectsFailures: true,
        regions: ['eu', 'eu', 'us'],
        config: {
          migration: {
            source: gates.map(({ port }) => `http://127.0.0.1:${port}`),
            limits: { lag: '30s', requests_per_second: 400 },
          },
        },
      });
      const testbed = new Testbed(options, cluster, gates, fleet);
      await testbed.until('first rules are written', async () => (await testbed.status()).rules.length >= 2);
      return testbed;
    } catch (error) {
      await Promise.all([cluster.stop(), ...gates.map((gate) => gate.close())]);
      throw error;
    }
  }

  async close(): Promise<void> {
    await this.clients.stop();
    for (const { client } of this.#servers) client.close();
    await this.fleet.close();
    for (const server of this.cluster.servers) signal(server, 'SIGCONT');
    await this.cluster.stop();
    await Promise.all(this.links.map((gate) => gate.close()));
  }

  get aliveGateways(): readonly FleetGateway[] {
    return this.fleet.gateways.filter(({ isDown }) => !isDown);
  }

  phaseOf(key: string): Phase {
    const [, phase] = [...this.phases]
      .filter(([prefix]) => key.startsWith(prefix))
      .toSorted(([a], [b]) => b.length - a.length)[0] as [string, Phase];
    return phase;
  }

  /** Reads the phases of all rules: a step may or may not have been made. */
  async refresh(): Promise<void> {
    for (const { kind, prefix, phase } of (await this.status()).rules) {
      if (kind === 'kv' && !prefix.startsWith('_gw/')) this.phases.set(prefix, phase);
    }
    for (const each of prefixes) {
      if (authorityOf(this.phaseOf(each)) === 'source') this.#closed.delete(each);
    }
  }

  async status(): Promise<StatusBody> {
    const [first] = this.aliveGateways;
    if (first === undefined) throw new Error('no gateway lives');
    return first.json<StatusBody>(`${base}/status`);
  }

  async copier(): Promise<FleetGateway> {
    const { runner } = await this.status();
    if (runner === null) throw new Error('there is no copier');
    return this.fleet.gateway(runner);
  }

  /** The gateway that coordinates steps: the owner of the root zone. */
  async coordinator(): Promise<FleetGateway> {
    const { Zones } = await (this.aliveGateways[0] as FleetGateway).status();
    return this.fleet.gateway(Zones.find(({ Prefix }) => Prefix === '')?.Owner ?? 'g1');
  }

  async until(what: string, look: () => Promise<boolean>, msMax = settleMsMax): Promise<void> {
    await this.fleet.until(what, look, msMax);
  }

  /** Runs `grapevine migrate …` at any gateway, as an operator would. */
  async migrate(...args: readonly string[]): Promise<{ readonly code: number; readonly text: string }> {
    const gateway = this.rng.pick(this.aliveGateways);
    const { code, stdout, stderr } = await gateway.cli('migrate', ...args);
    return { code, text: `${stdout}${stderr}` };
  }

  /** Keeps clients from writing at Consul itself below a prefix that the fleet is about to decide, as an operator must. */
  async closeServers(prefix: string, to: Phase): Promise<void> {
    if (authorityOf(to) === 'source') return;
    for (const each of prefixes) {
      if (each.startsWith(prefix) || prefix.startsWith(each)) this.#closed.add(each);
    }
    const servers = new Set(this.cluster.servers.map(({ name }) => name));
    await this.clients.untilIdle((endpoint) => servers.has(endpoint));
  }

  /** Makes one step by the command line. Passes over gates that a short test cannot satisfy, and no others. */
  async step(prefix: string, phase: Phase): Promise<string> {
    try {
      return await this.#step(prefix, phase);
    } finally {
      await this.refresh();
    }
  }

  async #step(prefix: string, phase: Phase): Promise<string> {
    const before = this.phaseOf(prefix);
    await this.closeServers(prefix, phase);
    const cannotBe = /^(report|rollback-rehearsed)/;
    await this.until(`gates of ${prefix} -> ${phase}`, async () => {
      const body = { prefix, phase, dryRun: true };
      const report = await (this.aliveGateways[0] as FleetGateway).json<StepReport>(`${base}/step`, body);
      const open = report.gates.filter(
        ({ state, name }) => state !== 'green' && !this.#isShort(name, cannotBe),
      );
      if (open.length > 0) throw new Error(open.map(({ name, detail }) => `${name}: ${detail}`).join('; '));
      return true;
    });
    // Faults of these tests may last long enough to be in the report. What clients were told is their judge.
    const faulty = ['persistent', 'access', 'sessions'].flatMap((gate) => ['-skip', `report-${gate}`]);
    const skipped = phase === 'cutover' ? skipMostGates : phase === 'local-reads' ? faulty : [];
    const flags = skipped.length === 0 ? [] : [...skipped, '-reason', 'a test is short'];
    let last = '';
    await this.until(
      `${prefix} -> ${phase}`,
      async () => {
        const { code, text } = await this.migrate('phase', prefix, phase, ...flags);
        last = text;
        if (code === 0 || text.includes(`is in phase ${phase}`)) return true;
        // A fault in `shadow` counts against this gate for ten minutes. The fault is over, so an operator begins a new window.
        if (/NO +report-tail-lag/.test(text))
          await this.migrate('report', '-restart', '-reason', 'the fault is over', '-settle', '0s');
        throw new Error(text);
      },
      stepMsMax,
    );
    const held = /writes were paused for \d+ ms/.exec(last)?.[0] ?? '';
    this.log(`step ${JSON.stringify(prefix)} ${before} -> ${phase} ${held}`);
    return last;
  }

  #isShort(name: string, cannotBe: RegExp): boolean {
    return cannotBe.test(name) || !this.#ownGates.has(name);
  }

  readonly #ownGates = new Set([
    ...[
      'gateways-act-on-this-step',
      'source-reachable',
      'mirror-complete',
      'mirror-lag',
      'mass-delete-breaker',
    ],
    ...['copying-runs', 'repair-queue-empty', 'no-held-locks', 'indexes-grow', 'way-back'],
    'no-writes-past-the-gateways',
  ]);

  /** Resolves once clients have made so many more requests. */
  async work(requests: number): Promise<void> {
    const made = (): number => [...this.clients.counts.values()].reduce((sum, count) => sum + count, 0);
    const goal = made() + requests;
    await this.until(`clients have made ${requests} more requests`, () => Promise.resolve(made() >= goal));
  }

  /** Pauses the clients, waits until nothing is under way, and judges what every endpoint shows. `what`: was done before. */
  async checkpoint(what: string): Promise<void> {
    await this.clients.pause();
    let problems: readonly string[] = [];
    const look = async (): Promise<boolean> => {
      problems = [...(await this.#open()), ...(await this.judge())];
      return problems.length === 0;
    };
    await this.until('every endpoint shows what clients were told', look, settleMsMax).catch(
      (error: unknown) => {
        if (problems.length === 0) problems = [String(error)];
      },
    );
    const found = [...problems, ...this.record.problems.splice(0)];
    this.log(
      `${found.length === 0 ? 'so far well' : 'FOUND'}: ${what}; ${this.record.size} keys; ${this.clients.summary}`,
    );
    for (const problem of found) this.log(`    ${problem}`);
    this.problems.push(...found.map((problem) => `${what}: ${problem}`));
    this.clients.resume();
  }

  /** Writes, repairs and copies back that are still under way, and contested keys. */
  async #open(): Promise<readonly string[]> {
    const { gateways } = await this.status();
    return gateways.flatMap(({ name, status }) =>
      (status?.rules ?? []).flatMap((rule) => [
        ...((rule.open ?? 0) > 0 ? [`${name}: ${rule.open} writes of ${rule.prefix} under way`] : []),
        ...((rule.repairs?.keys ?? 0) > 0
          ? [`${name}: ${rule.repairs?.keys} keys of ${rule.prefix} to repair`]
          : []),
        ...((rule.reverse?.pending ?? 0) > 0 && rule.phase === 'cutover'
          ? [`${name}: ${rule.reverse?.pending} keys of ${rule.prefix} to copy back`]
          : []),
        ...((rule.reverse?.quarantined ?? 0) > 0
          ? [`${name}: ${rule.reverse?.quarantined} contested keys of ${rule.prefix}`]
          : []),
      ]),
    );
  }

  /** Compares what every gateway and every server of Consul shows with the record, and with each other. */
  async judge(): Promise<readonly string[]> {
    const endpoints = [
      ...this.aliveGateways.map((gateway) => ({
        name: gateway.name,
        client: gateway as FleetClient,
        query: 'recurse',
      })),
      ...this.cluster.servers
        .filter((server) => isUp(server))
        .map(({ name, client }) => ({ name, client, query: 'recurse&stale' })),
    ];
    const isFinal = (prefix: string): boolean => this.phaseOf(prefix) === 'final';
    const isSource = new Set(this.cluster.servers.map(({ name }) => name));
    const readings = await Promise.all(
      endpoints.map(async ({ name, client, query }) => {
        const parts = await Promise.all(prefixes.map((prefix) => client.keys(prefix, query)));
        return {
          name,
          found: new Map(parts.flatMap((part) => [...part].map(([key, { value }]) => [key, value] as const))),
        };
      }),
    );
    const wrong = readings.flatMap(({ name, found }) =>
      this.record
        .judge(name, found)
        .filter(
          (text) =>
            !(isSource.has(name) && prefixes.some((each) => isFinal(each) && text.includes(` ${each}`))),
        ),
    );
    const [first, ...others] = readings.filter(({ name }) => !isSource.has(name) || !prefixes.some(isFinal));
    for (const other of others) {
      const keys = new Set([...(first?.found.keys() ?? []), ...other.found.keys()]);
      for (const key of keys) {
        const [a, b] = [first?.found.get(key), other.found.get(key)];
        if (a !== b) wrong.push(`${key} is ${a} at ${first?.name}, ${b} at ${other.name}`);
      }
    }
    return wrong.slice(0, 20);
  }

  /** Compares the fleet's copy with the source by `migrate verify`, for phases in which no read shows it. */
  async verify(prefix: string): Promise<void> {
    let text = '';
    await this.clients.pause();
    await this.until(`the copy of ${prefix} is equal`, async () => {
      const answer = await this.migrate('verify', prefix);
      ({ text } = answer);
      return answer.code === 0;
    }).catch(() => {
      this.problems.push(`copy of ${prefix} differs: ${text}`);
      this.log(`FOUND: copy of ${prefix} differs: ${text}`);
    });
    this.clients.resume();
  }

  #endpoints(prefix: string): readonly { readonly name: string; readonly client: FleetClient }[] {
    const gateways = this.fleet.gateways.map((gateway) => ({ name: gateway.name, client: gateway }));
    const isOpen = authorityOf(this.phaseOf(prefix)) === 'source' && !this.#closed.has(prefix);
    return isOpen ? [...gateways, ...this.#servers] : gateways;
  }
}

/** Whether the process of a server runs. */
export function isUp({ agent }: SourceServer): boolean {
  try {
    process.kill(agent.pid, 0);
    return agent.pid > 0;
  } catch {
    return false;
  }
}

export function signal({ agent }: SourceServer, name: NodeJS.Signals): void {
  try {
    if (agent.pid > 0) process.kill(agent.pid, name);
  } catch {
    // The process has ended.
  }
}
