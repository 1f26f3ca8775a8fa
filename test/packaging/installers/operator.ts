import { rmSync } from 'node:fs';
import { afterAll, beforeAll, expect } from '@jest/globals';
import { patientFlags } from '../../support/patience.ts';
import { commandsIn } from '../../support/printed-commands.ts';
import { consulIsAtLeast, describeRealConsul } from '../../support/real-consul.ts';
import { describeAsRoot, describeWithTool } from '../../support/tools.ts';
import { InstalledSite, packPrograms, type Machine } from './installed-site.ts';
import { restart, type Installer } from './sites.ts';

export const siteMsMax = 900_000;

type Drill = (
  installer: Installer,
  servers: number,
  work: (operator: Operator) => Promise<void>,
) => Promise<void>;

/** `drill` builds a site, lets the operator work on it, and removes it. */
export function describeSites(title: string, tests: (drill: Drill) => void): void {
  let programs = '';
  const drill: Drill = async (installer, servers, work) => {
    const site = new InstalledSite(installer, servers, programs);
    const operator = new Operator(site);
    try {
      await site.start();
      await operator.begin();
      await work(operator);
    } catch (error) {
      operator.report(`failed: ${String(error)}\n${await site.journals()}`);
      throw error;
    } finally {
      await site.close();
    }
  };
  describeAsRoot(title, () =>
    describeWithTool('systemd-nspawn', 'in containers', () =>
      describeRealConsul('with real Consul', () => {
        beforeAll(() => void (programs = packPrograms()));
        afterAll(() => rmSync(programs, { recursive: true, force: true }));
        tests(drill);
      }),
    ),
  );
}

/** Types the printed commands at a site, and checks it after each. */
export class Operator {
  readonly site: InstalledSite;
  /** How a machine applies a new service, where that is no longer the installer's way. */
  readonly reloads = new Map<Machine, string>();
  readonly #startMs = performance.now();
  readonly #services: string[] = [];
  #before: ReadonlySet<string> = new Set();
  #session: string | undefined;

  constructor(site: InstalledSite) {
    this.site = site;
  }

  report(line: string): void {
    process.stderr.write(`${Math.round((performance.now() - this.#startMs) / 1000)} s: ${line}\n`);
  }

  /** Learns what Consul allows. */
  async begin(): Promise<void> {
    const { acl } = this.site.installer;
    this.report(`${expect.getState().currentTestName}: Consul runs`);
    await this.#reload();
    const allowed = await this.site.survey();
    const before = new Set(allowed.map(({ what }) => what));
    // Since Consul 1.12 a client agent passes this request to a server, as a light agent does. An older one refuses it.
    const isOpen = before.has("anybody may read the agent's settings at host");
    if (!consulIsAtLeast('1.12') && isOpen && before.has('anybody may list gossip keys at server-1'))
      before.add('anybody may list gossip keys at host');
    this.#before = before;
    const atRpc = allowed.filter(({ port }) => port === 8300).map(({ what }) => what);
    expect(atRpc.includes('anybody may write a key at server-1')).toBe(acl === undefined);
    expect(this.#before).toContain(`${acl ? 'a host' : 'anybody'} may see a service at server-1`);
  }

  /** Returns the output of a line that must succeed. The test has no time for evidence, and answers questions with yes. */
  async type(printed: string, mayRepeat = true): Promise<string> {
    const flags = [
      ...(/migrate (run|finish)/.test(printed) ? ['-yes'] : []),
      ...(printed.includes('migrate run') ? patientFlags : []),
    ];
    const line = [printed.replace('-evidence 30m', '-evidence 2s'), ...flags].join(' ');
    this.report(`$ ${line}`);
    const { code, stdout, stderr } = await this.site.type(line);
    if (code === 0) return stdout + stderr;
    // The report counts the refused requests of the survey. This is the remedy that the gate prints.
    if (mayRepeat && /report-responses: .* mostly fail.*\n.*migrate report -restart/.test(stdout + stderr)) {
      await this.type('grapevine migrate report -restart -reason survey');
      return this.type(printed, false);
    }
    // A Consul that cannot hand over its leadership restarts as the leader. The refusal prints this remedy.
    const snapshot = /run "(consul snapshot save) FILE" on this server/.exec(stderr)?.[1];
    const leader = this.site.servers.find(({ address }) => line.startsWith(`ssh ${address} `));
    if (mayRepeat && snapshot !== undefined && leader !== undefined) {
      expect(await this.site.shell(leader, `${snapshot} /tmp/leader.snap`)).toMatchObject({ code: 0 });
      return this.type(printed, false);
    }
    throw new Error(`"${line}" exited with ${code}:\n${stdout.slice(-3000)}${stderr}`);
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
      expect(await site.api(site.host, 'GET /v1/kv/lock')).toMatchObject([{ Session: this.#session }]);
    const allowed = await site.survey();
    expect(allowed.filter(({ what }) => !this.#before.has(what))).toEqual([]);
    // A survey that reaches nothing would pass too.
    expect(allowed.map(({ what }) => what).join()).toContain('may see a service at server-1');
  }

  /** The host takes a lock, which it must hold until the next reboot. */
  async lock(): Promise<void> {
    const { site } = this;
    const { ID } = await site.api<{ ID: string }>(site.host, 'PUT /v1/session/create', { LockDelay: '1ms' });
    await site.api(site.host, 'DELETE /v1/kv/lock');
    expect(await site.api(site.host, `PUT /v1/kv/lock?acquire=${ID}`)).toBe(true);
    this.#session = ID;
  }

  /** All machines at once, as after a power cut that was announced. */
  async reboot(): Promise<void> {
    this.report('reboot');
    this.#session = undefined;
    await Promise.all(this.site.all.map(({ system }) => system.boot()));
    await this.#expectServices();
    // A reload also goes to Consul's server, which knows no token until its leader has reached it. The gateway gets no such time.
    const endMaintenance = 'PUT /v1/agent/maintenance?enable=false';
    for (const server of this.site.servers) {
      if ((await server.system.command('grep -qx consul /proc/[0-9]*/comm')).code !== 0) continue;
      await this.site.until(
        'a token that Consul knows',
        async () => (await this.site.api(server, endMaintenance, undefined, 18_500)) === null,
      );
    }
    await this.check();
  }

  async #reload(): Promise<void> {
    const { site } = this;
    const name = `service-${this.#services.length}`;
    const apply = async (machine: Machine): Promise<void> => {
      const service = { name, ...(site.rootToken !== '' && { token: site.rootToken }) };
      machine.system.write(`${site.installer.services}/${name}.json`, JSON.stringify({ service }));
      const reload = this.reloads.get(machine) ?? site.installer.reload;
      let { code, stderr } = await site.shell(machine, reload);
      // `migrate init` names this exception, which lasts until `swap -finish`.
      if (reload === restart && stderr.includes('may be requested by dependency only')) {
        await machine.system.run('test ! -e /etc/grapevine-finished');
        ({ code, stderr } = await site.shell(machine, 'systemctl reload consul'));
      }
      if (code !== 0) throw new Error(`"${reload}" failed on ${machine.name}: ${stderr}`);
      // Consul's agent would wait 30 s if its server were still starting.
      if (reload === restart)
        await site.until('a leader', async () => (await site.api(machine, 'GET /v1/status/leader')) !== '');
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
        expect(await site.api(machine, path)).toHaveLength(site.all.length);
        const own = await site.api<object>(machine, 'GET /v1/agent/services');
        expect(Object.keys(own)).toEqual(expect.arrayContaining(this.#services));
        return true;
      });
    await Promise.all(site.all.map(at));
  }
}

/** From `migrate init` to the last command that `migrate finish` prints. All machines reboot in the cutover, and at the end. */
export async function migrate(operator: Operator): Promise<void> {
  const { site } = operator;
  // Consul's own restart ends the sessions of its host.
  if (site.installer.reload !== restart) await operator.lock();
  const said = await operator.type('grapevine migrate init');
  expect(said).toContain('A dry run on this server has found nothing');
  expect(said).toContain('let your automation run "systemctl reload consul"');
  await operator.check();

  let printed = '';
  for (const line of commandsIn(said)) {
    printed = await operator.step(line);
    if (!line.includes('-to cutover')) continue;
    await operator.reboot();
    await operator.lock();
  }
  expect(printed).toContain('Do it on one server at a time, and on each host');
  const last = commandsIn(printed);
  for (const line of [...last, String(last.at(-1)).replace(/ \S+/, ` ${site.host.address}`)])
    await operator.step(line);
  await operator.reboot();
  for (const { system } of site.all) await system.run('! grep -qx consul /proc/[0-9]*/comm');
}
