import { randomBytes } from 'node:crypto';
import { openLinks } from '../../test/support/link-relay.ts';
import { freePort, grapevine, startAgent, type Agent } from './processes.ts';
import { ask, askJson, until } from './requests.ts';
import { wanDelayMs, type Source } from './source.ts';

// Three servers in region us, and a gateway beside Consul in eu: processes on loopback, with the delay of the WAN between them.

const names = ['us-1', 'us-2', 'us-3', 'eu-1'] as const;
const regionOf = (name: string): 'us' | 'eu' => (name.startsWith('us') ? 'us' : 'eu');

export interface Fleet {
  readonly us: readonly Agent[];
  readonly eu: Agent;
  /** Cuts or heals the gossip between the regions. Undefined: this system has no addresses for that. */
  readonly setCut: ((isCut: boolean) => void) | undefined;
}

/** `token`: the gateways' own at Consul. */
export async function startFleet(source: Source, token: string): Promise<Fleet> {
  const net = `127.${100 + (process.pid % 100)}.${Math.floor(process.pid / 100) % 250}`;
  const nodes = await Promise.all(
    names.map(async (name, at) => ({
      name,
      address: `${net}.${at + 1}`,
      advertiseAddress: `${net}.${at + 101}`,
      ports: [await freePort()],
    })),
  );
  const delayMs = (from: string, to: string): number => (regionOf(from) === regionOf(to) ? 0 : wanDelayMs);
  // Only Linux has further loopback addresses. Elsewhere gossip is not delayed, which no figure of the demo depends on.
  const links = await openLinks({ nodes, delayMs }).catch(() => undefined);
  const isLinked = links !== undefined;
  const encrypt = randomBytes(32).toString('base64');
  const agents = await Promise.all(
    nodes.map(({ name, address, advertiseAddress, ports }) =>
      startAgent({
        name,
        program: grapevine,
        config: {
          encrypt,
          ...(regionOf(name) === 'us' ? { bootstrap_expect: 3 } : { server: false }),
          ...(isLinked && { bind_addr: address, advertise_addr: advertiseAddress }),
          retry_join: nodes
            .filter((other) => other.name !== name)
            .map((other) => `${isLinked ? other.advertiseAddress : '127.0.0.1'}:${other.ports[0]}`),
          retry_interval: '1s',
          // The lock's session ends with its gateway, so a gateway on a busy laptop must not count as failed.
          gossip_lan: { probe_interval: '5s', probe_timeout: '3s' },
          ports: { serf_lan: ports[0], serf_wan: -1 },
          datacenter: 'dc1',
          ui_config: { enabled: true },
          grapevine: { region: regionOf(name), history: { enabled: true } },
          migration: {
            source: source.urls[regionOf(name)],
            token,
            limits: { lag: '30s', hold: '10s' },
            shadow: { percent: 100 },
          },
        },
        ready: async (url) => (await ask('GET', `${url}/v1/grapevine/ready`)).status === 200,
      }),
    ),
  );
  await untilSettled(agents);
  const setCut =
    links &&
    ((isCut: boolean): void =>
      names.slice(0, 3).forEach((name) => links[isCut ? 'cut' : 'heal'](name, 'eu-1')));
  return { us: agents.slice(0, 3), eu: agents[3] as Agent, setCut };
}

export async function untilSettled(agents: readonly Agent[]): Promise<void> {
  const settled = await until(async () => (await Promise.all(agents.map(isSettled))).every(Boolean), 60_000);
  if (settled === undefined) throw new Error('the gateways did not become one datacenter within a minute');
}

/** Whether a gateway reaches all others, and all of them have heard of the migration. */
async function isSettled({ url }: Agent): Promise<boolean> {
  const { gateways } = await askJson<{
    readonly gateways: readonly {
      readonly status: { readonly known: boolean; readonly rules: readonly unknown[] } | null;
    }[];
  }>(`${url}/v1/grapevine/migration/status`);
  return (
    gateways.filter(({ status }) => status?.known === true && status.rules.length > 0).length === names.length
  );
}
