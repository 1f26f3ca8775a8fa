import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { takePortBlock } from '../../test/support/port-block.ts';

// The processes of the demo. All of them end with it.

export const root = process.cwd();
export const grapevine = [process.execPath, join(root, 'dist/bin/grapevine.js')] as const;

const place = mkdtempSync(join(tmpdir(), 'grapevine-demo-'));
const running = new Set<ChildProcess>();
/** What each agent has printed, by its name. */
const logs = new Map<string, string>();
let stopping = false;
/** How long an agent gets to stop before it is killed, milliseconds. */
const stopMsMax = 5000;

export interface Ran {
  readonly code: number;
  readonly output: string;
}

/** Runs a command silently. Returns what it printed on both of its outputs. `onLine` gets standard output as it comes. */
export async function capture(
  program: readonly [string, ...string[]],
  args: readonly string[] = [],
  onLine?: (line: string) => void,
): Promise<Ran> {
  const [command, ...before] = program;
  return new Promise((resolve) => {
    const child = execFile(
      command,
      [...before, ...args],
      { maxBuffer: Infinity },
      (error, stdout, stderr) => {
        const code = error === null ? 0 : typeof error.code === 'number' ? error.code : 1;
        resolve({ code, output: `${stdout}${stderr}`.trim() });
      },
    );
    keep(child);
    if (onLine !== undefined && child.stdout !== null) createInterface(child.stdout).on('line', onLine);
  });
}

async function* reservedPorts(): AsyncGenerator<number, never> {
  for (;;) {
    const block = await takePortBlock();
    for (let n = 0; n < 9; n++) yield block.port(n);
  }
}
const freePorts = reservedPorts();

/** Never the same one twice, and none that the system may give to a connection while its agent is down. */
export async function freePort(): Promise<number> {
  return (await freePorts.next()).value;
}

export interface Agent {
  readonly name: string;
  readonly url: string;
  /** Kills its process. */
  kill(): Promise<void>;
  /** Starts it again, with the same ports and data. */
  restart(): Promise<void>;
}

export interface AgentPlan {
  readonly name: string;
  readonly program: readonly [string, ...string[]];
  /** Settings beside those of every agent of the demo, which they override; `ports` are merged. */
  readonly config: Readonly<Record<string, unknown>>;
  /** Whether the agent at this URL answers already. */
  readonly ready: (url: string) => Promise<boolean>;
}

/** Starts an agent, of Consul or of Grapevine, on loopback and free ports, and waits until it is ready. */
export async function startAgent({ name, program, config, ready }: AgentPlan): Promise<Agent> {
  const [http, dns, lan, wan, server] = await Promise.all([1, 2, 3, 4, 5].map(freePort));
  const file = join(place, `${name}.json`);
  const ports = {
    http,
    dns,
    serf_lan: lan,
    serf_wan: wan,
    server,
    grpc: -1,
    ...(config['ports'] as object | undefined),
  };
  const common = { node_name: name, data_dir: join(place, name), bind_addr: '127.0.0.1', server: true };
  // The file may hold a gossip key.
  writeFileSync(file, JSON.stringify({ ...common, ...config, ports }), { mode: 0o600 });
  const url = `http://127.0.0.1:${http}`;
  const [command, ...before] = program;
  const start = async (): Promise<ChildProcess> => {
    const child = keep(
      spawn(command, [...before, 'agent', `-config-file=${file}`], { stdio: ['ignore', 'pipe', 'pipe'] }),
    );
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on('data', (chunk: Buffer) =>
        logs.set(name, ((logs.get(name) ?? '') + chunk.toString()).slice(-1_000_000)),
      );
    }
    for (const deadline = Date.now() + 90_000; Date.now() < deadline;) {
      if (child.exitCode !== null) break;
      if (await ready(url).catch(() => false)) return child;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    throw new Error(`${name} did not start:\n${logs.get(name)?.slice(-2000)}`);
  };
  let child = await start();
  return {
    name,
    url,
    kill: () => end(child, 'SIGKILL'),
    restart: async () => {
      child = await start();
    },
  };
}

/** Saves the agents' logs below the directory, and returns where. */
export function keepLogs(directory: string): string {
  const kept = join(directory, 'logs');
  mkdirSync(kept, { recursive: true });
  for (const [name, text] of logs) writeFileSync(join(kept, `${name}.log`), text);
  return kept;
}

/** Ends everything that the demo started, and removes what it wrote. */
export async function stopAll(): Promise<void> {
  stopping = true;
  await Promise.all([...running].map((child) => end(child, 'SIGTERM')));
  rmSync(place, { recursive: true, force: true });
}

function keep<Child extends ChildProcess>(child: Child): Child {
  if (stopping) child.kill('SIGKILL');
  running.add(child);
  child.once('exit', () => running.delete(child));
  child.once('error', () => running.delete(child));
  return child;
}

async function end(child: ChildProcess, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const gone = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  child.kill(signal);
  const late = setTimeout(() => child.kill('SIGKILL'), stopMsMax);
  await gone;
  clearTimeout(late);
}
