import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../../support/agent-process.ts';
import { describeNeeding } from '../../support/tools.ts';

/** Asks each address of a server for all addresses, and prints the address that the answer is from. */
const program = `
  const { UdpListener } = await import(${JSON.stringify(join(projectRoot(), 'compat/dns/udp-listener.ts'))});
  const { createSocket } = await import('node:dgram');
  const { once } = await import('node:events');
  const listener = new UdpListener({ answer: (packet) => packet }, {});
  await listener.listen('0.0.0.0', 5300);
  for (const address of ['127.0.0.1', '10.9.9.8', '10.9.9.9']) {
    const client = createSocket('udp4');
    client.bind(0, '127.0.0.1');
    await once(client, 'listening');
    client.send('?', 5300, address);
    console.log((await once(client, 'message'))[1].address);
    client.close();
  }
  await listener.close();`;

describeNeeding(['namespaces', 'ip'], 'on a host with several addresses', () => {
  test('an answer over UDP leaves from the address that was asked, where the server listens on all', async () => {
    // In a network of its own, which has these addresses and reaches nothing else.
    const network =
      'ip link set lo up && ip address add 10.9.9.8/32 dev lo && ip address add 10.9.9.9/32 dev lo && exec "$@"';
    const node = [process.execPath, '--input-type=module', '--eval', program];
    const result = await runCommand('unshare', ['-rn', 'sh', '-c', network, 'sh', ...node]);
    expect(result.stdout.trim().split('\n')).toEqual(['127.0.0.1', '10.9.9.8', '10.9.9.9']);
  });
});
