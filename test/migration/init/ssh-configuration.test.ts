import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { sshKeyIn } from '../../site/ssh.ts';
import { runCommand } from '../../support/agent-process.ts';
import { describeAsRoot, describeNeeding } from '../../support/tools.ts';

const pathOf = (program: string): string =>
  execFileSync('sh', ['-c', `command -v ${program}`], { encoding: 'utf8' }).trim();

describeAsRoot('the scripts of `migrate init`', () =>
  describeNeeding(['namespaces', 'ssh', 'sshd'], 'over real ssh', () => {
    let place: string;
    let base: string;

    beforeAll(() => {
      place = mkdtempSync(join(tmpdir(), 'grapevine-ssh-'));
      const key = sshKeyIn(place);
      const write = (name: string, text: string): void =>
        writeFileSync(join(place, name), text, { mode: 0o755 });
      write('known', `* ${readFileSync(`${key}.pub`, 'utf8')}`);
      write(
        'sshd_config',
        `HostKey ${key}\nAuthorizedKeysFile ${key}.pub\nStrictModes no\nSetEnv PATH=${place}:/usr/bin:/bin\n`,
      );
      write('passwd', `root::0:0::${place}:/bin/sh\nsshd:x:101:65534::/:/bin/false\n`);
      // The server speaks over the client's pipes, and has its own /run and users.
      write(
        'server',
        `#!/bin/sh\nmount -t tmpfs none /run && mkdir /run/sshd && mount --bind ${place}/passwd /etc/passwd &&\nexec ${pathOf('sshd')} -i -e -f ${place}/sshd_config\n`,
      );
      write('ssh', `#!/bin/sh\nexec ${pathOf('ssh')} -F ${place}/config "$@"\n`);
      write('sudo', '#!/bin/sh\nshift\nexec "$@"\n');
      base = `ProxyCommand unshare -m ${place}/server\nIdentityFile ${key}\nIdentityAgent none\nUserKnownHostsFile ${place}/known\nKexAlgorithms curve25519-sha256\n`;
    });
    afterAll(() => rmSync(place, { recursive: true }));

    test.each([
      'RequestTTY force',
      'StdinNull yes',
      'ForkAfterAuthentication yes',
      'SessionType none',
      'RemoteCommand cat',
      'PermitLocalCommand yes\nLocalCommand cat',
      'IgnoreUnknown UseKeychain\nUseKeychain yes',
    ])('send a secret to their command alone, and get its exit code, with %j', async (setting) => {
      writeFileSync(join(place, 'config'), `${base}${setting}\n`);
      const functions = readFileSync('bin/script-functions.sh', 'utf8');
      const script = `${functions}\ntoken | on machine "$with_token"' && echo "\${#CONSUL_HTTP_TOKEN} characters"; exit 7'`;
      const env = {
        PATH: `${place}:${process.env['PATH']}`,
        CONSUL_HTTP_TOKEN: 'the-secret',
        CONSUL_HTTP_TOKEN_FILE: '',
      };
      expect(await runCommand('timeout', ['20', 'sh', '-c', script], { env })).toMatchObject({
        code: 7,
        stdout: '10 characters\n',
        stderr: expect.not.stringContaining('the-secret'),
      });
    });
  }),
);
