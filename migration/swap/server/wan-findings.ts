import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { z } from 'zod';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import { loses, note, type Finding } from '../findings.ts';
import type { Api } from '../../../compat/client/api.ts';
import { gossipPortOffset } from './server-files.ts';
import { readWan, type WanServer } from './site.ts';
import { joinHostPort } from '../../../src/kernel/host-port.ts';

// Whether the gateways of a federation can find each other. Those of another datacenter may be started weeks later, so a port where
// nothing listens is no fault. A port that a firewall closes is a fault. A firewall that rejects looks like a port where nothing listens,
// so each gateway writes a key at its Consul when it starts.

const connectMsMax = 3000;
/** A gateway joins the others at its start. */
const joinMsMax = 10_000;

const membersForm = z.array(z.object({ Addr: z.string(), Port: z.number(), State: z.string() }));

/** @throws StartupError */
export async function announceGateway(
  consul: Api,
  { nodeName, datacenter }: { readonly nodeName: string; readonly datacenter: string },
): Promise<void> {
  await consul.checked(startedPath({ name: `${nodeName}.${datacenter}`, datacenter }), z.literal(true), {});
}

function startedPath({ name, datacenter }: Pick<WanServer, 'name' | 'datacenter'>): string {
  return `/v1/kv/${gatewayKey.started(encodeURIComponent(name))}?dc=${encodeURIComponent(datacenter)}`;
}

export async function wanFindings(
  consul: Api,
  gateway: Api,
  datacenter: string,
): Promise<readonly Finding[]> {
  const peers = await Promise.all(
    (await readWan(consul))
      .filter((server) => server.datacenter !== datacenter)
      .map(async (server) => {
        const port = server.gossipPort + gossipPortOffset;
        const knocked = await knock(server.address, port);
        const isIdle = knocked === 'refused' && (await consul.statusOf(startedPath(server))) === 404;
        return { ...server, target: joinHostPort(server.address, port), outcome: isIdle ? 'idle' : knocked };
      }),
  );
  const listening = peers.filter(({ outcome }) => outcome === 'open');
  let strangers = listening;
  for (const dueMs = performance.now() + joinMsMax; strangers.length > 0; await delay(500)) {
    const members = await gateway.checked('/v1/grapevine/members?wan', membersForm);
    const alive = new Set(
      members.flatMap(({ Addr, Port, State }) => (State === 'alive' ? joinHostPort(Addr, Port) : [])),
    );
    strangers = listening.filter(({ target }) => !alive.has(target));
    if (performance.now() > dueMs) break;
  }
  const text = (some: typeof peers): string =>
    some.map(({ target, datacenter: name }) => `${target} (${name})`).join(', ');
  const [closed, refused, idle] = [
    peers.filter(({ outcome }) => outcome === 'closed'),
    peers.filter(({ outcome }) => outcome === 'refused'),
    peers.filter(({ outcome }) => outcome === 'idle'),
  ];
  return [
    closed.length > 0 &&
      loses(
        `this server cannot reach ${text(closed)}, where the gateways of other datacenters gossip: open that port in both directions, by TCP and UDP`,
      ),
    refused.length > 0 &&
      loses(
        `connections to ${text(refused)} are refused, although a gateway may have been started there: open that port in both directions, by TCP and UDP, or start that gateway again`,
      ),
    strangers.length > 0 &&
      loses(
        `the gateways at ${text(strangers)} have not joined this one: give all datacenters the same gossip key, and open that port in both directions, by TCP and UDP`,
      ),
    idle.length > 0 &&
      note(
        `no gateway runs at ${text(idle)} yet, so that port is checked when that datacenter takes its ports. No datacenter can cut over before all have gateways`,
      ),
  ].filter((each) => each !== false);
}

function knock(host: string, port: number): Promise<'open' | 'refused' | 'closed'> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: connectMsMax });
    const end = (outcome: 'open' | 'refused' | 'closed'): void => {
      socket.destroy();
      resolve(outcome);
    };
    socket.once('connect', () => end('open')).once('timeout', () => end('closed'));
    socket.once('error', ({ code }: NodeJS.ErrnoException) =>
      end(code === 'ECONNREFUSED' ? 'refused' : 'closed'),
    );
  });
}
