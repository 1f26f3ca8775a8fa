import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { chown, mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { takePortBlock } from '../../test/support/port-block.ts';
import { until } from '../../test/support/until.ts';

// Real Patroni and Vault nodes. `patroni`, `pg_ctl` and `vault` must be on the PATH. Run by root, Patroni runs as the user `postgres`.
// They end with the namespaces of their drill.

/** One node of a program that elects its leader with a lock. */
export interface Contender {
  readonly child: ChildProcess;
  readonly output: () => string;
  /** Responds with 200 at the leader. */
  readonly leaderUrl: string;
}

/** The agent that a node talks to. */
export interface NodeAgent {
  /** The node's name. */
  readonly name: string;
  readonly url: string;
  readonly token?: string;
  /** Of an `https` address, as PEM text. */
  readonly ca?: string;
  readonly registers?: boolean;
}

export interface Program {
  readonly lockKey: string;
  start(agent: NodeAgent): Promise<Contender>;
}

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
  return { child, output: () => output, leaderUrl: `http://${address(0)}${leaderPath}` };
}

function fileWith(text: string, path: string): string {
  writeFileSync(path, text);
  return path;
}

const idOfPostgres = (flag: string): number =>
  Number(execFileSync('id', [flag, 'postgres'], { encoding: 'utf8' }));

export const patroniOf = (scope: string): Program => ({
  lockKey: `service/${scope}/leader`,
  start: ({ name, url, token, ca, registers }) =>
    launch(
      ['patroni'],
      (address, place) => ({
        scope,
        name,
        consul: {
          url,
          token,
          register_service: registers,
          cacert: ca && fileWith(ca, join(place, 'ca.pem')),
        },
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
});

export const patroni = patroniOf('db');

let unsealKey: string | undefined;

export const vault: Program = {
  lockKey: 'vault/core/lock',
  async start({ url, token }) {
    const node = await launch(
      ['vault', 'server', '-config'],
      (address) => ({
        storage: { consul: { address: new URL(url).host, token } },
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
export async function statusOf({ leaderUrl }: Contender): Promise<number> {
  const response = await fetch(leaderUrl, { signal: AbortSignal.timeout(30_000) }).catch(() => undefined);
  await response?.arrayBuffer();
  return response?.status ?? 0;
}

export const leads = async (node: Contender): Promise<boolean> => (await statusOf(node)) === 200;
