import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { openSyslog } from '../../../src/io/host/syslog.ts';
import { renderLogText, type LogLine } from '../../../src/kernel/log-line.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { takePortBlock, type PortBlock } from '../../support/port-block.ts';
import { consulBinary, consulIsAtLeast, describeRealConsul } from '../../support/real-consul.ts';
import { describeNeeding } from '../../support/tools.ts';

/** Prints each datagram. */
const listener = `
import socket, sys
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.bind(sys.argv[1])
print('bound', flush=True)
while True: print(s.recv(65536).decode(), end='', flush=True)
`;

/** Runs a command for which this file alone is in /dev, beside the devices that programs need. */
const withDevLog = `
set -e
mkdir "$1/dev"; mount --rbind /dev "$1/dev"; mount -t tmpfs tmpfs /dev
for device in null zero random urandom; do touch /dev/$device; mount --bind "$1/dev/$device" /dev/$device; done
touch /dev/log; mount --bind "$1/log" /dev/log
shift; exec "$@"`;

let dir: string;
let said: string;
let heard: (text: string) => Promise<void>;
let block: PortBlock;
const children: ChildProcess[] = [];

beforeEach(async () => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-syslog-'));
  block = await takePortBlock();
  said = '';
});

afterEach(async () => {
  for (const child of children.splice(0)) child.kill('SIGKILL');
  await block.release();
  rmSync(dir, { recursive: true, force: true });
});

async function startSyslog(): Promise<void> {
  const syslog = spawn('python3', ['-c', listener, join(dir, 'log')]);
  children.push(syslog);
  syslog.stdout.on('data', (chunk: Buffer) => (said += chunk.toString()));
  heard = async (text) => {
    while (!said.includes(text)) await once(syslog.stdout, 'data');
  };
  await heard('bound\n');
  said = '';
}

const line = (message: string): LogLine => ({
  level: 'warn',
  time: '2026-11-02T15:04:05.000Z',
  name: 'agent',
  message,
  fields: { port: 1 },
});

describeNeeding(['Linux', 'python3'], 'the socket of syslog', () => {
  test('a line that cannot be sent is told once, and lines arrive when syslog is there again', async () => {
    const problems: string[] = [];
    const path = join(dir, 'log');
    const send = await openSyslog(16, (why) => problems.push(why), [path]);
    const write = (each: LogLine): void => send(each, `${renderLogText(each)}\n`);
    write(line('lost'));
    write(line('lost too'));
    expect(problems).toEqual([`there is no ${path}`]);
    await startSyslog();
    write(line('arrives'));
    await heard('arrives');
    expect(said).toMatch(
      /^<132>Nov {2}2 \d\d:04:05 consul\[\d+\]: \S+Z \[WARN\] {2}agent: arrives: port=1\n$/,
    );
  });
});

describeNeeding(['namespaces', 'python3'], 'with a /dev/log of its own', () => {
  describeRealConsul('enable_syslog', () => {
    /** Runs an agent until syslog has a line of level INFO. */
    async function run(program: string, settings = ''): Promise<void> {
      await startSyslog();
      const command = program === 'consul' ? [consulBinary()] : gatewayCommand();
      const [http, dns, server, lan, wan] = [0, 1, 2, 3, 4].map((i) => block.port(i));
      const grpc = consulIsAtLeast('1.14') ? 'grpc = -1 grpc_tls = -1' : 'grpc = -1';
      const ports = `ports { http = ${http} dns = ${dns} server = ${server} serf_lan = ${lan} serf_wan = ${wan} ${grpc} }`;
      const config = `${ports} enable_syslog = true syslog_facility = "local3" log_level = "INFO" ${settings}`;
      const agent = [...command, 'agent', '-dev', '-hcl', config];
      const place = ['--map-root-user', '--mount', 'sh', '-c', withDevLog, 'sh', dir];
      children.push(spawn('unshare', [...place, ...agent], { stdio: 'ignore' }));
      // Facility 19 is LOCAL3, and INFO is sent as notice (5).
      await heard('<157>');
    }

    test.each(['consul', 'grapevine'])('%s sends JSON with log_json', async (program) => {
      await run(program, 'log_json = true');
      await heard('"@level":"info"');
      expect(said).toMatch(/^<157>.* consul\[\d+\]: \{.*"@level":"info".*\}$/m);
    });

    test.each(['consul', 'grapevine'])(
      '%s sends its log to the facility, under the name consul',
      async (program) => {
        await run(program);
        const [, own] = /^<15[67]>[A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d consul\[\d+\]: (.*)/.exec(said) ?? [];
        // A newer Consul leaves the time and the level to syslog.
        expect(own).toMatch(
          program === 'consul' && consulIsAtLeast('1.12')
            ? /^agent[a-z.]*: \S/
            : /^\S+Z \[INFO\] {2}agent[a-z.]*: \S/,
        );
      },
    );
  });
});
