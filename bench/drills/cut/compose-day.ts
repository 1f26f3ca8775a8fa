import assert from 'node:assert/strict';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../../src/kernel/assert.ts';
import { projectRoot } from '../../../test/support/agent-process.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { shortenBypassWindow } from '../../../test/support/short-waits.ts';
import { Clients } from '../clients/clients.ts';
import { counted, electionsOfConsul } from '../clients/observations.ts';
import { ComposeSite } from './compose-site.ts';

// The form `compose` of the day: a site in Docker Compose is migrated by the printed commands, before the judge.

/** A closed connection, or what Consul's own agents respond while one of its servers restarts. */
const ofRestart =
  /ECONNREFUSED|ECONNRESET|EPIPE|EHOSTUNREACH|socket hang up|socket disconnected|cut off|^DNS|\b50[03] .*(EOF|broken pipe|connection re(set|fused)|not the leader|leadership|shutting down|is closing|stream closed|Missing node registration|No known Consul servers)/;
/** A server of Consul that has the client ports also serves for some seconds after it has left, and before it has joined. */
const ofConsulsRestart = new RegExp(`${ofRestart.source}|^500 No cluster leader$`);

/** These gates measure speed, and the day shares its machine with an engine and all agents. */
const flagsOfRun = '-yes -skip=report-staleness -skip=report-tail-lag -reason=shared-machine';

class ComposeDay {
  readonly site: ComposeSite;
  clients!: Clients;
  /** The commands that `migrate init` has printed. */
  #printed: readonly string[] = [];
  readonly #startMs = performance.now();

  constructor(directory: string) {
    this.site = new ComposeSite(directory);
  }

  report(line: string): void {
    console.log(`${Math.round((performance.now() - this.#startMs) / 1000)} s: ${line}`);
  }

  async start(): Promise<void> {
    const { site } = this;
    const { version } = JSON.parse(readFileSync(join(projectRoot(), 'package.json'), 'utf8')) as {
      version: string;
    };
    await site.start();
    // The image may be there from an earlier run, with the layers that have not changed.
    await site.run(`docker build --quiet --tag grapevine:${version} ${projectRoot()}`);
    const web = { Name: 'web', Port: 80, Check: { TTL: '24h', Status: 'passing' } };
    await this.#register(web);
    // Consul keeps the status of a TTL check through a restart only after an update.
    await must(site.hosts[0]).api.put('/v1/agent/check/pass/service:web');
    this.clients = new Clients(site, { writeEveryMs: 1000, readsPerWrite: 1, thinkMs: 800 });
    await this.clients.start();
  }

  async #register(service: object): Promise<void> {
    const { status, text } = await must(this.site.hosts[0]).api.put(
      '/v1/agent/service/register',
      JSON.stringify(service),
    );
    assert.equal(status, 200, text);
  }

  /** Types the printed command that matches. */
  type(wanted: RegExp, change = (line: string): string => line): Promise<string> {
    const line = change(must(this.#printed.find((each) => wanted.test(each))));
    this.report(`$ ${line}`);
    return this.site.run(line);
  }

  /** `mayFail`: the requests that the step may cost. No step may cost an acknowledged write or a lock. */
  async step(claim: string, mayFail: RegExp | undefined, work: () => Promise<void>): Promise<void> {
    const { seen, shared } = this.clients;
    this.report(`--- ${claim}.`);
    shared.history.indexesMayChange = true;
    const before = seen.sent.requests;
    await work();
    await this.clients.untilServed(60_000);
    // A lock's monitor records its failure a second late, and that belongs to this step.
    await sleep(1500);
    const failures = seen.failures.splice(0);
    this.report(`Of ${seen.sent.requests - before} requests, ${failures.length} have failed.`);
    const lines = failures.map(
      ({ endedMs, place, why }) => `${new Date(endedMs).toISOString()} ${place.name}: ${why}\n`,
    );
    appendFileSync(join(this.site.directory, 'failures.log'), lines.join(''));
    this.expectSafety();
    const undeclared = counted(failures.filter(({ why }) => mayFail?.test(why) !== true));
    if (Object.keys(undeclared).length === 0) return;
    // The later steps can still find other faults.
    console.error('FAILED: the step has not declared these failed requests:', undeclared);
    process.exitCode = 1;
  }

  expectSafety(): void {
    const { seen } = this.clients;
    seen.allowElections(electionsOfConsul(this.site.logs));
    const { wrong, lostLocks, doubledLocks } = seen;
    assert.deepEqual({ wrong, lostLocks, doubledLocks }, { wrong: [], lostLocks: [], doubledLocks: [] });
  }

  async init(): Promise<void> {
    const { site } = this;
    const said = await site.run('grapevine migrate init');
    assert.doesNotMatch(said, /ssh|systemctl|by hand/);
    this.#printed = said.match(/(?<=^ {2})\S.*/gm) ?? [];
    assert.equal(this.#printed.length, 5, said);
    shortenBypassWindow(join(site.directory, 'grapevine-files'));
    await this.type(/^docker build/);
    const file = readFileSync(join(site.directory, 'grapevine-files/secret/grapevine-agent.hcl'), 'utf8');
    const secrets = [/encrypt += "(.*)"/, /token = "(.*?)"/]
      .map((each) => `-e ${must(each.exec(file)?.[1])}`)
      .join(' ');
    const found = await site.attempt(
      `docker run --rm --user root --entrypoint grep consul-with-grapevine -rlF ${secrets} /consul /etc /home /usr/local/bin`,
    );
    assert.deepEqual([found.code, found.stdout], [1, ''], 'secrets in the image');
  }

  async update(): Promise<void> {
    await this.type(/^cp /);
    await this.type(/update\.sh$/);
  }

  async updateAtNewAddresses(): Promise<void> {
    const before = await this.site.addresses();
    await this.site.freeAddresses();
    await this.update();
    assert.deepEqual(
      (await this.site.addresses()).filter((each) => before.includes(each)),
      [],
      'addresses that have stayed',
    );
  }

  async runTo(phase: string): Promise<void> {
    await this.type(/migrate run/, (line) => `${line.replace('cutover -evidence 30m', phase)} ${flagsOfRun}`);
  }

  async returnToOldImage(): Promise<void> {
    const { site } = this;
    await this.#register({ Name: 'late' });
    await site.run('rm compose.override.yaml');
    for (const { name, api } of [...site.hosts, ...site.servers]) {
      await site.run(`docker compose up --detach --no-deps ${name}`);
      await eventually(
        async () =>
          (await api.json<{ FailureTolerance: number }>('/v1/operator/autopilot/health')).FailureTolerance ===
          1,
      );
      assert.equal((await api.get('/v1/grapevine/ready')).status, 404);
    }
    assert.match((await must(site.hosts[0]).api.get('/v1/agent/services')).text, /late/);
  }

  async finish(): Promise<void> {
    const { site } = this;
    assert.doesNotMatch(await this.type(/migrate finish/, (line) => `${line} -yes`), /ssh|systemctl/);
    const hasNoConsul = "sh -c '! ls -l /proc/[0-9]*/exe | grep libexec/consul'";
    for (const { name } of site.servers)
      await eventually(
        async () => (await site.attempt(`docker compose exec -T ${name} ${hasNoConsul}`)).code === 0,
      );
  }

  async killServer(): Promise<void> {
    const { site } = this;
    await site.run('docker compose kill consul-3');
    const old = await site.attempt(
      `timeout 30 docker run --rm --network none --volumes-from "$(docker compose ps --all --quiet consul-3)" ${site.consulImage} agent -server -bootstrap -bind=127.0.0.1`,
    );
    assert.match(old.stdout + old.stderr, /refuse to boot/);
    await this.type(/update\.sh$/);
  }
}

/** Sets the exit code if it fails. `without`: `rollback` leaves out the return to Consul's image. */
export async function composeDay(directory: string, checker: string, without: string): Promise<void> {
  const day = new ComposeDay(directory);
  const cutOver = (): Promise<void> =>
    day.step('The gateways take the writes', undefined, () => day.runTo('cutover -evidence 5s'));
  try {
    await day.start();
    await day.step('The new image swaps every container, at new addresses', ofConsulsRestart, async () => {
      await day.init();
      await day.updateAtNewAddresses();
    });
    await cutOver();
    await day.step(
      'A rolling update after the cutover keeps the majority of the group',
      ofRestart,
      async () => {
        await day.type(/^docker build/, (line) => `${line} --label release=next`);
        await day.updateAtNewAddresses();
      },
    );
    if (without !== 'rollback') {
      await day.step("After a rollback, Consul's image serves again", ofConsulsRestart, async () => {
        await day.runTo('shadow');
        await day.returnToOldImage();
      });
      await day.step('The new image swaps every container again', ofConsulsRestart, () => day.update());
      await cutOver();
    }
    await day.step('After the finish, each server ends its Consul', undefined, () => day.finish());
    await day.step("A killed server refuses Consul's image, and starts again without Consul", ofRestart, () =>
      day.killServer(),
    );
    await day.clients.seen.stop();
    writeFileSync(join(directory, 'history.json'), await day.clients.audit(checker));
    day.expectSafety();
    day.report('No acknowledged write and no lock is lost, and Porcupine finds the history linearizable.');
  } catch (error) {
    console.error(error);
    process.exitCode = 1;
  }
  await day.site.close();
}
