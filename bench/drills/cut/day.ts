import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { must } from '../../../src/kernel/assert.ts';
import { Operator } from '../../../test/site/operator.ts';
import { Site, type Machine } from '../../../test/site/site.ts';
import type { Region } from '../../../test/support/reference/machine.ts';
import { Clients } from '../clients/clients.ts';
import { counted } from '../clients/observations.ts';
import { patroniOf, vault } from '../leader-programs.ts';
import { contenderAtConsul, startAtServers, type Bystander } from './bystanders.ts';
import type { Form } from './forms.ts';
import { Job } from './job.ts';
import type { Losses } from './losses.ts';
import { Election, operationsAt, type Operation } from './programs.ts';
import { startTasks } from './tasks.ts';
import type { Wan } from './wan.ts';

export interface Step {
  readonly name: string;
  readonly claim: string;
  /** Whether later steps build on it. */
  readonly isNeeded?: boolean;
  /** By default every form has the step. */
  isFor?(form: Form): boolean;
  /** By default the clients may lose nothing. */
  mayLose?(form: Form): Losses;
  run(day: Day): Promise<void>;
}

/** A datacenter with servers in eu and hosts in both regions, its operator, its programs, and the judge. */
export class Day {
  readonly form: Form;
  readonly wan: Wan;
  readonly site: Site;
  readonly operator: Operator;
  /** The machines of Grapevine's servers. Those in us are empty until their region is added. */
  readonly gateways: Record<'eu' | 'us', readonly Machine[]> = { eu: [], us: [] };
  /** The commands that `migrate init` has listed with its scripts, and that were not yet typed. */
  readonly printed: string[] = [];
  /** The programs that run only in us. */
  readonly local: Election[] = [];
  /** How often each operation of an application in us has ended. */
  readonly counts = new Map<string, number>();
  /** A Patroni with its primary in us, and its standby in eu. */
  spread: Election | undefined;
  job!: Job;
  operations!: Readonly<Record<string, Operation>>;
  clients!: Clients;
  readonly #checker: string;
  #bystanders: readonly Bystander[] = [];
  #elected: readonly unknown[] = [];
  /** These fail their step only after the judge's verdict, and the day goes on. */
  #unwanted: Error[] = [];

  constructor(form: Form, wan: Wan, checker: string, logs: string) {
    [this.form, this.wan, this.#checker] = [form, wan, checker];
    const hosts: readonly Region[] = form.isSmall ? ['us', 'eu'] : ['us', 'us', 'eu', 'eu'];
    this.site = new Site(
      { installer: form.installer, servers: form.servers, hosts, hasSsh: true, logs },
      wan,
    );
    this.operator = new Operator(this.site, { onUnwanted: (error) => this.#unwanted.push(error) });
  }

  /** The leaders run on the first host in us, and the application on the last one. */
  get hosts(): Readonly<Record<'leaders' | 'application' | 'inEu', Machine>> {
    const [us, eu] = (['us', 'eu'] as const).map((name) =>
      this.site.hosts.filter(({ region }) => region === name),
    );
    return { leaders: must(us?.[0]), application: must(us?.at(-1)), inEu: must(eu?.[0]) };
  }

  /** A host without clients, which is down during the first script. */
  get idleHost(): Machine | undefined {
    return this.site.hosts[3];
  }

  async start(): Promise<void> {
    const { site, form, gateways } = this;
    await site.start();
    // On a real server, the gateway's one thread does not wait for those of Consul, or for the operator's commands.
    for (const { system } of form.isInPlace ? site.servers : [])
      system.write('etc/systemd/system/grapevine-agent.service.d/own-core.conf', '[Service]\nNice=-15\n');
    gateways.eu = form.isInPlace ? site.servers : await this.#addGateways('eu');
    gateways.us = await this.#addGateways('us');
    // For the step `upgrade`. Packing blocks this process, and the judge with it.
    if (form.isInPlace && !form.isSmall) site.installation.pack('99.0.0');
    // All programs have one token, and both Patronis have their primary on one host.
    const { leaders, application, inEu } = this.hosts;
    this.job = await new Job(site, 'jobs/nightly').contend(leaders);
    if (!form.isSmall) {
      this.local.push(await Election.start('Patroni', patroniOf('db'), [leaders, application]));
      this.local.push(await Election.start('Vault', vault, [leaders, application]));
      this.spread = await Election.start('Patroni with a standby in eu', patroniOf('billing'), [
        leaders,
        inEu,
      ]);
    }
    this.operations = await operationsAt(application);
    this.#elected = await this.#holders();
    await this.#startClients();
    if (!form.isSmall) this.#bystanders = await this.#startBystanders();
  }

  /** Returns what the clients have lost beyond the step's declaration, and what its scripts must not print. @throws if the step itself fails */
  async take(step: Step): Promise<unknown> {
    const { clients, operator, form } = this;
    const { seen } = clients;
    const [before, startMs] = [{ ...seen.sent }, performance.now()];
    operator.report(`--- ${step.name}: ${step.claim}.`);
    const losses = step.mayLose?.(form) ?? {};
    clients.shared.history.indexesMayChange = losses.indexes === true;
    this.#unwanted = [];
    await step.run(this);
    if (seen.signal.aborted) return this.#unwanted[0];
    await clients.untilServed(60_000);
    const rate = (kind: keyof typeof before): number =>
      Math.round(((seen.sent[kind] - before[kind]) * 1000) / (performance.now() - startMs));
    operator.report(
      `The judge made ${rate('requests')} requests a second, ${rate('writes')} of them writes. ${seen.failures.length} have failed.`,
    );
    const harm = await this.#judge(step, losses).then(
      () => operator.report('It has found no loss that the step does not declare.'),
      (error: unknown) => error,
    );
    // Later steps change the health of hosts, which is what these programs react to.
    if (step.name === 'finish') this.#stopBystanders();
    const errors = [...(harm === undefined ? [] : [harm]), ...this.#unwanted];
    return errors.length > 1 ? new AggregateError(errors, errors.map(String).join('\n')) : errors[0];
  }

  async #judge(step: Step, losses: Losses): Promise<void> {
    const { seen, discovery } = this.clients;
    const [failures, critical] = [seen.failures.splice(0), [...discovery.wronglyCritical]];
    discovery.wronglyCritical.clear();
    seen.allowElections((await losses.elections?.(this.site)) ?? []);
    assert.deepEqual(seen.wrong.splice(0), [], 'wrong responses');
    const unallowed = (await losses.requests?.(failures, this.site)) ?? failures;
    for (const { place, why, endedMs } of unallowed.slice(0, 20))
      console.log(`${new Date(endedMs).toISOString()} ${place.name}: ${why}`);
    assert.deepEqual(counted(unallowed), {}, 'failed requests that the step has not declared');
    assert.deepEqual(losses.health === true ? [] : critical, [], 'healthy hosts that were shown as critical');
    await this.expectLeaders(`after the step ${step.name}`);
    this.#expectSafety();
    const checked = await Promise.allSettled(this.#bystanders.map((each) => each.check(losses)));
    const harmed = checked.flatMap((each) => (each.status === 'rejected' ? String(each.reason) : []));
    assert.ok(harmed.length === 0, harmed.join('\n'));
  }

  async expectLeaders(when: string): Promise<void> {
    const { job, hosts, local } = this;
    assert.deepEqual(await this.#holders(), this.#elected, `the holders of the locks in us, ${when}`);
    assert.deepEqual(
      [job.runs, job.isAt(hosts.leaders)],
      [['us'], true],
      `the runs of the nightly job, ${when}`,
    );
    assert.deepEqual(
      local.flatMap(({ lapses }) => lapses.splice(0)),
      [],
      `the moments without a leader in us, ${when}`,
    );
    for (const each of local) assert.equal(await each.leader(), 0, `the leader of ${each.name}, ${when}`);
  }

  /** Stops the judge's clients, and compares what they were told with what every server has. */
  async audit(): Promise<void> {
    const { clients, gateways, site } = this;
    if (clients.seen.signal.aborted) return;
    await clients.seen.stop();
    const running = [...gateways.eu, ...(this.printed.length === 0 ? gateways.us : [])];
    writeFileSync(join(site.logs, 'history.json'), await clients.audit(this.#checker, running));
    this.#expectSafety();
    this.operator.report(
      `No acknowledged write is lost, and Porcupine finds the history linearizable. Two holders of a lock have overlapped for ${Math.round(clients.seen.overlapMs)} ms at most.`,
    );
  }

  async close(): Promise<void> {
    for (const { name, nodes } of this.#elections)
      for (const [at, node] of nodes.entries())
        writeFileSync(join(this.site.logs, `${name} ${at + 1}.log`), node.output());
    await this.site.close();
  }

  get #elections(): readonly Election[] {
    return [...this.local, ...(this.spread ? [this.spread] : [])];
  }

  #expectSafety(): void {
    const { wrong, lostLocks, doubledLocks } = this.clients.seen;
    const doubled = [
      ...doubledLocks,
      ...this.#elections.flatMap((each) => (each.doubled > 0 ? each.name : [])),
    ];
    assert.deepEqual({ wrong, lostLocks, doubled }, { wrong: [], lostLocks: [], doubled: [] });
  }

  #holders(): Promise<readonly unknown[]> {
    const keys = [this.job.key, 'orders/leader', ...this.local.map(({ lockKey }) => lockKey)];
    return Promise.all(
      keys.map(async (key) => {
        const lock = await this.hosts.application.api.key(key);
        return [key, lock?.session, lock?.lockIndex];
      }),
    );
  }

  /** New machines, with nothing but Grapevine's package. */
  async #addGateways(region: keyof Form['gateways']): Promise<readonly Machine[]> {
    const added: Machine[] = [];
    for (let n = 1; n <= this.form.gateways[region]; n++)
      added.push(await this.site.add(`${region}-${n}`, 'gateway', region));
    await Promise.all(added.map(({ system }) => system.run('dpkg -i /var/cache/grapevine-1.deb')));
    return added;
  }

  async #startBystanders(): Promise<readonly Bystander[]> {
    const { site, form, hosts, wan, local } = this;
    if (form.isInPlace) return startAtServers(site);
    const keys = local.map(({ lockKey }) => lockKey);
    return [...(await startTasks(hosts.inEu, wan.ownAddress('eu'))), await contenderAtConsul(site, keys)];
  }

  #stopBystanders(): void {
    for (const each of this.#bystanders) each.stop();
    this.#bystanders = [];
  }

  async #startClients(): Promise<void> {
    const { site, form, counts } = this;
    const hosts = site.hosts.filter((each) => each !== this.idleHost);
    // Beside separate gateways, a client of Consul's servers would keep the migration from ending.
    const servers = form.isInPlace ? site.servers : [];
    const web = { Name: 'web', Port: 80, Check: { TTL: '24h', Status: 'passing' } };
    for (const host of hosts) await site.ask(host, 'PUT /v1/agent/service/register', web);
    const writeEveryMs = (1000 * (servers.length + hosts.length)) / form.writesPerSecond;
    const others: Machine[] = [];
    this.clients = new Clients(
      { servers, hosts, others, tokens: site.tokens },
      { writeEveryMs, readsPerWrite: 3.5, thinkMs: 400 },
    );
    const { seen } = this.clients;
    const place = this.clients.placeOf(this.hosts.application);
    await must(this.operations['registration'])();
    for (const [name, operation] of Object.entries(this.operations))
      seen.repeat(1000, async () => {
        const beganMs = Date.now();
        await operation().catch(({ message }: Error) => seen.failed(place, `${name}: ${message}`, beganMs));
        counts.set(name, (counts.get(name) ?? 0) + 1);
      });
    await this.clients.start();
    if (!form.isInPlace)
      for (const gateway of this.gateways.eu) seen.track(this.#addOnceReady(gateway, others));
  }

  /** A new gateway gets clients once it is ready. They share keys with a host that is not swapped yet. */
  async #addOnceReady(gateway: Machine, machines: Machine[]): Promise<void> {
    const isReady = async (): Promise<boolean> =>
      (await gateway.api.get('/v1/grapevine/ready').catch(() => undefined))?.status === 200;
    while (!this.clients.seen.signal.aborted && !(await isReady())) await delay(500);
    machines.push(gateway);
  }
}
