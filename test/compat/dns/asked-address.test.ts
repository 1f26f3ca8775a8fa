import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../../support/agent-process.ts';
import { describeNeeding } from '../../support/tools.ts';

/** Asks each address of a server for all addresses, and prints the address that the answer is from. */
const program = `
  const { UdpListener } = await import(${JSON.stringify(join(projectRoot(), 'compat/dns/udp-listener.ts'))});
  const { createSocket } = await import('node:dgram');
  const { once } = await import('node:events');
  const { execSync } = await import('node:child_process');
  const { setTimeout: delay } = await import('node:timers/promises');
  const listener = new UdpListener({ answer: (packet) => packet }, {});
  await listener.listen(process.argv[1], 5300);
  const sender = async (address) => {
    const client = createSocket(address.includes(':') ? 'udp6' : 'udp4');
    client.bind(0, address.includes(':') ? '::1' : '127.0.0.1');
    await once(client, 'listening');
    client.send('?', 5300, address);
    return once(client, 'message').then(([, from]) => from.address).finally(() => client.close());
  };
  for (const address of ['127.0.0.1', '10.9.9.8', '10.9.9.9']) console.log(await sender(address));
  const floating = process.argv[2];
  const hasSocket = () => execSync('ss -Hlun').includes(floating);
  const soon = async (isDone) => {
    for (let left = 300; left > 0 && !isDone(); left--) await delay(100);
  };
  execSync('ip address add ' + floating + ' dev lo');
  await soon(hasSocket);
  console.log(await sender(floating));
  execSync('ip address delete ' + floating + ' dev lo');
  await soon(() => !hasSocket());
  console.log(hasSocket() ? 'kept' : 'closed');
  await listener.close();`;

describeNeeding(['namespaces', 'ip', 'ss'], 'on a host with several addresses', () => {
  test.each([
    ['0.0.0.0', '10.9.9.7'],
    ['::', '2001:db8::7'],
  ])(
    'on %s, an answer over UDP leaves from the address that was asked, also from %s that is added later',
    async (all, floating) => {
      // In a network of its own, which has these addresses and reaches nothing else.
      const network =
        'ip link set lo up && ip address add 10.9.9.8/32 dev lo && ip address add 10.9.9.9/32 dev lo && exec "$@"';
      const node = [process.execPath, '--input-type=module', '--eval', program, all, floating];
      const result = await runCommand('unshare', ['-rn', 'sh', '-c', network, 'sh', ...node]);
      expect(result.stdout.trim().split('\n')).toEqual([
        '127.0.0.1',
        '10.9.9.8',
        '10.9.9.9',
        floating,
        'closed',
      ]);
    },
  );
});
