import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { runCommand } from '../../support/agent-process.ts';
import { newEcKey } from '../../support/certificates.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeNeeding } from '../../support/tools.ts';

const directory = mkdtempSync(join(tmpdir(), 'grapevine-ca-'));
afterAll(() => rmSync(directory, { recursive: true }));

const openssl = (line: string): string =>
  execFileSync('openssl', line.split(' '), { cwd: directory, encoding: 'utf8', stdio: 'pipe' });

function create(dc: string) {
  const [node, ...before] = gatewayCommand();
  const args = ['tls', 'cert', 'create', '-client', '-ca=ca.pem', '-key=ca.key', `-dc=${dc}`];
  return runCommand(node, [...before, ...args], { cwd: directory });
}

describeNeeding(['openssl'], 'a CA of OpenSSL', () => {
  test.each([
    ['rsa', '-newkey rsa:2048'],
    ['p384', newEcKey('secp384r1').join(' ')],
  ])('a CA that OpenSSL made with a key of %s signs certificates', async (name, key) => {
    openssl(`req -x509 -nodes -subj /CN=own -keyout ca.key -out ca.pem ${key}`);
    expect(await create(name)).toMatchObject({ code: 0, stderr: '' });
    expect(openssl(`verify -CAfile ca.pem ${name}-client-consul-0.pem`)).toContain(': OK');
  });
});

test('a key that is no PEM is refused with the reason', async () => {
  for (const name of ['ca.pem', 'ca.key']) writeFileSync(join(directory, name), 'x');
  expect(await create('none')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^Error reading CA key: it must be PEM/),
  });
});
