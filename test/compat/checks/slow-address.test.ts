import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { runCommand } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeNeeding } from '../../support/tools.ts';

let dir: string;
beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-address-'));
  writeFileSync(join(dir, 'hosts'), '127.0.0.1 localhost\n192.0.2.1 far.test\n198.51.100.1 far.test\n');
});
afterAll(() => rmSync(dir, { recursive: true, force: true }));

/**
 * A server whose queue of new connections is full whenever a client comes: the client's system asks again after a second, and
 * only then is it let in.
 */
const slowServer = `
import socket
def refused():
    names, values = [line.split() for line in open('/proc/self/net/netstat') if line.startswith('TcpExt:')]
    return int(values[names.index('ListenDrops')])
server = socket.socket()
server.bind(('192.0.2.1', 80))
server.listen(0)
while True:
    filler = socket.create_connection(('192.0.2.1', 80))
    before = refused()
    while refused() == before: pass
    server.accept()[0].close()
    client, _ = server.accept()
    client.recv(4096)
    client.sendall(b'HTTP/1.0 200 OK\\r\\n\\r\\nfar')
    client.close()`;

const network = `
mount --bind "$1/hosts" /etc/hosts
ip link set lo up && ip address add 192.0.2.1/32 dev lo
python3 -c "$2" &
until grep -q ':0050 ' /proc/net/tcp; do sleep 0.1; done
shift 2
"$@" >/dev/null &
until curl -sf http://127.0.0.1:8500/v1/agent/self >/dev/null; do sleep 0.1; done
curl -s -X PUT http://127.0.0.1:8500/v1/agent/check/register \\
  -d '{"Name": "far", "HTTP": "http://far.test/", "Interval": "4s", "Timeout": "4s"}'
until curl -s http://127.0.0.1:8500/v1/agent/checks | grep -o '"Output":"[^"][^"]*'; do sleep 0.1; done`;

describeNeeding(['namespaces', 'ip', 'python3', 'curl'], 'a check of a name', () => {
  test('a host is up whose first address takes a second, and whose last cannot be reached', async () => {
    const hostPort = [
      '--map-root-user',
      '--net',
      '--mount',
      '--pid',
      '--fork',
      '--kill-child',
      '--mount-proc',
    ];
    const agent = [...gatewayCommand(), 'agent', '-dev'];
    const { stdout } = await runCommand('unshare', [
      ...hostPort,
      'sh',
      '-c',
      network,
      'sh',
      dir,
      slowServer,
      ...agent,
    ]);
    expect(stdout.trim()).toBe('"Output":"HTTP GET http://far.test/: 200 OK Output: far');
  });
});
