import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { ask } from '../../compat/dns/dns-client.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { type FleetGateway, FleetProcess } from '../../support/fleet-process.ts';
import { freeze } from '../../support/freeze.ts';
import { describeRealConsul, type RealConsul, startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { mostGates } from '../../support/skips.ts';

const testMsMax = 180_000;
const short = { skip: mostGates, reason: 'a test is short' };

interface Definition {
  readonly ID: string;
  readonly Name: string;
  readonly Service: { readonly Service: string };
}

const shown = ({ ID, Name, Service }: Definition): string => `${ID} ${Name} ${Service.Service}`;

/** Clients that make, use, change and delete prepared queries, and one that asks for them by DNS. */
class QueryClients {
  readonly failures: string[] = [];
  /** What was acknowledged, by id. */
  readonly expected = new Map<string, string>();
  made = 0;
  #answers: { readonly address: string; readonly tookMs: number }[] = [];
  readonly #gateways: readonly FleetGateway[];
  readonly #names: Readonly<Record<string, readonly string[]>>;
  #isPaused = false;
  #isDone = false;
  #writing: Promise<void> = Promise.resolve();
  readonly #running: Promise<unknown>;

  /** `names`: the addresses that each query may lead to. */
  constructor(gateways: readonly FleetGateway[], names: Readonly<Record<string, readonly string[]>>) {
    this.#gateways = gateways;
    this.#names = names;
    this.#running = Promise.all([...gateways.map((gateway) => this.#resolve(gateway)), this.#write()]);
  }

  async pause(): Promise<void> {
    this.#isPaused = true;
    await this.#writing;
  }

  resume(): void {
    this.#isPaused = false;
  }

  /** Tells how long answers by DNS took since the last call, and where they led. */
  report(what: string): ReadonlySet<string> {
    const answers = this.#answers.splice(0);
    const times = answers.map(({ tookMs }) => tookMs).toSorted((a, b) => a - b);
    const at = (share: number): number => Math.round(times[Math.floor(share * (times.length - 1))] ?? 0);
    const spread = `p50 ${at(0.5)} ms, p99 ${at(0.99)} ms, longest ${at(1)} ms`;
    console.log(`${what}: ${times.length} answers by DNS, ${spread}`);
    return new Set(answers.map(({ address }) => address));
  }

  /** Resolves when a client has got this address since the last report. */
  untilAnswered(address: string): Promise<void> {
    return until(() => this.#answers.some((answer) => answer.address === address));
  }

  async stop(): Promise<void> {
    this.#isDone = true;
    await this.#running;
  }

  async #resolve({ name: gateway, agent }: FleetGateway): Promise<void> {
    while (!this.#isDone) {
      for (const [name, wanted] of Object.entries(this.#names)) {
        const startMs = performance.now();
        const { packet } = await ask({ name: `${name}.query.consul`, type: 'A', port: agent.ports.dns });
        const found = (packet.answers ?? []).map((record) => ('data' in record ? String(record.data) : ''));
        const address = found.join();
        this.#answers.push({ address, tookMs: performance.now() - startMs });
        if (!wanted.includes(address)) this.failures.push(`${gateway}: ${name}: ${packet.rcode} ${address}`);
      }
      await delay(20);
    }
  }

  async #write(): Promise<void> {
    for (let n = 0; !this.#isDone; n += 1) {
      const gateway = this.#gateways[n % this.#gateways.length] as FleetGateway;
      if (!this.#isPaused) this.#writing = this.#one(gateway, n);
      await this.#writing;
      await delay(50);
    }
  }

  async #one(gateway: FleetGateway, n: number): Promise<void> {
    const name = `made-${n}`;
    const order = async (method: string, path: string, body?: object): Promise<string> => {
      const answer = await gateway.ask(method, path, body && JSON.stringify(body));
      if (answer.status !== 200) throw new Error(`${method} ${path}: ${answer.status} ${answer.text}`);
      return answer.text;
    };
    try {
      const body = { Name: name, Service: { Service: 'web' } };
      const { ID: id } = JSON.parse(await order('POST', '/v1/query', body)) as Definition;
      this.expected.set(id, `${id} ${name} web`);
      const { Nodes } = JSON.parse(await order('GET', `/v1/query/${name}/execute`)) as { Nodes: unknown[] };
      if (Nodes.length !== 1) throw new Error(`${name} finds ${Nodes.length} instances`);
      await order('PUT', `/v1/query/${id}`, { ...body, Service: { Service: 'other' } });
      this.expected.set(id, `${id} ${name} other`);
      if (n % 4 > 0) {
        await order('DELETE', `/v1/query/${id}`);
        this.expected.delete(id);
      }
      this.made += 1;
    } catch (error) {
      this.failures.push(`${gateway.name}: ${String(error)}`);
    }
  }
}

describeRealConsul('the prepared queries of a Consul that is moved', () => {
  let consuls: readonly RealConsul[] = [];
  let source: FleetClient;
  let fleet: FleetProcess;
  let clients: QueryClients;

  const step = async (phase: string, more: object = {}): Promise<void> => {
    await fleet.until(`the catalog is in ${phase}`, async () => {
      const body = JSON.stringify({ prefix: '', kind: 'catalog', phase, ...more });
      const answer = await fleet.gateway('g1').put('/v1/grapevine/migration/step', body);
      if (answer.status !== 200) throw new Error(`${answer.status} ${answer.text}`);
      const report = JSON.parse(answer.text) as StepReport;
      if (report.result !== 'done') throw new Error(JSON.stringify(report));
      return true;
    });
  };
  /** Resolves once all sides have every acknowledged query, and no other. */
  const judge = async (): Promise<void> => {
    await delay(500);
    await clients.pause();
    const sides = { source, g1: fleet.gateway('g1'), g2: fleet.gateway('g2') };
    for (const [name, side] of Object.entries(sides)) {
      await fleet.until(`${name} has what was acknowledged`, async () => {
        const found = (await side.json<Definition[]>('/v1/query'))
          .filter(({ Name }) => Name.startsWith('made-'))
          .map(shown);
        expect(found.toSorted()).toEqual([...clients.expected.values()].toSorted());
        return true;
      });
    }
    clients.resume();
    expect(clients.failures).toEqual([]);
  };

  beforeAll(async () => {
    const start = (datacenter: string): Promise<RealConsul> => startRealConsul({ config: { datacenter } });
    consuls = await Promise.all(['dc1', 'dc2', 'dc3'].map(start));
    const [consul, ...others] = consuls as [RealConsul, RealConsul, RealConsul];
    source = new FleetClient(consul.url);
    const put = (url: string, path: string, body?: object): Promise<Response> =>
      fetch(`${url}${path}`, {
        method: 'PUT',
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
      });
    const instance = (Service: string, Address: string): object => ({
      Node: 'n',
      Address,
      Service: { Service },
    });
    await put(consul.url, '/v1/catalog/register', instance('web', '10.0.0.1'));
    for (const [i, other] of others.entries()) {
      await put(consul.url, `/v1/agent/join/127.0.0.1:${other.ports.serfWan}?wan=1`);
      await put(other.url, '/v1/catalog/register', instance('far', `10.0.0.${i + 2}`));
    }
    const Failover = { Datacenters: ['dc2', 'dc3'] };
    for (const Name of ['web', 'far']) {
      const body = JSON.stringify({ Name, Service: { Service: Name, Failover } });
      expect((await source.ask('POST', '/v1/query', body)).status).toBe(200);
    }
    await source.untilAnswer('/v1/query/far/execute', ({ text }) => text.includes('10.0.0.2'));
    fleet = await FleetProcess.start({
      detectsFailures: true,
      regions: ['eu', 'us'],
      config: { migration: { source: consul.url, limits: { lag: '30s', hold: '8s' } } },
    });
    clients = new QueryClients(fleet.gateways, { web: ['10.0.0.1'], far: ['10.0.0.2', '10.0.0.3'] });
  }, testMsMax);
  afterAll(async () => {
    await clients?.stop();
    source?.close();
    await fleet?.close();
    await Promise.all(consuls.map((consul) => consul.stop()));
  }, testMsMax);

  test(
    'are there for clients in every phase, to the fleet and back, with all that was acknowledged',
    async () => {
      await judge();
      for (const phase of ['mirror', 'dual', 'shadow', 'local-reads']) {
        await step(phase);
        await judge();
      }
      clients.report('until the catalog is read at the gateways');
      await step('cutover', short);
      await judge();
      clients.report('during its cutover');
      const [, next] = consuls as [RealConsul, RealConsul];
      await freeze(next.pid);
      await Promise.all([delay(3000), clients.untilAnswered('10.0.0.3')]);
      expect(clients.report('the next datacenter is silent')).toContain('10.0.0.3');
      process.kill(next.pid, 'SIGCONT');
      await next.kill();
      await Promise.all([delay(2000), clients.untilAnswered('10.0.0.3')]);
      await judge();
      expect(clients.report('the next datacenter is killed')).toContain('10.0.0.3');
      await step('local-reads');
      await judge();
      await step('cutover', short);
      await judge();
      clients.report('back, and there again');
      await step('local-reads');
      await step('passthrough');
      await judge();
      clients.report('the source’s again');
      expect(clients.made).toBeGreaterThan(20);
    },
    testMsMax,
  );
});
