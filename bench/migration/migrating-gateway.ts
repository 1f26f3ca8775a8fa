import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import type { Phase } from '../../src/state/migration/phases.ts';
import { FleetClient } from '../../test/support/fleet-client.ts';
import { startAgent } from '../../test/support/agent-process.ts';
import { gatewayCommand, type GatewayProcess } from '../../test/support/gateway-process.ts';
import { mostGates } from '../../test/support/skips.ts';

const base = '/v1/grapevine/migration';

interface Status {
  readonly rules: readonly { readonly of: string; readonly prefix: string }[];
}

/** A gateway that migrates keys from a Consul. */
export interface MigratingGateway {
  readonly gateway: GatewayProcess;
  readonly client: FleetClient;
  /** Makes the steps to these phases, one after the other. */
  readonly walk: (prefix: string, to: readonly Phase[]) => Promise<void>;
  stop(): Promise<void>;
}

export async function startMigratingGateway(
  source: string,
  config: object = {},
  env = {},
): Promise<MigratingGateway> {
  const gateway = await startGateway({ source, limits: { lag: '30s' }, ...config }, env);
  const client = new FleetClient(gateway.url);
  const migrating: MigratingGateway = {
    gateway,
    client,
    walk: async (prefix, to) => {
      for (const phase of to) await step(client, { prefix }, phase);
    },
    stop: async () => {
      client.close();
      await gateway.stop();
    },
  };
  await until('the first rules are written', 30, async () => {
    const { rules } = await client.json<Status>(`${base}/status`).catch(() => ({ rules: [] }));
    return rules.length >= 2;
  });
  return migrating;
}

/** The health of nodes is the source's here, so that `isServing` cannot go by it. */
function startGateway(migration: object, env: Readonly<Record<string, string>>): Promise<GatewayProcess> {
  const [command, ...before] = gatewayCommand();
  return startAgent(
    {
      command,
      namePrefix: 'gateway',
      startMsMax: 30_000,
      args: (configFile) => [...before, 'agent', '-server', '-bootstrap', `-config-file=${configFile}`],
      config: ({ ports, dataDir, nodeName }) => ({
        node_name: nodeName,
        data_dir: dataDir,
        bind_addr: '127.0.0.1',
        client_addr: '127.0.0.1',
        limits: { http_max_conns_per_client: 15_000 },
        ports: {
          http: ports.http,
          dns: ports.dns,
          server: ports.server,
          grpc: -1,
          serf_lan: ports.serfLan,
          serf_wan: ports.serfWan,
        },
        migration,
      }),
      isServing: async (url, signal) => {
        const answer = await fetch(`${url}/v1/agent/self`, { signal }).catch(() => undefined);
        await answer?.text();
        return answer?.status === 200;
      },
    },
    { env },
  );
}

/** Orders a step until it is made. Answers how long it held writes, and how often it was called off. */
export async function step(
  client: FleetClient,
  rule: { readonly kind?: 'catalog'; readonly prefix: string },
  phase: Phase,
): Promise<{ heldMs: number | null; calledOff: number }> {
  const made = { heldMs: null as number | null, calledOff: 0 };
  let last = '';
  await until(`${phase} of ${JSON.stringify(rule)}`, 120, async () => {
    const order = {
      ...rule,
      phase,
      reason: 'a bench has no time',
      skip: phase === 'cutover' ? mostGates : [],
    };
    const answer = await client.put(`${base}/step`, JSON.stringify(order));
    last = answer.text;
    if (answer.status !== 200) return false;
    const { result, heldMs, message } = JSON.parse(answer.text) as StepReport;
    last = message;
    made.heldMs = heldMs;
    if (result === 'called-off') made.calledOff += 1;
    if (made.calledOff === 3) throw new Error('called off three times');
    return result === 'done';
  }).catch((error: unknown) => {
    throw new Error(`${String(error)}: ${last}`, { cause: error });
  });
  return made;
}

/** Asks every 50 ms. */
export async function until(what: string, secondsMax: number, isSo: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + secondsMax * 1000;
  while (!(await isSo())) {
    if (performance.now() > endMs) throw new Error(`not within ${secondsMax} s: ${what}`);
    await pause(50);
  }
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
