import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { copyFileSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestAuthority } from '../support/certificates.ts';
import { NotifySocket } from '../support/notify-socket.ts';

/** After so long without a word systemd ends a service that it watches. */
export const watchdogMs = 20_000;

const gossipKey = randomBytes(32).toString('base64');

/** A program with its own addresses on both hosts, and the default ports. */
export interface Product {
  readonly name: 'consul' | 'grapevine';
  readonly command: readonly string[];
  /** The third part of its addresses. */
  readonly net: 1 | 2;
}

/** Where its clients are served. */
export function clientAddress({ net }: Product): string {
  return `127.0.${net}.1`;
}

export function farAddress({ net }: Product): string {
  return `10.77.${net}.2`;
}

/**
 * Makes two hosts, `near` (this process's) and `far`, with a line between them. It needs a network and mounts of its own, where
 * `ip netns` keeps its names.
 */
export function wire(products: readonly Product[]): void {
  const ip = (...args: readonly string[]): void => void execFileSync('ip', args);
  const atFar = ['netns', 'exec', 'far', 'ip'];
  execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', '/run']);
  ip('netns', 'add', 'far');
  ip('link', 'add', 'line', 'type', 'veth', 'peer', 'name', 'line', 'netns', 'far');
  for (const [host, run] of [
    [1, ip],
    [2, (...args: readonly string[]) => ip(...atFar, ...args)],
  ] as const) {
    run('link', 'set', 'lo', 'up');
    for (const { net } of products) run('address', 'add', `10.77.${net}.${host}/24`, 'dev', 'line');
    run('link', 'set', 'line', 'up');
  }
}

/** Cuts the line at its far end, as a cable is pulled: what is sent is lost without a word. */
export function setLine(state: 'up' | 'down'): void {
  execFileSync('ip', ['netns', 'exec', 'far', 'ip', 'link', 'set', 'line', state]);
}

/** Answers every request on port 80 of the far host. */
export function startFarServer(): ChildProcess {
  const server = "require('http').createServer((_, res) => res.end('far')).listen(80)";
  return spawn('ip', ['netns', 'exec', 'far', process.execPath, '-e', server], { stdio: 'ignore' });
}

/** Steps the clock of a Node process by what stands in a file, in milliseconds, whenever it gets SIGUSR2. */
const clock = `
const { readFileSync } = require('node:fs');
const Real = Date;
let step = 0;
globalThis.Date = class Date extends Real {
  constructor(...args) { if (args.length > 0) super(...args); else super(Real.now() + step); }
  static now() { return Real.now() + step; }
};
process.on('SIGUSR2', () => { step = Number(readFileSync(process.env.CLOCK_FILE, 'utf8')); });`;

/** One program on both hosts. The near one is a service of a stand-in for systemd. */
export class Service {
  readonly product: Product;
  readonly #place: string;
  readonly #near: ChildProcess;
  readonly #far: ChildProcess;
  readonly #systemd: NotifySocket;

  private constructor(product: Product, place: string, systemd: NotifySocket) {
    this.product = product;
    this.#place = place;
    this.#systemd = systemd;
    const address = `10.77.${product.net}.1`;
    this.#near = this.#run('near', [], {
      server: true,
      bootstrap: true,
      bind_addr: address,
      ports: { https: 8501 },
      cert_file: join(place, 'cert.pem'),
      key_file: join(place, 'key.pem'),
    });
    this.#far = this.#run('far', ['ip', 'netns', 'exec', 'far'], {
      bind_addr: farAddress(product),
      retry_join: [address],
      retry_interval: '1s',
    });
  }

  static async start(product: Product, place: string, authority: TestAuthority): Promise<Service> {
    writeFileSync(join(place, 'clock.cjs'), clock);
    const systemd = await NotifySocket.open(join(place, 'notify'));
    useCertificate(place, authority, 'first');
    const service = new Service(product, place, systemd);
    while (!(await service.#isServing())) await new Promise((resolve) => setTimeout(resolve, 100));
    // A Consul server that is alone says nothing.
    if (product.name === 'grapevine') await systemd.heard('READY=1');
    return service;
  }

  async #isServing(): Promise<boolean> {
    if (!this.isRunning) throw new Error(`${this.product.name} has ended: see ${this.#place}/near.log`);
    try {
      const health = await fetch(`http://${clientAddress(this.product)}:8500/v1/health/node/near`);
      return ((await health.json()) as unknown[]).length > 0;
    } catch {
      return false;
    }
  }

  #run(host: 'near' | 'far', before: readonly string[], config: object): ChildProcess {
    const file = join(this.#place, `${host}.json`);
    const own = {
      node_name: host,
      data_dir: join(this.#place, host),
      disable_update_check: true,
      encrypt: gossipKey,
      client_addr: clientAddress(this.product),
    };
    writeFileSync(file, JSON.stringify({ ...own, performance: { raft_multiplier: 1 }, ...config }));
    const log = openSync(join(this.#place, `${host}.log`), 'a');
    const isNear = host === 'near';
    const [command, ...args] = [...before, ...this.product.command, 'agent', `-config-file=${file}`];
    return spawn(command, args, {
      stdio: ['ignore', log, log],
      env: {
        ...process.env,
        ...(isNear ? { NOTIFY_SOCKET: join(this.#place, 'notify'), WATCHDOG_USEC: `${watchdogMs}000` } : {}),
        ...(isNear ? { NODE_OPTIONS: `--require ${join(this.#place, 'clock.cjs')}` } : {}),
        CLOCK_FILE: join(this.#place, 'clock'),
      },
    });
  }

  /** Only programs that run on Node have a clock that can be stepped alone. */
  stepClock(ms: number): void {
    if (this.product.name !== 'grapevine') return;
    writeFileSync(join(this.#place, 'clock'), String(ms));
    this.#near.kill('SIGUSR2');
  }

  renewCertificate(authority: TestAuthority): void {
    useCertificate(this.#place, authority, 'second');
    if (this.product.name === 'grapevine') return void this.#near.kill('SIGHUP');
    // Consul has no checks while it reloads. This call blocks, so no client asks it meanwhile.
    const [command = 'consul'] = this.product.command;
    execFileSync(command, ['reload', `-http-addr=${clientAddress(this.product)}:8500`]);
  }

  /** How often it has told systemd that it lives. */
  get beats(): number {
    return this.#systemd.said.split('WATCHDOG=1').length - 1;
  }

  get isRunning(): boolean {
    return this.#near.exitCode === null && this.#near.signalCode === null;
  }

  /** Stops both. Answers the exit code of the near one; `null`: a signal ended it. */
  async stop(): Promise<number | null> {
    const ended = this.isRunning ? once(this.#near, 'exit') : Promise.resolve([this.#near.exitCode]);
    this.#near.kill('SIGTERM');
    const [code] = (await ended) as [number | null];
    this.#far.kill('SIGKILL');
    this.#systemd.close();
    return code;
  }
}

function useCertificate(place: string, authority: TestAuthority, name: string): void {
  const { certFile, keyFile } = authority.issue(name);
  copyFileSync(certFile, join(place, 'cert.pem'));
  copyFileSync(keyFile, join(place, 'key.pem'));
}
