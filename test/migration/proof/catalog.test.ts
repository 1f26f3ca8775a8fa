import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Gate } from '../../../migration/gates/gates.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { type FleetGateway, FleetProcess } from '../../support/fleet-process.ts';
import { shortQueries } from '../../support/patience.ts';
import { describeRealConsul, type RealConsul, startRealConsul } from '../../support/real-consul.ts';
import { HostProgram, hostServices, LockHolder, startHostAgent, Watcher } from './catalog-clients.ts';
import { RegistrationClients } from './registration-clients.ts';
import { mostGates } from '../../support/skips.ts';

const testMsMax = 180_000;
const base = '/v1/grapevine/migration';
const short = { skip: mostGates, reason: 'a test is short' };

describeRealConsul('the catalog of a Consul that is moved', () => {
  let consul: RealConsul;
  let source: FleetClient;
  let host: AgentProcess;
  let fleet: FleetProcess;
  let g1: FleetGateway;
  let g2: FleetGateway;
  let web1: FleetGateway;
  let registrars: RegistrationClients;
  let watchers: readonly Watcher[] = [];
  let program: HostProgram;
  let holder: LockHolder;

  const step = async (phase: string, more: object = {}): Promise<StepReport> => {
    let report: StepReport | undefined;
    await fleet.until(`it is in ${phase}`, async () => {
      const body = { prefix: '', kind: 'catalog', phase, ...more };
      const answer = await g1.put(`${base}/step`, JSON.stringify(body));
      if (answer.status !== 200) throw new Error(`${answer.status} ${answer.text}`);
      report = JSON.parse(answer.text) as StepReport;
      if (report.result === 'done') return true;
      throw new Error(JSON.stringify(report));
    });
    return report as unknown as StepReport;
  };
  /** The gate of a cutover that wants a comparison of everything. */
  const sweepGate = async (): Promise<Gate | undefined> => {
    const body = { prefix: '', kind: 'catalog', phase: 'cutover', dryRun: true };
    const { gates } = await g1.json<StepReport>(`${base}/step`, body);
    // Gates about keys could never be green for the catalog.
    expect(gates.map(({ name }) => name)).not.toContain('report-sessions');
    expect(gates.map(({ name }) => name)).not.toContain('report-bypass-writes');
    return gates.find(({ name }) => name === 'report-sweep');
  };
  /** Resolves once all sides show every acknowledged registration. */
  const judge = async (sides: Readonly<Record<string, FleetClient>>): Promise<void> => {
    await registrars.pause();
    await fleet.until('all sides show what was acknowledged', async () => {
      const found = Object.entries(sides).map(([name, side]) => registrars.problems(name, side));
      const problems = (await Promise.all(found)).flat();
      if (problems.length > 0) throw new Error(problems.join('; '));
      return true;
    });
    registrars.resume();
    expect(registrars.failures).toEqual([]);
  };
  /** The answers that watchers of the service got during `work`, until they see the service again. */
  const seenDuring = async (work: () => Promise<void>): Promise<readonly (readonly string[])[]> => {
    const before = watchers.map(({ seen }) => seen.length);
    await work();
    await fleet.until('the service is seen again', () =>
      Promise.resolve(watchers.every(({ seen }) => seen.at(-1) === 'web1')),
    );
    return watchers.map(({ seen }, i) => seen.slice(before[i]));
  };
  /** Node, node id and service id of each instance of the service. Stale, because Consul serves default reads while a gateway is slow. */
  const instances = (side: FleetClient): Promise<readonly string[]> =>
    side
      .json<{ Node: string; ID: string; ServiceID: string }[]>('/v1/catalog/service/web?stale')
      .then((rows) => rows.map(({ Node, ID, ServiceID }) => `${Node} ${ID} ${ServiceID}`));
  const idOf = async (agent: FleetClient): Promise<string> =>
    (await agent.json<{ Config: { NodeID: string } }>('/v1/agent/self')).Config.NodeID;

  beforeAll(async () => {
    // This file reads at Consul. The gate `consul-servers` may see that.
    consul = await startRealConsul({ config: shortQueries });
    source = new FleetClient(consul.url);
    [host, fleet] = await Promise.all([
      startHostAgent('web1', consul),
      FleetProcess.start({
        detectsFailures: true,
        regions: ['eu', 'us'],
        config: { migration: { source: consul.url, limits: { lag: '30s', hold: '8s' } } },
      }),
    ]);
    [g1, g2] = [fleet.gateway('g1'), fleet.gateway('g2')];
    registrars = new RegistrationClients([g1.agent.url, g2.agent.url], 2);
    watchers = [g1, g2].map(({ agent }) => new Watcher(agent.url, 'web').start());
    program = new HostProgram([host.url]).start();
    holder = new LockHolder('lock/leader', [g1, g2]);
    await holder.acquire();
    holder.start();
  }, testMsMax);
  afterAll(async () => {
    await registrars?.stop();
    await Promise.all([...watchers, program, holder].map((each) => each?.stop()));
    source?.close();
    await fleet?.close();
    await host?.stop();
    await consul?.stop();
  }, testMsMax);

  test(
    'is copied while clients register through gateways, and can be verified for its cutover',
    async () => {
      for (const phase of ['mirror', 'dual', 'shadow', 'local-reads']) {
        await step(phase);
        await step(phase, { prefix: 'app/', kind: 'kv' });
      }
      await judge({ g1, g2, source });
      await registrars.pause();
      expect(await sweepGate()).toMatchObject({
        state: 'unknown',
        detail: expect.stringContaining('the catalog'),
      });
      const { code, stdout } = await g2.cli('migrate', 'verify', '-kind=catalog');
      expect([code, stdout]).toEqual([
        0,
        expect.stringMatching(/^(\d+) of \1 entries of the catalog are equal/),
      ]);
      expect(await sweepGate()).toMatchObject({ state: 'green' });
      registrars.resume();
    },
    testMsMax,
  );

  test(
    'has a host whose agent is replaced by a gateway: watchers miss its service once, while neither runs',
    async () => {
      const legacy = JSON.stringify({ Name: 'legacy', Port: 1 });
      expect((await new FleetClient(host.url).put('/v1/agent/service/register', legacy)).status).toBe(200);
      await g2.untilAnswer('/v1/catalog/service/legacy', ({ text }) => text !== '[]');
      const seen = await seenDuring(async () => {
        process.kill(host.pid, 'SIGTERM');
        await host.exited();
        await fleet.until('the service is gone', () =>
          Promise.resolve(watchers.every((watcher) => watcher.seen.at(-1) === '')),
        );
        web1 = await fleet.add({ name: 'web1', region: 'eu', config: hostServices });
        program.agents.push(web1.agent.url);
      });
      expect(seen).toEqual([
        ['', 'web1'],
        ['', 'web1'],
      ]);
      // The node is the gateway's now, and has only the services of its configuration.
      const id = await idOf(web1);
      for (const side of [g1, g2]) {
        expect(await instances(side)).toEqual([`web1 ${id} web`]);
        expect(await side.json('/v1/catalog/service/legacy')).toEqual([]);
      }
      await source.untilAnswer('/v1/catalog/node/grapevine-web1', ({ text }) => text.includes('"metrics"'));
    },
    testMsMax,
  );

  test(
    'moves to the fleet and back during registrations: both sides have all that were acknowledged',
    async () => {
      for (let n = 0; n < 2; n += 1) {
        const there = await step('cutover', short);
        expect(there.heldMs).toBeGreaterThan(0);
        await registrars.atLeast(100);
        await judge({ g1, g2, source });
        const back = await step('local-reads');
        expect(back.heldMs).toBeGreaterThan(0);
        await registrars.atLeast(50);
        await judge({ g1, g2, source });
      }
    },
    testMsMax,
  );

  test(
    'has the host again once its agent is back in place of the gateway',
    async () => {
      const seen = await seenDuring(async () => {
        expect((await web1.cli('leave')).code).toBe(0);
        await web1.agent.exited();
        await fleet.until('the service is gone', () =>
          Promise.resolve(watchers.every((watcher) => watcher.seen.at(-1) === '')),
        );
        await host.restart();
      });
      expect(seen).toEqual([
        ['', 'web1'],
        ['', 'web1'],
      ]);
      const agentId = await idOf(new FleetClient(host.url));
      for (const side of [g1, g2, source]) {
        await fleet.until("its node is the agent's", async () => {
          expect(await instances(side)).toEqual([`web1 ${agentId} web`]);
          return true;
        });
      }
    },
    testMsMax,
  );

  test(
    'has a gateway in place of an agent that crashed, and is the fleet’s alone once it is final',
    async () => {
      // A restarted agent registers its services one after another.
      await source.untilAnswer('/v1/catalog/service/legacy', ({ text }) => text.includes('"web1"'));
      await host.kill();
      await web1.restart();
      await web1.untilAnswer('/v1/health/service/web?passing', ({ text }) => text !== '[]');
      const id = await idOf(web1);
      for (const side of [g1, g2]) {
        await fleet.until("its node is the gateway's", async () => {
          expect(await instances(side)).toEqual([`web1 ${id} web`]);
          return true;
        });
      }
      // The crashed agent had a service that is in no file. The cutover is refused until the gateway has it too.
      const body = { prefix: '', kind: 'catalog', phase: 'cutover', dryRun: true };
      const { gates } = await g1.json<StepReport>(`${base}/step`, body);
      expect(gates.find(({ name }) => name === 'node-names')).toMatchObject({
        state: 'red',
        detail: expect.stringMatching(/"legacy on web1".*register each service at the gateway/),
      });
      const legacy = JSON.stringify({ Name: 'legacy', Port: 1 });
      expect((await web1.put('/v1/agent/service/register', legacy)).status).toBe(200);
      await step('cutover', short);
      await registrars.atLeast(50);
      await step('final');
      await registrars.atLeast(50);
      await judge({ g1, g2, web1 });
      expect(await holder.holds(g1)).toBe(true);
      expect(await holder.holds(source)).toBe(true);
      expect([holder.failures, ...watchers.map(({ failures }) => failures)]).toEqual([[], [], []]);
      expect(holder.renewals).toBeGreaterThan(5);
    },
    testMsMax,
  );
});
