import { mkdirSync, writeFileSync } from 'node:fs';
import { availableParallelism, loadavg } from 'node:os';
import { join, relative } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { GroupRow } from '../../compat/fleet/fleet-json.ts';
import type { Report } from '../../migration/report/model.ts';
import { msText } from '../../migration/report/number-text.ts';
import { count, plural } from '../../compat/text/format.ts';
import { phases, type Phase } from '../../src/state/migration/phases.ts';
import { makeToken, permissionsOfClient, permissionsOfGateways } from './access.ts';
import { LiveClients, Watcher } from './clients.ts';
import { fillWithBelievableData } from './data.ts';
import { startFleet, untilSettled, type Fleet } from './fleet.ts';
import { HeldLock } from './lock.ts';
import { capture, grapevine, root } from './processes.ts';
import { ask, askJson, median, operatorToken, readKey, until, writeKey } from './requests.ts';
import { startSource, wanDelayMs, type Source } from './source.ts';
import { check, say, sayCommand, step, type Waiting } from './terminal.ts';

// Migrates one prefix of a live Consul while clients go on working. Every step checks what it says.

const prefix = 'app/';
const lockKey = `${prefix}billing/leader`;
const watchedKey = `${prefix}checkout/log_level`;
const settleMsMax = 120_000;
const attemptsMax = 4;
const cutMs = 3000;
/** What the demo accepts in place of a day of evidence. */
const evidence = '15s';

/** Where the report goes, and the logs after a failure. */
export const demoOut = process.env['GRAPEVINE_DEMO_OUT'] ?? join(root, 'demo-out');

export class Story {
  // Each is set by the step that starts it.
  #source!: Source;
  #clients!: LiveClients;
  #lock!: HeldLock;
  #fleet!: Fleet;
  #watcher!: Watcher;
  #indexFallsMax = 0;
  #beforeMs = 0;
  #hasConsul = false;

  /** `consul`: the binary. `keeps`: the gateways stay in the phase `cutover`, and clients go on. */
  async tell(consul: string | undefined, keeps: boolean): Promise<void> {
    await step('Consul', () => this.#startConsul(consul));
    await step('Clients', () => this.#startClients());
    await step('Gateways', () => this.#startGateways());
    await step('Shadow', (waiting) => this.#shadow(waiting));
    await step('Report', (waiting) => this.#report(waiting));
    await step('Cutover', (waiting) => this.#cutOver(waiting));
    const afterMs = await writeLatencyMs(this.#url);
    const [load = 0] = loadavg();
    await step('Cut', (waiting) => this.#cutOffEu(waiting));
    await step('Failover', (waiting) => this.#killLeader(waiting));
    await step('Lock', () => this.#lockIsHeld());
    if (!keeps) await step('Rollback', (waiting) => this.#rollBack(waiting));
    await step('Nothing lost', () => this.#countWrites(keeps));
    say(
      `\nA write in us took ${msText(this.#beforeMs)} with Consul, and ${msText(afterMs)} after the cutover (medians).`,
    );
    if (load > 2 * availableParallelism())
      say(
        `This machine was too busy for that figure: its load was ${Math.round(load)} on ${availableParallelism()} cores, so writes mostly waited for the CPU.`,
      );
    const page = join(demoOut, 'report.html');
    say(`The report: ${page.startsWith(root) ? relative(root, page) : page}`);
    if (keeps) say(this.#howToGoOn());
  }

  /** The gateway that the operator asks. */
  get #url(): string {
    return this.#fleet.us[0]?.url ?? '';
  }

  async #startConsul(consul: string | undefined): Promise<string> {
    this.#source = await startSource(consul);
    this.#hasConsul = consul !== undefined;
    const { keys, services } = await fillWithBelievableData(this.#source.urls.eu);
    return `${this.#source.name} runs in region eu, with ACLs, ${keys} keys and ${services} service instances.`;
  }

  async #startClients(): Promise<string> {
    const { urls } = this.#source;
    const token = await makeToken(urls.eu, 'shop', permissionsOfClient(prefix));
    const clients = ['us-anna', 'us-bela', 'us-carl', 'eu-dora'].map((name) => ({
      name,
      token,
      urls: [name.startsWith('us') ? urls.us : urls.eu],
    }));
    const settings = await askJson<string[]>(`${urls.eu}/v1/kv/${prefix}checkout/?keys`);
    this.#clients = new LiveClients({ clients, prefix, settings, thinkMs: 150 });
    this.#clients.start();
    this.#lock = await HeldLock.take(urls.us, lockKey);
    this.#beforeMs = await writeLatencyMs(urls.us);
    return `Four read and write ${prefix} all the time, and a fifth holds a lock. Region us is ${2 * wanDelayMs} ms away.`;
  }

  async #startGateways(): Promise<string> {
    this.#fleet = await startFleet(
      this.#source,
      await makeToken(this.#source.urls.eu, 'gateways', permissionsOfGateways),
    );
    const us = this.#fleet.us.map(({ url }) => url);
    for (const [at, client] of this.#clients.clients.entries())
      client.urls = client.name.startsWith('us')
        ? [...us.slice(at), ...us.slice(0, at)]
        : [this.#fleet.eu.url];
    this.#lock.urls = us;
    this.#watcher = new Watcher(this.#fleet.eu.url, watchedKey, operatorToken());
    return 'A group of three runs in us, and one in eu. Clients use them now, and all is forwarded to Consul.';
  }

  async #shadow(waiting: Waiting): Promise<string> {
    await this.#migrate('passthrough', 'shadow', waiting);
    await this.#wakeWatcher('debug');
    return `${prefix} is copied. Writes go to both sides, and reads are compared.`;
  }

  async #report(waiting: Waiting): Promise<string> {
    waiting("comparing clients' reads, and rehearsing a cutover on test keys");
    await Promise.all([
      this.#clients.work(150, settleMsMax),
      this.#command(['migrate', 'rehearse'], sayCommand),
    ]);
    waiting('fetching the report', 0.8);
    mkdirSync(demoOut, { recursive: true });
    const page = `-html=${join(demoOut, 'report.html')}`;
    const text = await this.#command(['migrate', 'report', prefix, '-settle=40s', page, '-json']);
    writeFileSync(join(demoOut, 'report.json'), text);
    const { compared, persistent } = (JSON.parse(text) as Report).totals;
    check(
      compared > 0 && persistent === 0,
      `${persistent} of ${compared} compared reads met a lasting difference`,
    );
    return `No lasting difference in ${plural(compared, 'read')}. A rehearsal of cutover and rollback succeeded.`;
  }

  async #cutOver(waiting: Waiting): Promise<string> {
    // A gateway's indexes follow its clock, so those of the fleet are not certain to be above them.
    const skip = this.#hasConsul ? [] : ['-skip=indexes-grow', '-reason=the source is a gateway'];
    const said = await this.#migrate('shadow', 'cutover', waiting, [
      `-evidence=${evidence}`,
      '-yes',
      ...skip,
    ]);
    await this.#wakeWatcher('warn');
    const copied = await until(
      async () => (await readKey(this.#source.urls.eu, watchedKey)) === 'warn',
      settleMsMax,
    );
    check(copied !== undefined, 'a write was not replicated to Consul');
    const strangers = await Promise.all(
      (['GET', 'PUT'] as const).map((method) =>
        ask(method, `${this.#url}/v1/kv/${watchedKey}`, undefined, ''),
      ),
    );
    check(
      strangers.every(({ status }) => status === 403),
      'a request without a token was not refused',
    );
    return `Region us owns ${prefix} now. Writes paused for ${pauseIn(said)}, and Consul's ACLs still apply.`;
  }

  async #cutOffEu(waiting: Waiting): Promise<string> {
    const setCut = (isCut: boolean): void =>
      [this.#source, this.#fleet].forEach((each) => each.setCut?.(isCut));
    waiting('eu is cut off', 0.3);
    setCut(true);
    let isConsulReached = false;
    const atConsul = writeKey(this.#source.urls.us, 'demo/cut', 'on').then(() => (isConsulReached = true));
    let writes = 0;
    for (const endMs = performance.now() + cutMs; performance.now() < endMs; await sleep(50)) {
      const { text } = await writeKey(this.#url, `${prefix}demo/cut`, String(++writes));
      check(text === 'true', `a write in us failed while eu was cut off: ${text}`);
    }
    check(!isConsulReached, 'us has reached Consul through the cut');
    setCut(false);
    await atConsul;
    const isCopied = async (): Promise<boolean> =>
      (await readKey(this.#fleet.eu.url, `${prefix}demo/cut`)) === String(writes);
    check((await until(isCopied, settleMsMax)) !== undefined, 'eu did not get the writes after the cut');
    const what = this.#fleet.setCut === undefined ? 'Consul' : 'Region eu';
    return `${what} was cut off for ${cutMs / 1000} s. All ${writes} writes in us succeeded meanwhile, and one sent to Consul hung.`;
  }

  async #killLeader(waiting: Waiting): Promise<string> {
    const leaderAt = async (url: string): Promise<string | undefined> =>
      (await askJson<readonly GroupRow[]>(`${url}/v1/grapevine/groups`))[0]?.Leader;
    let name = '';
    await until(async () => (name = (await leaderAt(this.#url)) ?? '') !== '', settleMsMax);
    const leader = this.#fleet.us.find((each) => each.name === name);
    const survivor = this.#fleet.us.find((each) => each !== leader);
    check(leader !== undefined && survivor !== undefined, 'the servers of us have no leader');
    sayCommand(`$ kill -9 …   # ${name}`);
    await leader.kill();
    waiting(`${name} was killed`, 0.3);
    const isTaken = async (): Promise<boolean> =>
      (await writeKey(survivor.url, `${prefix}demo/failover`, 'on')).text === 'true';
    const tookMs = await until(isTaken, settleMsMax);
    check(tookMs !== undefined, `no write was accepted after ${name} was killed`);
    const next = await leaderAt(survivor.url);
    waiting(`starting ${name} again`, 0.6);
    await leader.restart();
    await untilSettled([...this.#fleet.us, this.#fleet.eu]);
    return `kill -9 of the leader ${name}: ${next} took over, and a write was accepted ${msText(tookMs)} later.`;
  }

  async #lockIsHeld(): Promise<string> {
    const { rival } = this.#lock;
    const before = rival.refused;
    await until(() => Promise.resolve(rival.refused > before || rival.granted > 0), settleMsMax);
    check(await this.#lock.isUnbroken(this.#url), `${lockKey} was lost`);
    return `One session held ${lockKey} through all that. Its rival was refused ${plural(rival.refused, 'time')}.`;
  }

  async #rollBack(waiting: Waiting): Promise<string> {
    check(this.#watcher.indexFalls === 0, 'the index of a blocking query went backwards');
    // Consul then serves default reads again, with its own smaller indexes (docs/consistency.md).
    this.#indexFallsMax = 1;
    const said = await this.#migrate('cutover', 'local-reads', waiting);
    check(await this.#lock.isUnbroken(this.#source.urls.eu), `${lockKey} was lost in the rollback`);
    return `Consul owns ${prefix} and the lock again. Writes paused for ${pauseIn(said)}.`;
  }

  async #countWrites(goOn: boolean): Promise<string> {
    const clients = this.#clients;
    await Promise.all([clients.stop(), this.#watcher.stop(), goOn || this.#lock.stop()]);
    const urls = [this.#source.urls.eu, ...[...this.#fleet.us, this.#fleet.eu].map(({ url }) => url)];
    let lost: readonly string[] = ['the keys could not be read'];
    await until(
      async () => (lost = (await Promise.all(urls.map((url) => clients.missingAt(url)))).flat()).length === 0,
      settleMsMax,
    );
    check(lost.length === 0, lost.slice(0, 10).join('\n'));
    const { writes, reads, failed, staleOwnReads } = clients.counts;
    check(staleOwnReads === 0, `${plural(staleOwnReads, 'read')} did not show the client's own write`);
    check(this.#watcher.indexFalls <= this.#indexFallsMax, 'the index of a blocking query went backwards');
    if (goOn) clients.start();
    return `${count(writes)} acknowledged writes: Consul and all gateways have the last of each key. ${count(failed)} of ${count(writes + reads + failed)} requests failed.`;
  }

  #howToGoOn(): string {
    return `
Everything keeps running until you press Ctrl-C.
  The UI:  ${this.#url}/ui/  (token: ${operatorToken()})
  export CONSUL_HTTP_ADDR=${this.#url} CONSUL_HTTP_TOKEN=${operatorToken()}
  npx grapevine migrate status
  npx grapevine migrate run ${prefix} -to local-reads   # roll back`;
  }

  async #wakeWatcher(value: string): Promise<void> {
    await writeKey(this.#url, watchedKey, value);
    const woken = await until(() => Promise.resolve(this.#watcher.last === value), settleMsMax);
    check(woken !== undefined, `a blocking query in eu did not see a change of ${watchedKey}`);
  }

  /** Returns what `migrate run` printed. */
  #migrate(from: Phase, to: Phase, waiting: Waiting, flags: readonly string[] = []): Promise<string> {
    const steps = Math.abs(phases.indexOf(to) - phases.indexOf(from));
    let made = 0;
    return this.#command(['migrate', 'run', prefix, `-to=${to}`, ...flags], (line) => {
      sayCommand(line);
      if (line.includes(' -> ')) made += 1;
      if (!line.startsWith(' ')) waiting(line, made / steps);
    });
  }

  async #command(args: readonly string[], onLine?: (line: string) => void): Promise<string> {
    for (let attempt = 1; ; attempt += 1) {
      sayCommand(`$ grapevine ${args.join(' ')}`);
      const { code, output } = await capture(grapevine, [...args, `-http-addr=${this.#url}`], onLine);
      if (code === 0) return output;
      // On a busy machine a step may abort itself, or a gateway be late. An operator would run the command again, too.
      check(
        attempt < attemptsMax && /aborted while|leader.* changed|not every gateway has applied/.test(output),
        output,
      );
    }
  }
}

function pauseIn(said: string): string {
  return /writes paused for (\d+ ms)/.exec(said)?.[1] ?? 'no time';
}

async function writeLatencyMs(url: string): Promise<number> {
  const samples: number[] = [];
  for (let i = 0; i < 15; i++) {
    const { text, ms } = await writeKey(url, `${prefix}demo/latency`, String(i));
    check(text === 'true', `a write at ${url} failed: ${text}`);
    samples.push(ms);
  }
  return median(samples);
}
