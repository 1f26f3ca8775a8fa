import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import type { describe as jestDescribe, test as jestTest } from '@jest/globals';
import {
  type AgentOptions,
  type AgentProcess,
  type CommandOptions,
  type CommandResult,
  projectRoot,
  runCommand,
  startAgent,
} from './agent-process.ts';

/** A real Consul server of one node, with everything that it needs of its own. */
export interface RealConsul extends AgentProcess {
  /** Runs the `consul` CLI of the same binary against this server. */
  cli(args: readonly string[], options?: CommandOptions): Promise<CommandResult>;
}

/** Where the binary is, or why it cannot be had. Asked once per process. */
export function findConsulBinary(): { readonly path: string } | { readonly missing: string } {
  found ??= look();
  return found;
}

let found: { readonly path: string } | { readonly missing: string } | undefined;

function look(): { readonly path: string } | { readonly missing: string } {
  try {
    // Every worker would download the release at once, and every file would try again after a failure.
    const stdout = execFileSync(join(projectRoot(), 'scripts/real-consul.sh'), ['--no-release'], {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    return { path: stdout.trim() };
  } catch (error) {
    const stderr = (error as { stderr?: unknown }).stderr;
    const said =
      typeof stderr === 'string' ? stderr.split('\n').filter((line) => line.startsWith('real-consul:')) : [];
    return { missing: said.length === 0 ? String(error) : said.join(' ').replaceAll('real-consul: ', '') };
  }
}

/** The binary's path. Throws where it cannot be had. */
export function consulBinary(): string {
  const binary = findConsulBinary();
  if ('missing' in binary) throw new Error(binary.missing);
  return binary.path;
}

let version: string | undefined;

/** The binary's version, such as `1.21.4`. Throws where it cannot be had. */
export function consulVersion(): string {
  version ??= /^Consul v?(\d+\.\d+\.\d+)/.exec(
    execFileSync(consulBinary(), ['version'], { encoding: 'utf8' }),
  )?.[1];
  if (version === undefined) throw new Error(`"${consulBinary()} version" names no version`);
  return version;
}

/** Whether the binary has this version, such as `1.14`, or a later one. False if there is no binary. */
export function consulIsAtLeast(wanted: string): boolean {
  return 'path' in findConsulBinary() && consulVersion().localeCompare(wanted, 'en', { numeric: true }) >= 0;
}

/** The `ports` that turn gRPC off. Since 1.14 a server listens on 8503 by default; older versions refuse that key. */
export function withoutGrpc(): { readonly grpc: -1; readonly grpc_tls?: -1 } {
  return consulIsAtLeast('1.14') ? { grpc: -1, grpc_tls: -1 } : { grpc: -1 };
}

/**
 * Starts a durable (not `-dev`) server that elects itself, and waits until it has a leader and the
 * serfHealth check of its own node, which is when sessions and health queries begin to work.
 */
export async function startRealConsul(options: AgentOptions = {}): Promise<RealConsul> {
  const binary = consulBinary();
  const agent = await startAgent(
    {
      command: binary,
      namePrefix: 'consul',
      startMsMax: 60_000,
      isServing,
      args: (configFile) => ['agent', '-server', '-bootstrap', `-config-file=${configFile}`],
      config: ({ ports, dataDir, nodeName }) => ({
        node_name: nodeName,
        data_dir: dataDir,
        bind_addr: '127.0.0.1',
        client_addr: '127.0.0.1',
        disable_update_check: true,
        // The shortest election that Consul offers; the default suits slow machines and takes seconds.
        performance: { raft_multiplier: 1 },
        // The default of 200 is per client address, and all clients of a test have the same.
        limits: { http_max_conns_per_client: 15_000 },
        ports: {
          http: ports.http,
          dns: ports.dns,
          server: ports.server,
          serf_lan: ports.serfLan,
          serf_wan: ports.serfWan,
          ...withoutGrpc(),
        },
      }),
    },
    options,
  );
  return Object.assign(agent, {
    cli: (args: readonly string[], cliOptions: CommandOptions = {}): Promise<CommandResult> =>
      runCommand(binary, args, {
        ...cliOptions,
        env: { CONSUL_HTTP_ADDR: agent.url, ...cliOptions.env },
      }),
  });
}

/** It avoids `/v1/health/node/`, because the gate `consul-servers` would count that read as a client that still asks Consul. */
async function isServing(url: string, signal: AbortSignal, nodeName: string): Promise<boolean> {
  const response = await fetch(`${url}/v1/internal/ui/node/${encodeURIComponent(nodeName)}`, { signal });
  const text = await response.text();
  if (!response.ok) return false;
  const { Checks } = JSON.parse(text) as { Checks: { CheckID: string; Status: string }[] };
  return Checks.some(({ CheckID, Status }) => CheckID === 'serfHealth' && Status === 'passing');
}

/**
 * `describe` for tests that need a real Consul. Where the binary cannot be had they are skipped, with the
 * reason in the title; with GRAPEVINE_REQUIRE_CONSUL=1 that is an error instead. With `since`, such as `1.21`, they
 * are also skipped for an older binary.
 */
export function describeRealConsul(title: string, fn: () => void, since = '0'): void {
  // Taken from jest's globals, not imported: demo and benchmarks use this module too, outside of jest.
  const { describe, test } = globalThis as unknown as {
    describe: typeof jestDescribe;
    test: typeof jestTest;
  };
  const binary = findConsulBinary();
  if ('path' in binary) {
    const skip = (): void =>
      test.todo(`skipped: needs Consul ${since} in CONSUL_BIN, not ${consulVersion()}`);
    describe(title, since === '0' || consulIsAtLeast(since) ? fn : skip);
    return;
  }
  if (process.env['GRAPEVINE_REQUIRE_CONSUL'] === '1') throw new Error(`${title}: ${binary.missing}`);
  describe(title, () => {
    test.todo(`needs a real Consul, which cannot be had: ${binary.missing}`);
  });
}

/** As `describeRealConsul`, for what Consul has removed in the version `removedIn`. Skipped for that one and later ones. */
export function describeOlderConsul(title: string, fn: () => void, removedIn: string): void {
  const { test } = globalThis as unknown as { test: typeof jestTest };
  const skip = (): void => test.todo(`skipped: needs a Consul before ${removedIn}, not ${consulVersion()}`);
  describeRealConsul(title, consulIsAtLeast(removedIn) ? skip : fn);
}
