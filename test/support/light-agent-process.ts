import { type AgentOptions, type AgentProcess, startAgent } from './agent-process.ts';
import { gatewayCommand, startGateway } from './gateway-process.ts';

export interface LightAgentOptions extends AgentOptions {
  /** Whether the start waits for an attachment, or only for the HTTP port. Default: true. */
  readonly attaches?: boolean;
  /** The command line of `grapevine`, read at each start. Default: that of this checkout. */
  readonly program?: () => readonly string[];
}

/** Starts a light agent in a process of its own. `gateways`: the URLs of their HTTP APIs. */
export function startLightAgent(
  gateways: readonly string[],
  options: LightAgentOptions = {},
): Promise<AgentProcess> {
  const { program = gatewayCommand } = options;
  return startAgent(
    {
      command: 'env',
      namePrefix: 'host',
      startMsMax: 60_000,
      isServing: async (url, signal) => {
        const response = await fetch(`${url}/v1/grapevine/ready`, { signal }).catch(() => undefined);
        await response?.arrayBuffer();
        return response !== undefined && (response.ok || options.attaches === false);
      },
      args: (configFile) => [...program(), 'agent', `-config-file=${configFile}`],
      config: ({ ports, dataDir, nodeName }) => ({
        node_name: nodeName,
        data_dir: dataDir,
        bind_addr: '127.0.0.1',
        client_addr: '127.0.0.1',
        limits: { http_max_conns_per_client: 15_000 },
        ports: { http: ports.http, dns: ports.dns },
        grapevine: { gateways },
      }),
    },
    options,
  );
}

/** A light agent with a gateway of its own, which stops with it. Both get the configuration, except what concerns the node. */
export async function startBehindGateway({ config = {} }: AgentOptions = {}): Promise<AgentProcess> {
  const ofNode = new Set(['node_name', 'services', 'checks', 'watches']);
  const shared = Object.fromEntries(Object.entries(config).filter(([key]) => !ofNode.has(key)));
  const gateway = await startGateway({ config: { ...shared, node_name: 'the-gateway' } });
  const agent = await startLightAgent([gateway.url], { config }).catch(async (error: unknown) => {
    await gateway.stop();
    throw error;
  });
  const stopAgent = agent.stop.bind(agent);
  return Object.assign(agent, { stop: () => stopAgent().then(() => gateway.stop()) });
}
