import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../../src/kernel/assert.ts';
import type { Rng } from '../../../test/sim/lib/rng.ts';
import { runCommand } from '../../../test/support/agent-process.ts';
import { gatewayCommand } from '../../../test/support/gateway-process.ts';
import type { Machine } from '../../../test/support/reference/machine.ts';
import type { Site } from './site.ts';

const commandsMax = 80;
const stepsBackMax = 2;

/** Has read nothing, tries everything as early as possible, and does only what a command prints. It never skips or forces anything. */
export class HastyOperator {
  readonly #site: Site;
  readonly #rng: Rng;
  readonly #swapped = new Set<Machine>();
  #stepsBack = 0;
  /** As a refusal has printed them. */
  #finishFlags: readonly string[] = [];
  #wasWatcherNamed = false;

  constructor(site: Site, rng: Rng) {
    this.#site = site;
    this.#rng = rng;
  }

  /** Resolves when a command has said that Consul can be turned off. */
  async migrate(): Promise<void> {
    const { fleet, consul, balancer } = this.#site;
    balancer.pointAt(fleet.balancer.url);
    for (let count = 0; count < commandsMax; count++) {
      const action = this.#rng.pick([
        'swap',
        'forward',
        'forward',
        'keys',
        'back',
        'finish',
        'finish',
      ] as const);
      const host = this.#rng.pick(consul.hosts);
      if (action === 'swap') await this.#swap(host);
      else if (action === 'forward') await this.#run('-to=cutover');
      else if (action === 'keys') await this.#run('-to=cutover', '-kind=kv');
      else if (action === 'back' && this.#stepsBack++ < stepsBackMax)
        await this.#run(`-to=${this.#rng.pick(['dual', 'shadow', 'local-reads'])}`);
      else if (
        action === 'finish' &&
        (await this.#confirmed('finish', ...this.#finishFlags)).includes('Consul can be turned off')
      )
        return;
    }
    throw new Error(`${commandsMax} commands did not finish the migration`);
  }

  #run(...flags: readonly string[]): Promise<string> {
    return this.#confirmed('run', ...flags, '-evidence=2s', '-patience=20s');
  }

  /** A command that asks is typed again with the answer, after the remedies that it has printed. */
  async #confirmed(...args: readonly string[]): Promise<string> {
    const output = await this.#type('migrate', ...args);
    return output.includes('Type "yes"') ? this.#type('migrate', ...args, '-yes') : output;
  }

  async #type(...args: readonly string[]): Promise<string> {
    const { fleet, balancer } = this.#site;
    // A run waits at this gate, so its advice is followed in a second terminal.
    let restarting: Promise<unknown> = Promise.resolve();
    const onLine = (line: string): void => {
      if (!/report-bypass-writes: .*point the writers.*report -restart/.test(line)) return;
      balancer.closeOldConnections();
      restarting = sleep(5000).then(() =>
        fleet.command(['migrate', 'report', '-restart', '-reason=it was printed', '-settle=0s']),
      );
    };
    const [program, ...first] = gatewayCommand();
    const env = {
      CONSUL_HTTP_ADDR: must(fleet.servers[0]).url,
      CONSUL_HTTP_TOKEN: fleet.tokens.root,
      CONSUL_CACERT: fleet.caFile,
    };
    const { stdout, stderr } = await runCommand(program, [...first, ...args], { env, onLine });
    await restarting;
    console.log(`$ grapevine ${args.join(' ')}\n${stdout}${stderr}`);
    await this.#followAdvice(stdout + stderr);
    return stdout + stderr;
  }

  async #followAdvice(output: string): Promise<void> {
    const { fleet, consul, balancer } = this.#site;
    this.#finishFlags =
      /^ +grapevine migrate finish (.*)$/m.exec(output)?.[1]?.split(' ') ?? this.#finishFlags;
    // Once the gate has seen the watcher, only its refusal moves it. So a command that waits the watcher out harms it.
    this.#wasWatcherNamed ||= output.includes('/v1/health/service/');
    if (
      this.#wasWatcherNamed
        ? /^Stopped: these gates[^]*\/v1\/health\/service\//m.test(output)
        : output.includes('Idle blocking queries')
    )
      this.#site.watcher.pointAt(must(fleet.servers[2]));
    if (output.includes('close its connections')) balancer.closeOldConnections();
    if (output.includes('name servers that forward to Consul')) {
      this.#site.forwardDnsTo(must(fleet.servers[0]));
      await sleep(15_000);
    }
    if (output.includes('prints the block to paste')) {
      const plan = await fleet.run(['migrate', 'plan']);
      const block = must(
        /that the gateways lack.*\n((?: {2}.*\n)+)/.exec(plan)?.[1],
        'the plan has settings',
      );
      for (const server of fleet.servers) {
        server.write(`settings-${Date.now()}.hcl`, block);
        await server.terminate();
        await server.restart();
        await fleet.untilWhole();
      }
    }
    if (output.includes('migrate report -restart'))
      await fleet.run(['migrate', 'report', '-restart', '-reason=it was printed', '-settle=0s']);
    if (/grapevine swap/.test(output))
      for (const host of consul.hosts.filter(({ name }) => output.includes(`"${name}"`)))
        await this.#swap(host);
  }

  async #swap(host: Machine): Promise<void> {
    const { fleet, consul, seen, semaphore, hostLock } = this.#site;
    if (this.#swapped.has(host)) return;
    const [program, ...args] = fleet.swapCommand(host);
    const check = async (
      ...flags: readonly string[]
    ): Promise<{ readonly code: number; readonly text: string }> => {
      const options = { cwd: host.directory, env: { CONSUL_HTTP_TOKEN: consul.tokens.root } };
      const { code, stdout, stderr } = await runCommand(
        must(program),
        [...args, ...flags, '-dry-run'],
        options,
      );
      console.log(`${host.name}$ grapevine swap ${flags.join(' ')}\n${stdout}${stderr}`);
      return { code, text: stdout + stderr };
    };
    // A swap that is not refused never ends, so its refusal is read from a dry run.
    const swap = async (...flags: readonly string[]): Promise<boolean> => {
      if ((await check(...flags)).code !== 0) return false;
      seen.harmed.add(host);
      await fleet.swap(host, ...flags);
      seen.harmed.delete(host);
      this.#swapped.add(host);
      return true;
    };
    const { code, text } = await check();
    if (text.includes('-keep-node') && (await swap('-keep-node'))) return;
    if (code === 0) await swap();
    if (code === 0 || !text.includes('make a switchover')) return;
    if (text.includes(hostLock.key)) await hostLock.switchOver();
    await semaphore.without(host.name, () => sleep(2000).then(() => swap()));
  }
}
