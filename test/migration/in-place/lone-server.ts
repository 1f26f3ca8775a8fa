import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { consulBinary, withoutGrpc } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite, type Site } from '../../support/reference/site.ts';

const ownFile = 'grapevine-files/grapevine-agent.hcl';
const swap = ['swap', '-config-file=consul.json', `-config-file=${ownFile}`];

/** The only server of a datacenter, on an address of its own with Consul's usual ports. There is no systemd. */
export class LoneServer {
  readonly directory = mkdtempSync(join(tmpdir(), 'grapevine-lone-'));
  address = '';
  /** Of the gateway. */
  output = '';
  /** The command line of `grapevine`, for later commands and starts. */
  program = gatewayCommand();
  readonly #token: string;
  #network: Site | undefined;
  #consul: ChildProcess | undefined;
  #gateway: ChildProcess | undefined;

  /** `token`: the operator's. */
  constructor(token = '') {
    this.#token = token;
  }

  get url(): string {
    return `http://${this.address}:8500`;
  }

  async start(keys: object): Promise<void> {
    this.#network = await loopbackSite();
    ({ address: this.address } = await this.#network.add('server'));
    const config = {
      server: true,
      bootstrap_expect: 1,
      data_dir: 'data',
      bind_addr: this.address,
      client_addr: this.address,
      disable_update_check: true,
      max_query_time: '5s',
      performance: { raft_multiplier: 1 },
      ports: withoutGrpc(),
      ...keys,
    };
    writeFileSync(join(this.directory, 'consul.json'), JSON.stringify(config));
    await this.restartConsul();
  }

  command(...args: readonly string[]): Promise<CommandResult> {
    const [program, ...first] = this.program;
    const env = { CONSUL_HTTP_ADDR: this.url, CONSUL_HTTP_TOKEN: this.#token };
    return runCommand(program, [...first, ...args], { cwd: this.directory, env });
  }

  async run(...args: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await this.command(...args);
    if (code !== 0) throw new Error(`"${args.join(' ')}" exited with ${code}:\n${stdout}${stderr}`);
    return stdout;
  }

  /** All steps from `migrate init` until the gateway has the ports. */
  async swap(): Promise<void> {
    await this.run('migrate', 'init');
    await this.restartGateway();
    await this.restartConsul(must(/'(-hcl=.*)'/.exec(await this.run(...swap, '-take-ports'))?.[1]));
    await this.run(...swap, '-take-ports');
  }

  dryRun(): Promise<CommandResult> {
    return this.command(...swap, '-take-ports', '-dry-run');
  }

  async undo(): Promise<void> {
    await this.run(...swap, '-undo', '-force');
    await this.restartConsul();
    await this.run(...swap, '-undo');
  }

  /** `hcl` is added to the gateway's file. */
  async reload(hcl: string): Promise<void> {
    appendFileSync(join(this.directory, ownFile), hcl);
    await this.run('reload');
  }

  /** `hcl` is added to the gateway's file. */
  async restartGateway(hcl = ''): Promise<void> {
    await end(this.#gateway);
    appendFileSync(join(this.directory, ownFile), hcl);
    const [program, ...first] = this.program;
    this.output = '';
    const gateway = (this.#gateway = this.#start(program, [...first, ...swap]));
    for (const stream of [gateway.stdout, gateway.stderr])
      stream?.on('data', (chunk: Buffer) => (this.output += chunk.toString()));
    await eventually(
      () => Promise.resolve(/gateway is running|Nothing was changed/.test(this.output)),
      120_000,
    );
    if (!existsSync(join(this.directory, 'data-grapevine/api.sock'))) throw new Error(this.output);
  }

  async restartConsul(...flags: readonly string[]): Promise<void> {
    await this.endConsul();
    this.#consul = this.#start(consulBinary(), ['agent', '-config-file=consul.json', ...flags]);
    for (const stream of [this.#consul.stdout, this.#consul.stderr]) stream?.resume();
    const headers = { connection: 'close', 'x-consul-token': this.#token };
    await eventually(
      async () => (await fetch(`${this.url}/v1/catalog/nodes?consistent`, { headers })).ok,
      120_000,
    );
  }

  endConsul(): Promise<void> {
    return end(this.#consul);
  }

  async stop(): Promise<void> {
    await Promise.all([end(this.#gateway), end(this.#consul)]);
    await this.#network?.close();
    rmSync(this.directory, { recursive: true, force: true });
  }

  #start(program: string, args: readonly string[]): ChildProcess {
    return spawn(program, args, { cwd: this.directory, env: { PATH: process.env['PATH'] } });
  }
}

async function end(child: ChildProcess | undefined): Promise<void> {
  if (child?.kill('SIGKILL') === true) await once(child, 'exit');
}
