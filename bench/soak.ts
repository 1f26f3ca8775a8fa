import { randomBytes, randomUUID } from 'node:crypto';
import { copyFileSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import Database from 'better-sqlite3';
import { projectRoot } from '../test/support/agent-process.ts';
import { eventually, ReferenceFleet } from '../test/support/reference/fleet.ts';
import type { Machine } from '../test/support/reference/machine.ts';
import { SkippedTime } from '../test/support/skipped-time.ts';
import { until } from '../test/support/until.ts';

// `npm run bench -- soak [--minutes 60] [--rate 2]`: creates and deletes keys, sessions, services and tokens on the reference fleet,
// `rate` of each in a second, with one server down. The run has 24 stages. After each a host is replaced by one of a new name, and
// all clocks move on by 12 hours. So tombstones pile up for a quarter of the run, until the failed server is forgotten.
// A step that fails is named, and the run goes on. It exits with 1 if a figure does not level off, or more than 1% of rounds fail.

const { values } = parseArgs({
  options: { minutes: { type: 'string', default: '60' }, rate: { type: 'string', default: '2' } },
});
const [minutes, rate] = [Number(values.minutes), Number(values.rate)];
if (!(minutes > 0 && rate > 0)) throw new Error('--minutes and --rate take positive numbers');

const stages = 24;
const dayMs = 24 * 3_600_000;
const mib = 1024 * 1024;

/** By how much the last quarter's median may exceed that of the quarter before, beside 5%. */
const slack = {
  'heap MiB': 1,
  'buffers MiB': 1,
  'RSS MiB': 5,
  descriptors: 4,
  rows: 50,
  tombstones: 50,
  'database MiB': 0.2,
  'WAL MiB': 1,
};
const names = Object.keys(slack) as (keyof typeof slack)[];
type Figures = Record<(typeof names)[number], number>;

/** By default V8 takes more than an hour to grow its young generation to its limit of 128 MiB. Those steps would hide a leak, or look like one. */
const smallYoungGeneration = '--max-semi-space-size=8';

const place = mkdtempSync(join(tmpdir(), 'grapevine-soak-'));

const stepMsMax = 60_000;

/** Undefined if the step fails or takes too long, which is printed. */
async function attempt<T>(what: string, step: Promise<T>): Promise<T | undefined> {
  const late = delay(stepMsMax).then(() => Promise.reject(new Error(`not within ${stepMsMax} ms`)));
  return Promise.race([step, late]).catch((error: unknown) => {
    console.log(`${what} failed: ${String(error)}`);
    return undefined;
  });
}

/** One of each is created through a host, used, and deleted. A failed round deletes too, or its rows would look like growth. */
async function churn({ url }: Machine, root: string): Promise<void> {
  const ask = async (
    method: string,
    path: string,
    body?: object,
    token = root,
  ): Promise<Record<string, string>> => {
    const response = await fetch(`${url}/v1/${path}`, {
      method,
      headers: { 'x-consul-token': token },
      signal: AbortSignal.timeout(15_000),
      ...(body && { body: JSON.stringify(body) }),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return JSON.parse(text || '{}') as Record<string, string>;
  };
  const name = `soak-${randomUUID()}`;
  const deletions: [method: string, path: string][] = [];
  const errors: unknown[] = [];
  try {
    const { AccessorID, SecretID } = await ask('PUT', 'acl/token', {
      ServiceIdentities: [{ ServiceName: name }],
    });
    deletions.push(['DELETE', `acl/token/${AccessorID}`]);
    const { ID } = await ask('PUT', 'session/create', { TTL: '60s', NodeChecks: [] });
    deletions.push(['DELETE', `kv/soak/${name}`], ['PUT', `session/destroy/${ID}`]);
    await ask('PUT', `kv/soak/${name}?acquire=${ID}`, { text: randomBytes(200).toString('hex') });
    await ask('GET', `kv/soak/${name}`);
    deletions.push(['PUT', `agent/service/deregister/${name}`]);
    const service = { Name: name, Check: { TTL: '1h', Status: 'passing' } };
    await ask('PUT', 'agent/service/register', service, SecretID);
    await ask('GET', `health/service/${name}`, undefined, SecretID);
  } catch (error) {
    errors.push(error);
  }
  for (const [method, path] of deletions.toReversed())
    await ask(method, path).catch((error: unknown) => errors.push(error));
  if (errors.length > 0) throw new Error(errors.map(String).join('; '));
}

async function replaceHost(host: Machine, name: string, root: string): Promise<void> {
  await attempt('the leave of a host', host.api.ask('PUT', '/v1/agent/leave'));
  await host.wipe();
  host.write('y-test.json', JSON.stringify({ node_name: name, acl: { tokens: { agent: root } } }));
  await attempt(`the start of ${name}`, host.restart());
}

/** A database is locked by its process, so its rows are counted in a copy, for which the process stands still. */
async function measure(machine: Machine): Promise<Figures> {
  const memoryFile = join(machine.directory, 'memory');
  rmSync(memoryFile, { force: true });
  machine.signal('SIGUSR2');
  await until(() => existsSync(memoryFile), stepMsMax / 2);
  const { heapUsed, arrayBuffers, rss } = JSON.parse(readFileSync(memoryFile, 'utf8')) as NodeJS.MemoryUsage;
  const [file, copy] = [
    join(machine.dataDir, machine.isServer ? 'grapevine.db' : 'agent.db'),
    join(mkdtempSync(join(place, 'copy-')), 'copy.db'),
  ];
  machine.signal('SIGSTOP');
  try {
    for (const end of ['', '-wal']) copyFileSync(file + end, copy + end);
  } finally {
    machine.signal('SIGCONT');
  }
  const db = new Database(copy);
  const [rows, live] = db.prepare('SELECT count(*), count(value) FROM registers').raw().get() as [
    number,
    number,
  ];
  db.close();
  rmSync(dirname(copy), { recursive: true });
  return {
    'heap MiB': heapUsed / mib,
    'buffers MiB': arrayBuffers / mib,
    'RSS MiB': rss / mib,

    descriptors: readdirSync(`/proc/${machine.process.pid}/fd`).length,
    rows,
    tombstones: rows - live,
    'database MiB': statSync(file).size / mib,
    'WAL MiB': statSync(`${file}-wal`).size / mib,
  };
}

function print(cells: readonly (string | number)[]): void {
  const texts = cells.map((cell) => (typeof cell === 'string' ? cell : String(Number(cell.toFixed(1)))));
  console.log(texts.map((text, i) => text.padStart(i < 3 ? 7 : 13)).join(''));
}

/** By stage; undefined where the measurement failed. */
type History = (Figures | undefined)[];

function stillGrowing(history: History): readonly string[] {
  const quarter = stages / 4;
  return names.flatMap((name) => {
    const median = (from: number): number | undefined => {
      const measured = history.slice(from, from + quarter).flatMap((figures) => figures?.[name] ?? []);
      return measured.toSorted((a, b) => a - b)[measured.length >> 1];
    };
    const [before, last] = [median(2 * quarter), median(3 * quarter)];
    if (before === undefined || last === undefined) return `${name} was not measured`;
    return last > 1.05 * before + slack[name]
      ? `${name} still grows, from ${before.toFixed(1)} to ${last.toFixed(1)}`
      : [];
  });
}

async function soak(fleet: ReferenceFleet, time: SkippedTime): Promise<boolean> {
  const { root } = fleet.tokens;
  const host = fleet.machine('web-1');
  const histories = new Map(['eu-1', 'eu-2', 'eu-3', 'us-1', 'web-1'].map((name) => [name, [] as History]));
  await fleet.machine('us-3').kill();
  const startMs = performance.now();
  let [rounds, failed] = [0, 0];
  let isForgotten = false;
  print(['minute', 'day', 'agent', ...names]);
  for (let stage = 1; stage <= stages; stage++) {
    do {
      const paced = delay(1000 / rate);
      rounds += 1;
      await churn(host, root).catch((error: unknown) => console.log(`failure ${++failed}: ${String(error)}`));
      await paced;
    } while (performance.now() < startMs + (stage * minutes * 60_000) / stages);
    for (const [name, history] of histories) {
      const figures = await attempt(`measuring ${name}`, measure(fleet.machine(name)));
      history.push(figures);
      if (figures === undefined) {
        console.log(fleet.machine(name).output().slice(-2000));
        continue;
      }
      print([
        (performance.now() - startMs) / 60_000,
        time.ms / dayMs,
        name,
        ...names.map((each) => figures[each]),
      ]);
    }
    if (stage === stages) break;
    await attempt('replacing a host', replaceHost(fleet.machine('web-2'), `host-${stage}`, root));
    time.skip(dayMs / 2);
    // All time limits end at once, so the groups may elect anew.
    await delay(1000);
    const writes = async (): Promise<boolean> =>
      (await host.api.put('/v1/kv/soak/stage', String(stage))).status === 200;
    await attempt('the first write of a stage', eventually(writes, stepMsMax / 2));
    // Membership does not count skipped time, so this stands in for `reconnect_timeout`.
    if (time.ms >= 3 * dayMs && !isForgotten)
      isForgotten =
        (await attempt('force-leave', fleet.run(['force-leave', '-prune', 'us-3']))) !== undefined;
  }
  const growing = [...histories].flatMap(([name, history]) =>
    stillGrowing(history).map((text) => `${name}: ${text}`),
  );
  console.log(
    `\n${rounds} rounds, of which ${failed} failed.\n${growing.join('\n') || 'All figures level off.'}`,
  );
  return growing.length === 0 && failed <= rounds / 100;
}

async function main(): Promise<void> {
  const time = new SkippedTime(place);
  const NODE_OPTIONS = `${time.env.NODE_OPTIONS} ${smallYoungGeneration} --require=${join(projectRoot(), 'bench/soak-probe.cjs')}`;
  console.log('Starting the reference fleet.');
  const fleet = await ReferenceFleet.start({
    hosts: ['eu', 'eu'],
    prepare: ({ env }) => void Object.assign(env, time.env, { NODE_OPTIONS }),
  });
  process.exitCode = (await soak(fleet, time).finally(() => attempt('stopping the fleet', fleet.close())))
    ? 0
    : 1;
}

// The agents' processes do not keep this one running.
setInterval(() => {}, 60_000);
await main().finally(() => rmSync(place, { recursive: true, force: true }));
// A step that was given up may still wait.
process.exit();
