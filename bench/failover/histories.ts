import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command, Option } from 'commander';
import { must } from '../../src/kernel/assert.ts';
import { Rng } from '../../test/sim/lib/rng.ts';
import { projectRoot, runCommand } from '../../test/support/agent-process.ts';
import { type FleetLinks, openFleetLinks } from '../../test/support/fleet-links.ts';
import { groupBy, Recorder } from '../../test/support/history/history.ts';
import { type ClusterAgent, ServerCluster, serverNames } from '../../test/support/server-cluster.ts';

// `npm run failover:histories`: clients use keys and locks through all three servers of a group, each request at any of them,
// while servers are killed, frozen, wiped and cut off. Porcupine (./porcupine, needs Go) checks what the clients were told.

type Call =
  | { readonly kind: 'read' }
  | { readonly kind: 'put'; readonly value: string }
  | { readonly kind: 'cas'; readonly value: string; readonly expected: string }
  | { readonly kind: 'acquire' | 'release'; readonly value: string; readonly session: string };

type Result = { readonly value: string; readonly session: string } | { readonly applied: boolean };

const options = new Command('npm run failover:histories --')
  .option('--seconds <n>', 'how long there are faults', Number, 120)
  .option('--seed <text>', 'the faults follow from it, their exact moments do not', '1')
  .addOption(
    new Option('--reads <mode>', 'with stale reads the check must fail')
      .choices(['consistent', 'stale'])
      .default('consistent'),
  )
  .parse()
  .opts<{ seconds: number; seed: string; reads: string }>();

const clients = 6;
/** A write without an answer stays open to the end of its key's history, and doubles the search. So keys change. */
const keyLifeMs = 3000;
const timeoutMs = 3000;

const recorder = new Recorder<Call, Result>();
const nowUs = (): number => Math.round(performance.now() * 1000);

/** Reads a key and records it. Returns undefined without an answer. */
async function read(
  server: ClusterAgent,
  key: string,
): Promise<{ value: string; index: number } | undefined> {
  const id = recorder.invoke(server.name, key, { kind: 'read' }, nowUs());
  const answer = await server
    .get(`/v1/kv/${key}?${options.reads}`, AbortSignal.timeout(timeoutMs))
    .catch(() => undefined);
  if (answer?.status !== 200 && answer?.status !== 404) {
    recorder.refused(id);
    return undefined;
  }
  const [entry] = JSON.parse(answer.text || '[]') as {
    Value: string;
    Session?: string;
    ModifyIndex: number;
  }[];
  const value = Buffer.from(entry?.Value ?? '', 'base64').toString();
  recorder.complete(id, { value, session: entry?.Session ?? '' }, nowUs());
  return { value, index: entry?.ModifyIndex ?? 0 };
}

async function write(
  server: ClusterAgent,
  key: string,
  call: Call & { value: string },
  query = '',
): Promise<void> {
  const id = recorder.invoke(server.name, key, call, nowUs());
  try {
    const { status, text } = await server.put(
      `/v1/kv/${key}${query}`,
      call.value,
      AbortSignal.timeout(timeoutMs),
    );
    if (status === 200) recorder.complete(id, { applied: text === 'true' }, nowUs());
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ECONNREFUSED') recorder.refused(id);
  }
}

async function runClient(
  { servers }: ServerCluster,
  name: string,
  session: string,
  endMs: number,
): Promise<void> {
  const rng = new Rng(`${options.seed} ${name}`);
  for (let n = 0; performance.now() < endMs; n++) {
    const key = `${Math.floor(performance.now() / keyLifeMs)}/${rng.pick(['a', 'b'])}`;
    const [server, value] = [rng.pick(servers), `${name}-${n}`];
    const kind = rng.pick(['read', 'put', 'cas', 'acquire', 'release'] as const);
    if (kind === 'read') await read(server, key);
    else if (kind === 'put') await write(server, key, { kind, value });
    else if (kind !== 'cas') await write(server, key, { kind, value, session }, `?${kind}=${session}`);
    else {
      // As behind a load balancer, the index may be another server's.
      const seen = await read(rng.pick(servers), key);
      if (seen !== undefined)
        await write(server, key, { kind, value, expected: seen.value }, `?cas=${seen.index}`);
    }
    await sleep(20);
  }
}

/** Each fault lasts until `pause` resolves. */
function faultsOf(
  cluster: ServerCluster,
  links: FleetLinks,
): Readonly<Record<string, (server: ClusterAgent, pause: () => Promise<void>) => Promise<void>>> {
  return {
    kill: (server, pause) =>
      server.agent
        .kill()
        .then(pause)
        .then(() => server.restart()),
    wipe: (server, pause) =>
      server
        .loseDisk()
        .then(pause)
        .then(() => server.restart()),
    'kill all': async () => {
      await Promise.all(cluster.servers.map((server) => server.restart()));
    },
    freeze: (server, pause) => {
      server.signal('SIGSTOP');
      return pause().then(() => server.signal('SIGCONT'));
    },
    'cut off': (server, pause) => {
      links.cutOff([server.name]);
      return pause().then(() => links.healAll());
    },
    'cut one link': (server, pause) => {
      links.cut(server.name, must(cluster.servers.find((other) => other !== server)).name);
      return pause().then(() => links.healAll());
    },
  };
}

async function causeFaults(cluster: ServerCluster, links: FleetLinks, endMs: number): Promise<void> {
  const rng = new Rng(options.seed);
  const faults = Object.entries(faultsOf(cluster, links));
  for (let n = 0; performance.now() < endMs; n++) {
    await sleep(2000);
    const [name, fault] = must(faults[n % faults.length]);
    const leader = await cluster.leader();
    const server = rng.pick([leader, leader, ...cluster.servers]);
    console.log(`${name}: ${server.name}${server === leader ? ', the leader' : ''}`);
    await fault(server, () => sleep(rng.pick([500, 2000, 5000])));
    await cluster.untilTolerant();
  }
}

async function record(): Promise<void> {
  const places = serverNames.map((name) => ({ name, region: '' }));
  const links = await openFleetLinks(places, { delayMs: () => 1 });
  const cluster = await ServerCluster.start({ links });
  try {
    await cluster.untilTolerant();
    const first = must(cluster.servers[0]);
    const create = (): Promise<{ ID: string }> =>
      first.json('/v1/session/create', { Checks: [], NodeChecks: [] });
    const sessions = await Promise.all(Array.from({ length: clients }, create));
    const endMs = performance.now() + options.seconds * 1000;
    const running = sessions.map(({ ID }, n) => runClient(cluster, `c${n}`, ID, endMs));
    await Promise.all([...running, causeFaults(cluster, links, endMs)]);
    // These reads would show a lost write.
    for (const key of new Set(recorder.operations().map((operation) => operation.key))) {
      for (const server of cluster.servers)
        must(await read(server, key), `${server.name} answers in the end`);
    }
  } catch (error) {
    console.error(cluster.output());
    throw error;
  } finally {
    await cluster.close();
    await links.close();
  }
}

await record();
const operations = recorder.operations();
for (const [kind, some] of groupBy(operations, ({ call }) => call.kind)) {
  const open = some.filter(({ result }) => result === undefined).length;
  console.log(`${kind}: ${some.length} operations, ${open} of them with an unknown outcome`);
}
const stdin = JSON.stringify(operations);
const cwd = join(projectRoot(), 'bench/failover/porcupine');
const { code, stdout, stderr } = await runCommand('go', ['run', '.'], { cwd, stdin });
if (code === 0) {
  console.log('linearizable');
} else {
  const file = join(tmpdir(), `grapevine-history-${process.pid}.json`);
  await writeFile(file, stdin);
  console.log(`${stdout}${stderr}not proved linearizable; the history is in ${file}`);
  process.exitCode = 1;
}
