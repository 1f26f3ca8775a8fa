import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { gatewayCommand } from '../support/gateway-process.ts';
import { NotifySocket } from '../support/notify-socket.ts';
import { takePortBlock, type PortBlock } from '../support/port-block.ts';
import { describeNeeding } from '../support/tools.ts';

let dir: string;
let block: PortBlock;
const children: ChildProcess[] = [];
const sockets: NotifySocket[] = [];

beforeEach(async () => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-notify-'));
  block = await takePortBlock();
});

afterEach(async () => {
  for (const child of children.splice(0)) child.kill('SIGKILL');
  for (const socket of sockets.splice(0)) socket.close();
  await block.release();
  rmSync(dir, { recursive: true, force: true });
});

describeNeeding(['Linux', 'python3'], 'under a service manager', () => {
  test.each(['path', 'abstract'])(
    'the gateway itself tells NOTIFY_SOCKET (%s) that it is ready, is alive, reloads and stops',
    async (kind) => {
      const address = kind === 'path' ? join(dir, 'notify') : `@${dir}`;
      const systemd = await NotifySocket.open(address);
      sockets.push(systemd);
      const [command, ...before] = gatewayCommand();
      const ports = ['http', 'dns', 'server', 'serf_lan', 'serf_wan'].map((name, i) => [name, block.port(i)]);
      const hcl = `ports { ${ports.map(([name, port]) => `${name} = ${port}`).join('\n')} }`;
      const env = { ...process.env, NOTIFY_SOCKET: address, WATCHDOG_USEC: '400000' };
      const gateway = spawn(command, [...before, 'agent', '-dev', '-hcl', hcl], { env, stdio: 'ignore' });
      children.push(gateway);
      await systemd.heard(`${gateway.pid} READY=1`);
      await systemd.heard(`${gateway.pid} WATCHDOG=1`);
      systemd.said = '';
      gateway.kill('SIGHUP');
      await systemd.heard(`${gateway.pid} READY=1`);
      expect(systemd.said).toMatch(/RELOADING=1 MONOTONIC_USEC=\d+\n(.*WATCHDOG=1\n)*\d+ READY=1/);
      const exited = once(gateway, 'exit');
      gateway.kill('SIGTERM');
      await systemd.heard(`${gateway.pid} STOPPING=1`);
      expect(await exited).toEqual([0, null]);
    },
  );
});
