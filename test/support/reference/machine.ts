import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { dirname, join } from 'node:path';
import { must } from '../../../src/kernel/assert.ts';
import { type AgentProcess, startAgent } from '../agent-process.ts';
import { type Credentials, FleetClient } from '../fleet-client.ts';
import { killPlaceholders } from '../placeholder.ts';
import type { Spot } from './site.ts';

export type Region = 'eu' | 'us' | 'ap';

export interface MachineFacts extends Spot {
  readonly name: string;
  readonly region: Region;
  readonly datacenter: string;
  readonly isServer: boolean;
  /** It stands for /etc/grapevine.d, and is the working directory. */
  readonly directory: string;
  /** Of `api`. */
  readonly credentials: Required<Omit<Credentials, 'servername'>>;
}

/** A server or an application host of the reference fleet, with the agent that runs on it. */
export class Machine {
  readonly name: string;
  readonly region: Region;
  readonly datacenter: string;
  readonly isServer: boolean;
  readonly address: string;
  readonly enter: readonly string[];
  readonly directory: string;
  readonly dataDir: string;
  /** HTTPS at a server, HTTP at a host. */
  readonly url: string;
  /** A client with the management token. */
  readonly api: FleetClient;
  /** The program and its arguments. `restart` reads them again. */
  command: readonly string[] = [];
  /** Further variables of the program's environment. `restart` reads them again. */
  readonly env: Record<string, string> = {};
  /** Consul's standard certificate has this name, and no address. */
  readonly servername: string | undefined;
  readonly #ca: string;
  readonly #clients: FleetClient[] = [];
  readonly #processes: AgentProcess[] = [];

  constructor(facts: MachineFacts) {
    this.name = facts.name;
    this.region = facts.region;
    this.datacenter = facts.datacenter;
    this.isServer = facts.isServer;
    this.address = facts.address;
    this.enter = facts.enter;
    this.directory = facts.directory;
    this.dataDir = join(facts.directory, 'data');
    this.url = facts.isServer ? `https://${facts.address}:8501` : `http://${facts.address}:8500`;
    this.servername = facts.name.startsWith('consul-') ? `server.${facts.datacenter}.consul` : undefined;
    this.#ca = facts.credentials.ca;
    this.api = this.client(facts.credentials.token);
    mkdirSync(this.dataDir, { recursive: true });
  }

  get process(): AgentProcess {
    return must(this.#processes.at(-1), `${this.name} was started`);
  }

  /** A client of this machine's agent. It is closed with the machine. */
  client(token?: string): FleetClient {
    const client = new FleetClient(this.url, {
      ca: this.#ca,
      servername: this.servername,
      ...(token !== undefined && { token }),
    });
    this.#clients.push(client);
    return client;
  }

  write(path: string, content: string): void {
    const file = join(this.directory, path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, content);
  }

  /** Starts a program, and leaves the previous one alone. Resolves when `isServing`, by default when the API's port is open. */
  async start(
    command: readonly string[],
    isServing = (): Promise<boolean> => this.isListening(),
  ): Promise<void> {
    this.command = command;
    const variables = (): readonly string[] => Object.entries(this.env).map((pair) => pair.join('='));
    this.#processes.push(
      await startAgent({
        command: 'env',
        args: () => ['-C', this.directory, ...variables(), ...this.enter, ...this.command],
        config: () => ({}),
        namePrefix: this.name,
        startMsMax: 180_000,
        isServing,
      }),
    );
  }

  restart(): Promise<void> {
    return this.process.restart();
  }

  kill(): Promise<void> {
    return this.process.kill();
  }

  /** Stops the agent as `systemctl stop` does. */
  async terminate(): Promise<void> {
    this.signal('SIGTERM');
    await this.process.exited();
  }

  signal(signal: NodeJS.Signals): void {
    process.kill(this.process.pid, signal);
  }

  /** Kills the agent, and empties its data directory. */
  async wipe(): Promise<void> {
    await this.kill();
    for (const name of readdirSync(this.dataDir)) rmSync(join(this.dataDir, name), { recursive: true });
  }

  isListening(): Promise<boolean> {
    return new Promise((resolve) => {
      const socket = connect(Number(new URL(this.url).port), this.address);
      socket.once('connect', () => resolve(true)).once('connect', () => socket.destroy());
      socket.once('error', () => resolve(false));
    });
  }

  output(): string {
    return this.#processes.map((each) => each.output()).join('');
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    await Promise.all(this.#processes.map((each) => each.kill().then(() => each.stop())));
    killPlaceholders(this.dataDir);
  }
}
