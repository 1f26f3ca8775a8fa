import { afterAll, beforeAll, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import type { AgentProcess } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { untilSettled } from '../support/until-settled.ts';
import { problemsOf } from './live.ts';
import { sideOf, startAll } from './sides.ts';
import type { Side } from './run-scenario.ts';
import { get, request, type Step } from './scenario.ts';

// Prepared queries in a datacenter that is joined with another one: two real Consuls beside two gateways.

const datacenters = ['dc1', 'dc2'] as const;

const status = fc.constantFrom('none', 'passing', 'warning', 'critical');
const attempt = fc.record({
  here: status,
  there: status,
  NearestN: fc.constantFrom(0, 0, 1, 3),
  Datacenters: fc.constantFrom(null, [], ['dc2'], ['dc9', 'dc2'], ['dc1'], ['dc9']),
  OnlyPassing: fc.boolean(),
  IgnoreCheckIDs: fc.constantFrom(null, ['state']),
  Tags: fc.constantFrom(null, ['v1'], ['!v1']),
  limit: fc.constantFrom(0, 1),
});
type Attempt = typeof attempt extends fc.Arbitrary<infer T> ? T : never;

/** Registers the service of an attempt, where it is to be, at an agent of each datacenter. */
async function register(name: string, attempted: Attempt, agents: readonly AgentProcess[]): Promise<void> {
  for (const [i, Status] of [attempted.here, attempted.there].entries()) {
    if (Status === 'none') continue;
    const body = JSON.stringify({
      Node: `${name}-node`,
      Address: `10.0.0.${i + 1}`,
      Service: { Service: name, Port: 80, Tags: ['v1'] },
      Check: { CheckID: 'state', Name: 'state', Status, ServiceID: name },
    });
    const answer = await fetch(`${agents[i]?.url}/v1/catalog/register`, { method: 'PUT', body });
    expect(answer.status).toBe(200);
  }
}

function stepsOf(name: string, attempted: Attempt): readonly Step[] {
  const { NearestN, Datacenters, OnlyPassing, IgnoreCheckIDs, Tags, limit } = attempted;
  const service = { Service: name, Failover: { NearestN, Datacenters }, OnlyPassing, IgnoreCheckIDs, Tags };
  return [
    request('POST', '/v1/query', { Name: name, Service: service }, { capture: { id: '$.ID' } }),
    get(`/v1/query/${name}/execute?limit=${limit}`),
    get(`/v1/query/${name}/execute?stale`),
    request('DELETE', '/v1/query/<<id>>'),
  ];
}

type Four = readonly [AgentProcess, AgentProcess, AgentProcess, AgentProcess];

describeRealConsul('failover to another datacenter', () => {
  const agents: AgentProcess[] = [];
  /** The two real Consuls, and the two gateways. */
  let pairs: readonly (readonly AgentProcess[])[];
  let sides: readonly [Side, Side];

  beforeAll(async () => {
    const starts = [startRealConsul, startGateway].flatMap((start) =>
      datacenters.map((datacenter) => () => start({ config: { node_name: `in-${datacenter}`, datacenter } })),
    );
    const started = await startAll(agents, starts);
    pairs = [started.slice(0, 2), started.slice(2)];
    const [consul, otherConsul, gateway, otherGateway] = started as unknown as Four;
    await Promise.all(started.map(untilSettled));
    await joinOverWan(consul, otherConsul);
    await joinOverWan(gateway, otherGateway);
    sides = [sideOf('Consul', consul), sideOf('gateway', gateway)];
  }, 120_000);

  afterAll(() => Promise.all(agents.map((agent) => agent.stop())), 60_000);

  test('generated queries find the same instances as two joined real Consuls', async () => {
    let run = 0;
    await fc.assert(
      fc.property(attempt, async (attempted) => {
        run += 1;
        for (const pair of pairs) await register(`run${run}`, attempted, pair);
        const scenario = { title: 'random', steps: stepsOf(`run${run}`, attempted) };
        expect(await problemsOf(scenario, sides, true)).toEqual([]);
      }),
      { numRuns: 100 },
    );
  }, 120_000);
});

async function joinOverWan(from: AgentProcess, to: AgentProcess): Promise<void> {
  const joined = await fetch(`${from.url}/v1/agent/join/127.0.0.1:${to.ports.serfWan}?wan=1`, {
    method: 'PUT',
  });
  expect(joined.status).toBe(200);
  for (const { url } of [from, to]) {
    for (;;) {
      const answer = await fetch(`${url}/v1/catalog/datacenters`);
      const known = (await answer.json()) as string[];
      const other = known.at(-1) as string;
      if (known.length === 2 && (await fetch(`${url}/v1/catalog/nodes?dc=${other}`)).ok) break;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }
}
