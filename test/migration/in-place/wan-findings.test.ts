import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { expect, test } from '@jest/globals';
import type { Api } from '../../../compat/client/api.ts';
import { wanFindings } from '../../../migration/swap/server/wan-findings.ts';

const answering = (body: unknown): Api => ({ checked: () => Promise.resolve(body) }) as unknown as Api;

/** The levels and texts of the findings for one server of dc2, whose gateway would gossip at this address. */
async function findingsFor(
  Addr: string,
  port: number,
  members: readonly object[],
): Promise<readonly string[]> {
  const consul = answering([{ Name: 's.dc2', Addr, Port: port - 10, Status: 1, Tags: { dc: 'dc2' } }]);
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
});
