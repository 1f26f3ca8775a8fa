import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { untilSettled } from '../support/until-settled.ts';
import type { AgentProcess } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { type Difference, compareAnswers } from './compare.ts';
import { Correspondence } from './correspondence.ts';
import { type Side, type StepResult, indexBefore, runScenario, unmetExpectations } from './run-scenario.ts';
import { type DeclaredDifference, type Scenario, declaredDifferences } from './scenario.ts';

/** The scenarios of one part of the API. */
export interface Area {
  readonly name: string;
  readonly scenarios: readonly Scenario[];
  /** The configuration of both agents, in addition to the common one. */
  readonly config?: object;
}

// Both agents have the same name, so that lists which are sorted by node name have the same order.
const sharedConfig = {
  node_name: 'agent-one',
  enable_script_checks: true,
  telemetry: { prometheus_retention_time: '60s' },
};

/** Headers that only newer versions of Consul send, and gateways too (known-differences.ts). */
const headersAdded = new Set(['X-Consul-Default-Acl-Policy', 'X-Consul-Results-Filtered-By-ACLs']);

const startMsMax = 90_000;
const scenarioMsMax = 120_000;

/** Tests that a gateway answers every scenario like a real Consul, except for the declared differences. */
export function compareWithConsul(...areas: readonly Area[]): void {
  for (const group of groupsOf(areas)) comparePair('a gateway answers like Consul', group, startGateway);
}

/** Tests the scenarios and the comparison themselves: two real Consuls must give the same answers. */
export function compareConsulWithItself(...areas: readonly Area[]): void {
  for (const group of groupsOf(areas))
    comparePair('two real Consuls give the same answers', group, startRealConsul);
}

/** Groups the areas that can share a pair of agents, because starting one takes longer than most areas. */
function groupsOf(areas: readonly Area[]): readonly (readonly Area[])[] {
  const byConfig = new Map<string, Area[]>();
  for (const area of areas.toSorted((a, b) => Number(runsFirst(b)) - Number(runsFirst(a)))) {
    const config = JSON.stringify(area.config);
    const held = byConfig.get(config);
    if (held === undefined) byConfig.set(config, [area]);
    else held.push(area);
  }
  return [...byConfig.values()];
}

/** Areas with a scenario that needs a new store run before the others write to it. */
function runsFirst({ scenarios }: Area): boolean {
  return scenarios.some(({ needsNewStore }) => needsNewStore === true);
}

function comparePair(
  title: string,
  areas: readonly Area[],
  startOther: (options: { config: object }) => Promise<AgentProcess>,
): void {
  const otherIsGateway = startOther === startGateway;
  describeRealConsul(title, () => {
    const agents: AgentProcess[] = [];
    let sides: readonly [Side, Side];

    beforeAll(async () => {
      const config = { ...sharedConfig, ...areas[0]?.config };
      const started = await startAll(agents, [
        () => startRealConsul({ config }),
        () => startOther({ config }),
      ]);
      await Promise.all(started.map(untilSettled));
      const [real, other] = started;
      if (real === undefined || other === undefined) throw new Error('two agents were to start');
      sides = [sideOf('Consul', real), sideOf(otherIsGateway ? 'gateway' : 'other Consul', other)];
    }, startMsMax);

    afterAll(() => Promise.all(agents.map((agent) => agent.stop())), startMsMax);

    describe.each(areas)('$name', ({ scenarios }) => {
      afterAll(() => Promise.all(sides.map(clean)));

      test.each(scenarios)(
        '$title',
        async (scenario) => {
          try {
            expect(await problemsOf(scenario, sides, otherIsGateway)).toEqual([]);
          } catch (error) {
            // A scenario that failed leaves entries behind that later scenarios would see.
            await Promise.all(sides.map(clean));
            throw error;
          }
        },
        scenarioMsMax,
      );
    });
  });
}

/**
 * Starts agents in parallel. Each one is added to `started`, so that the test can stop it even if another start
 * fails.
 */
export async function startAll(
  started: AgentProcess[],
  starts: readonly (() => Promise<AgentProcess>)[],
): Promise<AgentProcess[]> {
  return Promise.all(
    starts.map(async (start) => {
      const agent = await start();
      started.push(agent);
      return agent;
    }),
  );
}

/**
 * Runs one scenario on both sides in parallel. Returns every undeclared difference and unmet expectation as text.
 */
export async function problemsOf(
  scenario: Scenario,
  sides: readonly [Side, Side],
  otherIsGateway: boolean,
): Promise<string[]> {
  const [a, b] = scenario.needsNewStore
    ? [1n, 1n]
    : await Promise.all([indexBefore(sides[0]), indexBefore(sides[1])]);
  const [real, other] = await Promise.all([
    runScenario(sides[0], scenario.steps),
    runScenario(sides[1], scenario.steps),
  ]);
  const known = new Correspondence(sides[0].ports, sides[1].ports, { a, b });
  return real.flatMap((result, i) => {
    const against = other[i];
    if (against === undefined) return [`${result.where}: no such step on the other side`];
    const unexpected = unmetExpectations(result, result.step.expect ?? {}).map(
      (text) => `${result.where}: a real Consul was expected to answer ${text}`,
    );
    const differences = stepDifferences(result, against, known);
    const judged = otherIsGateway
      ? checkDeclared(differences, declaredDifferences(result.step), against, result.where)
      : differences.map((difference) => describeDifference(difference, result.where));
    return [...unexpected, ...judged];
  });
}

function stepDifferences(a: StepResult, b: StepResult, known: Correspondence): Difference[] {
  const found = compareAnswers(
    a.answer,
    a.step.mayBeDenied ? withShortDenials(b.answer) : b.answer,
    known,
    a.step,
    a.where,
  );
  return a.outcome === b.outcome
    ? found
    : [{ at: 'outcome', detail: `${a.outcome} against ${b.outcome}` }, ...found];
}

const denialDetails =
  /(?<=Permission denied): token with AccessorID '[^']+' lacks permission '[^']+' on \\?"[^"]*"/g;

function withShortDenials(answer: StepResult['answer']): StepResult['answer'] {
  return { ...answer, body: Buffer.from(answer.body.toString('utf8').replaceAll(denialDetails, '')) };
}

function checkDeclared(
  differences: readonly Difference[],
  declared: readonly DeclaredDifference[],
  gateway: StepResult,
  where: string,
): string[] {
  const undeclared = differences
    .filter(
      (difference) => !isHeaderAdded(difference) && !declared.some((entry) => covers(entry, difference)),
    )
    .map((difference) => describeDifference(difference, where));
  const gone = declared
    .filter((entry) => !differences.some((difference) => covers(entry, difference)))
    .map((entry) => `${where}: the known difference "${entry.id}" no longer occurs`);
  const otherwise = declared.flatMap((entry) =>
    unmetExpectations(gateway, entry.gateway ?? {}).map((text) => `${where}: "${entry.id}" promises ${text}`),
  );
  return [...undeclared, ...gone, ...otherwise];
}

function covers(entry: DeclaredDifference, { at }: Difference): boolean {
  return entry.at.some((prefix) => at.startsWith(prefix));
}

function isHeaderAdded({ at, detail }: Difference): boolean {
  return at.startsWith('header ') && headersAdded.has(at.slice(7)) && detail.startsWith('absent against');
}

function describeDifference({ at, detail }: Difference, where: string): string {
  return `${where}: ${at}: ${detail}`;
}

/** Removes the entries that scenarios left behind. */
export async function clean({ url }: Side): Promise<void> {
  const send = (method: string, path: string, body?: object): Promise<Response> =>
    fetch(url + path, { method, ...(body === undefined ? {} : { body: JSON.stringify(body) }) });
  const list = async (path: string): Promise<unknown> => (await send('GET', path)).json();
  for (const kind of ['service', 'check']) {
    for (const id of Object.keys((await list(`/v1/agent/${kind}s`)) as object)) {
      await send('PUT', `/v1/agent/${kind}/deregister/${encodeURIComponent(id)}`);
    }
  }
  for (const { ID } of (await list('/v1/query')) as { ID: string }[]) await send('DELETE', `/v1/query/${ID}`);
  for (const { ID } of (await list('/v1/session/list')) as { ID: string }[]) {
    await send('PUT', `/v1/session/destroy/${ID}`);
  }
  for (const { Node } of (await list('/v1/catalog/nodes')) as { Node: string }[]) {
    if (Node !== sharedConfig.node_name) await send('PUT', '/v1/catalog/deregister', { Node });
  }
  await send('DELETE', '/v1/kv/?recurse');
}

export function sideOf(name: string, agent: AgentProcess): Side {
  const ports = Object.entries(agent.ports).map(([use, port]) => [String(port), `the ${use} port`] as const);
  return { name, url: agent.url, ports: new Map(ports) };
}
