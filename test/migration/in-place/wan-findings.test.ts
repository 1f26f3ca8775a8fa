import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { expect, test } from '@jest/globals';
import type { Api } from '../../../compat/client/api.ts';
import { meshFederationFindings } from '../../../migration/swap/server/site.ts';
import { wanFindings } from '../../../migration/swap/server/wan-findings.ts';

/** `ofKey`: the status for the key of the gateway of s.dc2. */
const answering = (body: unknown, ofKey = 404): Api =>
  ({
    checked: () => Promise.resolve(body),
    statusOf: (path: string) => Promise.resolve(path === '/v1/kv/_gw/started/s.dc2?dc=dc2' ? ofKey : 404),
  }) as unknown as Api;

/** The levels and texts of the findings for one server of dc2, whose gateway would gossip at this address. */
async function findingsFor(
  Addr: string,
  port: number,
  members: readonly object[],
  ofKey?: number,
): Promise<readonly string[]> {
  const consul = answering([{ Name: 's.dc2', Addr, Port: port - 10, Status: 1, Tags: { dc: 'dc2' } }], ofKey);
  return (await wanFindings(consul, answering(members), 'dc1')).map(({ level, text }) => `${level}: ${text}`);
}

test('a gateway of another datacenter passes once it has joined, stops the swap if it has not, and is only named before its start', async () => {
  const listener = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const { port } = listener.address() as AddressInfo;
  try {
    expect(await findingsFor('127.0.0.1', port, [{ Addr: '127.0.0.1', Port: port, State: 'alive' }])).toEqual(
      [],
    );
    expect(await findingsFor('127.0.0.1', port, [])).toEqual([
      expect.stringMatching(/^los.*same gossip key/),
    ]);
  } finally {
    await once(listener.close(), 'close');
  }
  expect(await findingsFor('127.0.0.1', port, [])).toEqual([
    expect.stringMatching(/^note: no gateway runs at .*\(dc2\)/),
  ]);
  // A firewall that rejects looks the same. The gateway has written its key, or Consul does not tell.
  for (const ofKey of [200, 500])
    expect(await findingsFor('127.0.0.1', port, [], ofKey)).toEqual([
      expect.stringMatching(/^loses: connections to .*\(dc2\) are refused/),
    ]);
});

test('a port whose packets are dropped stops the swap, also before a gateway has started there', async () => {
  // Linux drops connection requests while the queue of a listener that accepts nothing is full.
  const program = `const server = net.createServer().listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
    fs.writeSync(1, String(server.address().port));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30000);
    process.exit();
  })`;
  const child = spawn(process.execPath, ['-e', program]);
  const port = Number(String(await once(child.stdout, 'data')));
  const queued = [1, 2].map(() => connect(port, '127.0.0.1'));
  try {
    await Promise.all(queued.map((socket) => once(socket, 'connect')));
    expect(await findingsFor('127.0.0.1', port, [])).toEqual([
      expect.stringMatching(/^loses: this server cannot reach .*\(dc2\)/),
    ]);
  } finally {
    for (const socket of queued) socket.destroy();
    child.kill();
  }
}, 30_000);

test('a federation through mesh gateways is refused, also with -force', () => {
  expect(meshFederationFindings((field) => field === 'ConnectMeshGatewayWANFederationEnabled')).toEqual([
    { level: 'blocks', text: expect.stringContaining('joined through mesh gateways') },
  ]);
  expect(meshFederationFindings(() => false)).toEqual([]);
});
