import type { AgentProcess } from '../support/agent-process.ts';
import { untilSettled } from '../support/until-settled.ts';
import type { Side } from './run-scenario.ts';
import type { Area, Suite } from './scenario.ts';

// All agents have the same name, so that lists which are sorted by node name have the same order.
const sharedConfig = {
  node_name: 'agent-one',
  enable_script_checks: true,
  connect: { enabled: false },
  telemetry: { prometheus_retention_time: '60s' },
};

export type StartAgent = (options: { config: object }) => Promise<AgentProcess>;

/** Groups the areas that can share an agent, because starting one takes longer than most areas. */
export function groupsOf({ areas }: Suite): readonly (readonly Area[])[] {
  const sorted = areas.toSorted((a, b) => Number(runsFirst(b)) - Number(runsFirst(a)));
  return [...Map.groupBy(sorted, (area) => JSON.stringify(area.config)).values()];
}

/** Areas with a scenario that needs a new store run before the others write to it. */
function runsFirst({ scenarios }: Area): boolean {
  return scenarios.some(({ needsNewStore }) => needsNewStore === true);
}

/** Starts the agent for a group of areas. */
export async function startFor(group: readonly Area[], start: StartAgent): Promise<AgentProcess> {
  const agent = await start({ config: { ...sharedConfig, ...group[0]?.config } });
  await untilSettled(agent);
  return agent;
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
    if (![sharedConfig.node_name, 'the-gateway'].includes(Node))
      await send('PUT', '/v1/catalog/deregister', { Node });
  }
  await send('DELETE', '/v1/kv/?recurse');
}

export function sideOf(name: string, agent: AgentProcess): Side {
  const ports = Object.entries(agent.ports).map(([use, port]) => [String(port), `the ${use} port`] as const);
  return { name, url: agent.url, dnsPort: agent.ports.dns, ports: new Map(ports) };
}
