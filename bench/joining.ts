import type { AgentProcess } from '../test/support/agent-process.ts';
import { startGateway } from '../test/support/gateway-process.ts';

const takenMsMax = 300_000;

/** Starts a gateway without data, which joins the first one. */
export function startJoining(first: AgentProcess, env = {}): Promise<AgentProcess> {
  return startGateway({
    env,
    args: ['-bootstrap=false', `-retry-join=127.0.0.1:${first.ports.serfLan}`, '-log-level=warn'],
  });
}

export async function untilHasAll(joined: AgentProcess, first: AgentProcess): Promise<void> {
  const endMs = performance.now() + takenMsMax;
  while (!(await hasAll(joined, first.nodeName))) {
    if (performance.now() > endMs) throw new Error('a new gateway does not get all state');
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/** Milliseconds from the start of a new gateway until it has all that the first one holds. */
export async function joiningMs(first: AgentProcess): Promise<number> {
  const beganMs = performance.now();
  const joined = await startJoining(first);
  try {
    await untilHasAll(joined, first);
    return performance.now() - beganMs;
  } finally {
    await joined.stop();
  }
}

async function hasAll({ url }: AgentProcess, first: string): Promise<boolean> {
  const response = await fetch(`${url}/v1/agent/metrics`);
  const { Gauges } = (await response.json()) as {
    Gauges: { Name: string; Value: number; Labels: { node?: string } }[];
  };
  const ofFirst = Gauges.filter(({ Labels }) => Labels.node === first);
  const valueOf = (name: string): number | undefined =>
    ofFirst.find(({ Name }) => Name.endsWith(name))?.Value;
  return (valueOf('.origin.head') ?? 0) > 0 && valueOf('.origin.missing') === 0;
}
