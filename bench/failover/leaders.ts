import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chown, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command, Option } from 'commander';
import { must } from '../../src/kernel/assert.ts';
import { takePortBlock } from '../../test/support/port-block.ts';
import { type ClusterAgent, ServerCluster } from '../../test/support/server-cluster.ts';
import { until } from '../../test/support/until.ts';

// `npm run failover:leaders`: two real Patroni nodes and two real Vault nodes, each with a gateway of its own that is no server,
// must keep their leaders while each server is killed in turn. At the end the leaders are stopped, and the others must take over.
// `patroni`, `pg_ctl` and `vault` must be on the PATH. Run by root, Patroni runs as the user `postgres`.

/** One node of a program that elects its leader with a lock. */
interface Contender {
  readonly child: ChildProcess;
  readonly output: () => string;
  /** Responds with 200 at the leader. */
  readonly leaderUrl: string;
}

interface Program {
  readonly lockKey: string;
  start(gateway: ClusterAgent): Promise<Contender>;
}

const options = new Command('npm run failover:leaders --')
  .addOption(new Option('--only <program>').choices(['patroni', 'vault']))
  .option('--down-seconds <n>', 'how long each server stays down; sessions last 30 s at most', Number, 35)
  .parse()
  .opts<{ only?: string; downSeconds: number }>();

const cleanUps: (() => Promise<unknown>)[] = [];

/** Starts a program in a directory of its own, with a JSON file as its last argument. */
async function launch(
  command: readonly [string, ...string[]],
  config: (address: (n: number) => string, place: string) => object,
  leaderPath: string,
  user?: { readonly uid: number; readonly gid: number },
): Promise<Contender> {
  const [place, ports] = [await mkdtemp(join(tmpdir(), 'grapevine-leaders-')), await takePortBlock()];
  const address = (n: number): string => `127.0.0.1:${ports.port(n)}`;
  const file = join(place, 'config.json');
  await writeFile(file, JSON.stringify(config(address, place)));
  if (user !== undefined) await chown(place, user.uid, user.gid);
  const child = spawn(command[0], [...command.slice(1), file], { cwd: place, ...user });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (data: Buffer) => (output += String(data)));
  await once(child, 'spawn');
  const exited = once(child, 'exit');
  cleanUps.push(async () => {
    // Patroni stops its PostgreSQL at this signal.
    child.kill('SIGTERM');
    await exited;
    await rm(place, { recursive: true, force: true });
  });
  return { child, output: () => output, leaderUrl: `http://${address(0)}${leaderPath}` };
}

const idOfPostgres = (flag: string): number =>
  Number(execFileSync('id', [flag, 'postgres'], { encoding: 'utf8' }));

const patroni: Program = {
  lockKey: 'service/db/leader',
  start: (gateway) =>
    launch(
      ['patroni'],
      (address, place) => ({
        scope: 'db',
        name: gateway.name,
        consul: { url: gateway.agent.url },
        restapi: { listen: address(0), connect_address: address(0) },
        bootstrap: {
          dcs: { ttl: 30, loop_wait: 2, retry_timeout: 10 },
          initdb: ['no-sync', { auth: 'trust' }],
        },
        postgresql: {
          listen: address(1),
          connect_address: address(1),
          data_dir: join(place, 'data'),
          pgpass: join(place, 'pgpass'),
          parameters: { unix_socket_directories: place },
          authentication: { superuser: { username: 'postgres' }, replication: { username: 'replicator' } },
        },
      }),
      '/leader',
      process.getuid?.() === 0 ? { uid: idOfPostgres('-u'), gid: idOfPostgres('-g') } : undefined,
    ),
};

let unsealKey: string | undefined;

const vault: Program = {
  lockKey: 'vault/core/lock',
  async start(gateway) {
    const node = await launch(
      ['vault', 'server', '-config'],
      (address) => ({
        storage: { consul: { address: `127.0.0.1:${gateway.agent.httpPort}` } },
        listener: { tcp: { address: address(0), cluster_address: address(1), tls_disable: true } },
        api_addr: `http://${address(0)}`,
        disable_mlock: true,
      }),
      '/v1/sys/health',
    );
    const put = async (path: string, body: object): Promise<unknown> =>
      (await fetch(new URL(path, node.leaderUrl), { method: 'PUT', body: JSON.stringify(body) })).json();
    await until(async () => (await statusOf(node)) !== 0);
    unsealKey ??= ((await put('init', { secret_shares: 1, secret_threshold: 1 })) as { keys: string[] })
      .keys[0];
    await put('unseal', { key: unsealKey });
    return node;
  },
};

/** 0 without an answer. */
async function statusOf({ leaderUrl }: Contender): Promise<number> {
  const response = await fetch(leaderUrl, { signal: AbortSignal.timeout(30_000) }).catch(() => undefined);
  await response?.arrayBuffer();
  return response?.status ?? 0;
}

const leads = async (node: Contender): Promise<boolean> => (await statusOf(node)) === 200;

/** A leader and its standby. */
interface Pair {
  readonly name: string;
  readonly leader: Contender;
  readonly standby: Contender;
  /** Changes whenever the lock changes hands, also between two looks. */
  readonly holding: () => Promise<string>;
}

async function startPair(cluster: ServerCluster, name: string, program: Program): Promise<Pair> {
  const gateway = await cluster.addClientAgent(`${name}-1`);
  const leader = await program.start(gateway);
  await until(() => leads(leader), 180_000).catch((error: unknown) => {
    throw new Error(`${name} elected no leader; it printed:\n${leader.output()}`, { cause: error });
  });
  const standby = await program.start(await cluster.addClientAgent(`${name}-2`));
  await until(async () => (await statusOf(standby)) !== 0, 180_000);
  const holding = async (): Promise<string> => {
    const lock = await gateway.key(program.lockKey, 'consistent');
    return `session ${lock?.session}, created at index ${lock?.createIndex}`;
  };
  return { name, leader, standby, holding };
}

function report(holds: boolean, what: string, { leader }: Pair): void {
  console.log(`${holds ? 'ok    ' : 'FAILED'} ${what}`);
  if (holds) return;
  console.log(leader.output().split('\n').slice(-20).join('\n'));
  process.exitCode = 1;
}

async function watch(pair: Pair, server: string, before: string): Promise<void> {
  let [looks, changed] = [0, 0];
  for (const endMs = performance.now() + options.downSeconds * 1000; performance.now() < endMs; looks++) {
    if (!(await leads(pair.leader)) || (await leads(pair.standby))) changed += 1;
    await sleep(250);
  }
  const after = await pair.holding();
  const what = `${pair.name} without ${server}: the same leader in ${looks - changed} of ${looks} looks; ${after}`;
  report(changed === 0 && after === before, what, pair);
}

const cluster = await ServerCluster.start();
try {
  await cluster.untilTolerant();
  const pairs: Pair[] = [];
  for (const [name, program] of Object.entries({ patroni, vault })) {
    if ((options.only ?? name) === name) pairs.push(await startPair(cluster, name, program));
  }
  const before = await Promise.all(pairs.map(({ holding }) => holding()));
  for (const waiting = new Set(cluster.servers); waiting.size > 0;) {
    // The leader is preferred, since its loss is the harder case.
    const leader = await cluster.leader();
    const server = waiting.has(leader) ? leader : must([...waiting][0]);
    waiting.delete(server);
    await server.agent.kill();
    const title = server === leader ? `${server.name} (leader)` : server.name;
    await Promise.all(pairs.map((pair, i) => watch(pair, title, must(before[i]))));
    await server.restart();
    await cluster.untilTolerant();
  }
  for (const pair of pairs) {
    pair.leader.child.kill('SIGTERM');
    const tookOver = await until(() => leads(pair.standby), 120_000).then(
      () => true,
      () => false,
    );
    report(tookOver, `${pair.name}: the standby takes over when the leader stops`, pair);
  }
} catch (error) {
  console.error(cluster.output());
  throw error;
} finally {
  await Promise.all(cleanUps.map((cleanUp) => cleanUp()));
  await cluster.close();
}
