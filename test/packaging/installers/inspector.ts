import { consulRuns } from '../../support/consul-runs.ts';
import { expect } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import type { Installer } from '../../site/installer.ts';
import { restart } from '../../site/installers.ts';
import { ClosedNetwork } from '../../site/networks.ts';
import { Operator } from '../../site/operator.ts';
import { Site, type Machine } from '../../site/site.ts';
import { commandsIn } from '../../support/printed-commands.ts';
import { consulIsAtLeast } from '../../support/real-consul.ts';
import type { Allowed } from './outsider.ts';
import { addOutsider } from './survey.ts';

/** Builds a site with one host, lets the work be done on it, and removes it. */
export async function inspect(
  installer: Installer,
  servers: number,
  work: (inspector: Inspector) => Promise<void>,
): Promise<void> {
  const name = String(expect.getState().currentTestName)
    .split(' ')
    .slice(-3)
    .join('-')
    .replaceAll(/[^\w-]/g, '');
  const site = new Site(
    { installer, servers, hosts: ['eu'], logs: `tmp/journals/${name}` },
    new ClosedNetwork(),
  );
  try {
    await site.start();
    const inspector = new Inspector(site, await addOutsider(site));
    await inspector.begin();
    await work(inspector);
  } finally {
    await site.close();
  }
}

/** Checks a site after each command of its operator. */
export class Inspector {
  readonly site: Site;
  readonly host: Machine;
  /** How a machine applies a new service, where that is no longer the installer's way. */
  readonly reloads = new Map<Machine, string>();
  readonly #operator: Operator;
  readonly #survey: () => Promise<readonly Allowed[]>;
  readonly #services: string[] = [];
  #before: ReadonlySet<string> = new Set();
  #session: string | undefined;

  constructor(site: Site, survey: () => Promise<readonly Allowed[]>) {
    [this.site, this.host, this.#survey] = [site, must(site.hosts[0]), survey];
    this.#operator = new Operator(site);
  }

  /** Learns what Consul allows. */
  async begin(): Promise<void> {
    const { acl } = this.site.installer;
    this.#operator.report(`${expect.getState().currentTestName}: Consul runs`);
    await this.site.ask(this.host, 'PUT /v1/kv/secret');
    await this.#reload();
    const allowed = await this.#survey();
    const before = new Set(allowed.map(({ what }) => what));
    // Since Consul 1.12 a client agent passes this request to a server, as a light agent does. An older one refuses it.
    const isOpen = before.has("anybody may read the agent's settings at host-1");
    if (!consulIsAtLeast('1.12') && isOpen && before.has('anybody may list gossip keys at server-1'))
      before.add('anybody may list gossip keys at host-1');
    this.#before = before;
    const atRpc = allowed.filter(({ port }) => port === 8300).map(({ what }) => what);
    expect(atRpc.includes('anybody may write a key at server-1')).toBe(acl === undefined);
    expect(this.#before).toContain(`${acl ? 'a host' : 'anybody'} may see a service at server-1`);
  }

  /** As the operator's, but after two kinds of refusal it applies the printed remedy, once. */
  async type(line: string): Promise<string> {
    const operator = this.#operator;
    try {
      return await operator.type(line);
    } catch (error) {
      // A Consul that cannot hand over its leadership restarts as the leader.
      const snapshot = /run "(consul snapshot save) FILE" on this server/.exec(String(error))?.[1];
      const leader = this.site.servers.find(({ address }) => line.startsWith(`ssh ${address} `));
      // The report counts the refused requests of the survey.
      if (/report-responses: .* mostly fail.*\n.*migrate report -restart/.test(String(error)))
        await operator.type('grapevine migrate report -restart -reason survey');
      else if (snapshot === undefined || leader === undefined) throw error;
      else
        expect(await operator.terminal.shell(leader, `${snapshot} /tmp/leader.snap`)).toMatchObject({
          code: 0,
        });
      return operator.type(line);
    }
  }

  /** Types a step, and checks the site. `migrate run` stops at each phase on its way. */
  async step(line: string): Promise<string> {
    if (line.includes('-to local-reads'))
      for (const phase of ['mirror', 'dual', 'shadow']) await this.step(line.replace('local-reads', phase));
    const printed = await this.type(line);
    if (!line.includes(' install ')) await this.check();
    return printed;
  }

  /** A reload applies a new service, the host has its lock, and nobody may do more than at Consul. */
  async check(): Promise<void> {
    const { site } = this;
    await this.#reload();
    if (this.#session !== undefined)
      expect(await site.ask(this.host, 'GET /v1/kv/lock')).toMatchObject([{ Session: this.#session }]);
    const allowed = await this.#survey();
    expect(allowed.filter(({ what }) => !this.#before.has(what))).toEqual([]);
    // A survey that reaches nothing would pass too.
    expect(allowed.map(({ what }) => what).join()).toContain('may see a service at server-1');
  }

  /** The host takes a lock, which it must hold until the next reboot. */
  async lock(): Promise<void> {
    const { site } = this;
    const { ID } = await site.ask<{ ID: string }>(this.host, 'PUT /v1/session/create', { LockDelay: '1ms' });
    await site.ask(this.host, 'DELETE /v1/kv/lock');
    expect(await site.ask(this.host, `PUT /v1/kv/lock?acquire=${ID}`)).toBe(true);
    this.#session = ID;
  }

  /** All machines at once, as after a power cut that was announced. */
  async reboot(): Promise<void> {
    this.#operator.report('reboot');
    this.#session = undefined;
    await Promise.all(this.site.all.map(({ system }) => system.boot()));
    await this.#expectServices();
    // A reload also goes to Consul's server, which knows no token until its leader has reached it. The gateway gets no such time.
    const endMaintenance = 'PUT /v1/agent/maintenance?enable=false';
    for (const server of this.site.servers) {
      if ((await server.system.command(consulRuns)).code !== 0) continue;
      await this.site.until(
        'a token that Consul knows',
        async () => (await this.site.ask(server, endMaintenance, undefined, 18_500)) === null,
      );
    }
    await this.check();
  }

  async #reload(): Promise<void> {
    const { site } = this;
    const name = `service-${this.#services.length}`;
    const apply = async (machine: Machine): Promise<void> => {
      const service = { name, ...(site.tokens.root !== '' && { token: site.tokens.root }) };
      machine.system.write(`${site.installer.services}/${name}.json`, JSON.stringify({ service }));
      const reload = this.reloads.get(machine) ?? site.installer.reload;
      let { code, stderr } = await this.#operator.terminal.shell(machine, reload);
      // `migrate init` names this exception, which lasts until `swap -finish`.
      if (reload === restart && stderr.includes('may be requested by dependency only')) {
        await machine.system.run('test ! -e /etc/grapevine-finished');
        ({ code, stderr } = await this.#operator.terminal.shell(machine, 'systemctl reload consul'));
      }
      if (code !== 0) throw new Error(`"${reload}" failed on ${machine.name}: ${stderr}`);
      // Consul's agent would wait 30 s if its server were still starting.
      if (reload === restart)
        await site.until('a leader', async () => (await site.ask(machine, 'GET /v1/status/leader')) !== '');
    };
    if (site.installer.reload === restart) for (const machine of site.all) await apply(machine);
    else await Promise.all(site.all.map(apply));
    this.#services.push(name);
    await this.#expectServices();
  }

  /** Each machine has all services so far, and sees the newest one passing on all machines. */
  async #expectServices(): Promise<void> {
    const { site } = this;
    const path = `GET /v1/health/service/${this.#services.at(-1)}?passing`;
    const at = (machine: Machine): Promise<void> =>
      site.until(`the services at ${machine.name}`, async () => {
        expect(await site.ask(machine, path)).toHaveLength(site.all.length);
        const own = await site.ask<object>(machine, 'GET /v1/agent/services');
        expect(Object.keys(own)).toEqual(expect.arrayContaining(this.#services));
        return true;
      });
    await Promise.all(site.all.map(at));
  }
}

/** From `migrate init` to the last command that `migrate finish` prints. All machines reboot in the cutover, and at the end. */
export async function migrate(inspector: Inspector): Promise<void> {
  const { site } = inspector;
  // Consul's own restart ends the sessions of its host.
  if (site.installer.reload !== restart) await inspector.lock();
  const said = await inspector.type('grapevine migrate init');
  expect(said).toContain('A dry run on this server has found nothing');
  expect(said).toContain('let your automation run "systemctl reload consul"');
  await inspector.check();

  let printed = '';
  for (const line of commandsIn(said)) {
    printed = await inspector.step(line);
    if (!line.includes('-to cutover')) continue;
    await inspector.reboot();
    await inspector.lock();
  }
  expect(printed).toContain('Do it on one server at a time, and on each host');
  const last = commandsIn(printed);
  for (const line of [...last, String(last.at(-1)).replace(/ \S+/, ` ${inspector.host.address}`)])
    await inspector.step(line);
  await inspector.reboot();
  for (const { system } of site.all) await system.run(`! ${consulRuns}`);
}
