import { runCommand, startAgent, type AgentProcess, type CommandResult } from './agent-process.ts';
import { gatewayCommand } from './gateway-process.ts';
import { consulBinary, withoutGrpc } from './real-consul.ts';
import { RunningCommand } from '../clients/support/running-command.ts';

/** A host with a real Consul client agent, which can be swapped for a light agent and back. */
export interface ConsulHost {
  /** Its address, ports and data directory stay the host's after a swap. */
  readonly consul: AgentProcess;
  /** Runs a `grapevine swap` that ends by itself. */
  run(...args: readonly string[]): Promise<CommandResult>;
  /** Starts `grapevine swap`, and resolves when it runs as the light agent. */
  swap(...args: readonly string[]): Promise<AgentProcess>;
  /** Starts `grapevine swap`. The caller ends it. */
  beginSwap(): RunningCommand;
  stop(): Promise<void>;
}

const startMsMax = 120_000;

export async function startConsulHost(
  server: Pick<AgentProcess, 'ports'>,
  gatewayUrl: string,
  config: object,
): Promise<ConsulHost> {
  let configFile = '';
  const consul = await startAgent(
    {
      command: consulBinary(),
      namePrefix: 'host',
      startMsMax,
      args: (file) => ['agent', `-config-file=${(configFile = file)}`],
      config: ({ ports, dataDir, nodeName }) => ({
        node_name: nodeName,
        data_dir: dataDir,
        bind_addr: '127.0.0.1',
        disable_update_check: true,
        retry_join: [`127.0.0.1:${server.ports.serfLan}`],
        ports: { http: ports.http, dns: ports.dns, serf_lan: ports.serfLan, ...withoutGrpc() },
      }),
    },
    { config },
  );
  const [command, ...first] = gatewayCommand();
  const swapArgs = [...first, 'swap', `-config-file=${configFile}`, `-gateway=${gatewayUrl}`];
  const lights: AgentProcess[] = [];
  return {
    consul,
    run: (...args) => runCommand(command, [...swapArgs, ...args]),
    beginSwap: () => new RunningCommand(command, swapArgs, {}, startMsMax),
    swap: async (...args) => {
      const light = await startAgent({
        command,
        namePrefix: 'swap',
        startMsMax,
        args: () => [...swapArgs, ...args],
        config: () => ({}),
        isServing: async (_, signal) =>
          (await fetch(`${consul.url}/v1/grapevine/ready`, { signal })).status === 200,
      });
      lights.push(light);
      return light;
    },
    stop: async () => {
      // Leaving would take seconds.
      for (const agent of [...lights, consul]) await agent.kill().then(() => agent.stop());
    },
  };
}
