import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttp } from 'node:http';
import { createSecureServer, createServer as createHttp2 } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import { type CheckDefinition, decodeCheckDefinition } from '../../../compat/checks/definition.ts';
import { systemProbes } from '../../../compat/checks/check-runner.ts';
import { checkKind } from '../../../compat/checks/probe.ts';
import type { JsonObject } from '../../../compat/wire/go-json.ts';
import { must } from '../../../src/kernel/assert.ts';
import { projectRoot, runCommand } from '../../support/agent-process.ts';
import { describeNeeding } from '../../support/tools.ts';
import { makeCertificate } from './certificate.ts';
import { closedPort, listen, type TestServer } from './servers.ts';

let dir: string;
const env = { ...process.env };

beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-probes-'));
});
afterEach(() => {
  process.env = { ...env };
});
afterAll(() => rmSync(dir, { recursive: true, force: true }));

/** Runs a check as it is registered over HTTP. */
function run(body: JsonObject) {
  const decoded = decodeCheckDefinition({ Name: 'c', Interval: '1s', ...body }, 'check');
  if (!decoded.ok) throw new Error(decoded.error);
  const definition: CheckDefinition = decoded.value;
  const probe = systemProbes[must(checkKind(definition)) as keyof typeof systemProbes](definition, 4096);
  return probe(new AbortController().signal);
}

describeNeeding(['openssl'], 'an H2PING check', () => {
  let secure: TestServer;
  let plain: TestServer;
  beforeAll(async () => {
    secure = await listen(createSecureServer(makeCertificate('h2.test')));
    plain = await listen(createHttp2());
  });
  afterAll(async () => {
    await secure.close();
    await plain.close();
  });

  test('passes when the server answers a ping, over TLS unless it is told otherwise', async () => {
    const passing = { status: 'passing', output: 'HTTP2 ping was successful' };
    expect(await run({ H2PING: `127.0.0.1:${secure.port}`, TLSSkipVerify: true })).toEqual(passing);
    expect(await run({ H2PING: `127.0.0.1:${plain.port}`, H2PingUseTLS: false })).toEqual(passing);
  });

  test.each([
    ['an unknown authority', () => ({ H2PING: `127.0.0.1:${secure.port}` })],
    ['a server without TLS', () => ({ H2PING: `127.0.0.1:${plain.port}`, Timeout: '2s' })],
    ['nobody who listens', () => ({ H2PING: `127.0.0.1:${closedPort}` })],
  ])('is critical for %s', async (_, body) => {
    expect(await run(body())).toMatchObject({
      status: 'critical',
      output: expect.stringMatching(/^(Failed to dial to 127|HTTP2 ping failed)/),
    });
  });
});

describe('a Docker check', () => {
  test.each([
    [0, 'passing'],
    [1, 'warning'],
    [2, 'critical'],
  ])('runs its command in the container: exit code %i is %s', async (code, status) => {
    const asked: string[] = [];
    const docker = createHttp((req, res) => {
      let body = '';
      req.on('data', (chunk: Buffer) => (body += chunk.toString()));
      req.on('end', () => {
        asked.push(`${req.method} ${req.url} ${body}`);
        const isMade = req.url === '/containers/web%201/exec';
        res.writeHead(isMade ? 201 : 200);
        res.end(isMade ? '{"Id":"e1"}' : req.url === '/exec/e1/start' ? 'said' : `{"ExitCode":${code}}`);
      });
    });
    const socket = join(dir, `docker-${code}`);
    await new Promise<void>((resolve) => docker.listen(socket, resolve));
    process.env['DOCKER_HOST'] = `unix://${socket}`;
    expect(await run({ DockerContainerID: 'web 1', Args: ['check', '-v'] })).toEqual({
      status,
      output: 'said',
    });
    docker.close();
    expect(asked).toEqual([
      'POST /containers/web%201/exec {"AttachStdout":true,"AttachStderr":true,"Cmd":["check","-v"]}',
      'POST /exec/e1/start {"Detach":false,"Tty":true}',
      'GET /exec/e1/json ',
    ]);
  });

  test('is critical without a container, and without a Docker', async () => {
    const docker = await listen(createHttp((_, res) => res.writeHead(404).end()));
    process.env['DOCKER_HOST'] = `tcp://127.0.0.1:${docker.port}`;
    const check = { DockerContainerID: 'x', Args: ['a'] };
    expect(await run(check)).toEqual({
      status: 'critical',
      output: 'create exec failed for unknown container x',
    });
    await docker.close();
    process.env['DOCKER_HOST'] = `unix://${dir}/none`;
    expect(await run(check)).toMatchObject({ status: 'critical', output: expect.stringContaining('ENOENT') });
  });
});

test('an OSService check passes while the service manager says that the service runs', async () => {
  const manager = join(dir, 'systemctl');
  writeFileSync(
    manager,
    '#!/bin/sh\n[ "$*" = "is-active -- web" ] && echo active || { echo inactive; exit 3; }\n',
  );
  chmodSync(manager, 0o755);
  // In a process of its own, whose PATH has this service manager.
  const program = `
    const { osServiceProbe } = await import(${JSON.stringify(join(projectRoot(), 'compat/checks/probe-os-service.ts'))});
    const run = (osService) => osServiceProbe({ osService, timeoutNs: 0 }, 4096)(new AbortController().signal);
    console.log(JSON.stringify([await run('web'), await run('db')]));`;
  const node = ['--import', 'tsx', '--input-type=module', '--eval', program];
  const { stdout } = await runCommand(process.execPath, node, {
    cwd: projectRoot(),
    env: { PATH: `${dir}:${process.env['PATH']}` },
  });
  expect(JSON.parse(stdout)).toEqual([
    { status: 'passing', output: 'OS service web is running' },
    { status: 'critical', output: 'OS service db is not running: inactive' },
  ]);
});
