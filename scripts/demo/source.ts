import { createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { carryConnection, type CarriedConnection } from '../../test/support/link-relay-tcp.ts';
import { denyByDefault, untilTokensWork } from './access.ts';
import { consulVersion, officialConsul, releaseOptions } from './official-consul.ts';
import { capture, grapevine, root, startAgent } from './processes.ts';
import { askJson } from './requests.ts';
import { say, type Waiting } from './terminal.ts';

// The Consul that the demo migrates. It stands in region eu.

/** One way between the regions, as between Frankfurt and Virginia. The demo's test does without it. */
export const wanDelayMs = process.env['GRAPEVINE_DEMO_SHORT'] === '1' ? 0 : 40;

export interface Source {
  /** Such as `Consul v1.21.4`. */
  readonly name: string;
  /** Its address in each region. */
  readonly urls: { readonly eu: string; readonly us: string };
  /** Cuts or heals its link to us. */
  readonly setCut: (isCut: boolean) => void;
}

/** The machine's own Consul, else Debian's package, else HashiCorp's release. `missing`: why each of them failed. */
export async function findConsul(
  waiting: Waiting,
): Promise<{ readonly path: string } | { readonly missing: readonly string[] }> {
  const { env, platform } = process;
  if (platform === 'win32' && env['CONSUL_BIN']) return { path: env['CONSUL_BIN'] };
  // The demo fetches the release itself, to show the progress, and because Windows may have no bash.
  const own = await capture(['bash', join(root, 'scripts/real-consul.sh'), '--no-release']);
  if (own.code === 0) return { path: own.output.split('\n').at(-1) ?? '' };
  const reason = /^real-consul: (.*)/m.exec(own.output)?.[1] ?? 'there is no bash to look for one with';
  // Who names a binary wants no other.
  if (env['CONSUL_BIN']) throw new Error(reason);
  const options = releaseOptions(env);
  const what = `fetching Consul ${consulVersion} from ${options.releases}`;
  waiting(what);
  try {
    const onProgress = (share: number): void => waiting(what, share);
    return { path: await officialConsul({ ...options, warn: say, onProgress }) };
  } catch (error) {
    return { missing: [reason, `HashiCorp's release: ${(error as Error).message}`] };
  }
}

/** Without `consul` a gateway plays its part. */
export async function startSource(consul: string | undefined): Promise<Source> {
  const name =
    consul === undefined
      ? 'A gateway in place of Consul'
      : ((await capture([consul], ['version'])).output.split('\n')[0] ?? '');
  const hasGrpcTls = name.replace('Consul v', '').localeCompare('1.14', 'en', { numeric: true }) >= 0;
  const agent = await startAgent({
    name: 'consul',
    program: consul === undefined ? grapevine : [consul],
    config: {
      bootstrap: true,
      disable_update_check: true,
      // All clients have one address, from which Consul takes 200 connections by default.
      limits: { http_max_conns_per_client: 2000 },
      ports: hasGrpcTls ? { grpc_tls: -1 } : {},
      ...denyByDefault(),
    },
    ready: async (url) => (await askJson<readonly unknown[]>(`${url}/v1/health/state/passing`)).length > 0,
  });
  await untilTokensWork(agent.url);
  const { url, setCut } = await acrossWan(agent.url);
  return { name, urls: { eu: agent.url, us: url }, setCut };
}

/** Returns an address that leads to `url`, with the delay of the WAN. */
async function acrossWan(url: string): Promise<{ readonly url: string; readonly setCut: Source['setCut'] }> {
  const connections = new Set<CarriedConnection>();
  let isCut = false;
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    const connection: CarriedConnection = carryConnection({
      socket,
      to: { address: '127.0.0.1', port: Number(new URL(url).port) },
      delayForthMs: () => wanDelayMs,
      delayBackMs: () => wanDelayMs,
      queueForthMs: () => 0,
      queueBackMs: () => 0,
      isCut: () => isCut,
      ended: () => connections.delete(connection),
    });
    connections.add(connection);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const setCut = (now: boolean): void => {
    isCut = now;
    for (const connection of connections) connection.resume();
  };
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, setCut };
}
