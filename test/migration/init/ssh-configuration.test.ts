import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { banner, noisyLogin, sshKeyIn } from '../../site/ssh.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { describeAsRoot, describeNeeding } from '../../support/tools.ts';

const pathOf = (program: string): string =>
  execFileSync('sh', ['-c', `command -v ${program}`], { encoding: 'utf8' }).trim();

describeAsRoot('the scripts of `migrate init`', () =>
  describeNeeding(['namespaces', 'ssh', 'sshd'], 'over real ssh', () => {
    let place: string;
    let base: string;
    let publicKey: string;

    beforeAll(() => {
      place = mkdtempSync(join(tmpdir(), 'grapevine-ssh-'));
      const key = sshKeyIn(place);
      publicKey = readFileSync(`${key}.pub`, 'utf8');
      write('known', `* ${publicKey}`);
      write('banner', banner);
      write('.bashrc', noisyLogin);
      write(
        'sshd_config',
        `HostKey ${key}\nAuthorizedKeysFile ${key}.pub\nStrictModes no\nBanner ${place}/banner\nSetEnv PATH=${place}:/usr/bin:/bin\n`,
      );
      write('passwd', `root::0:0::${place}:/bin/bash\nsshd:x:101:65534::/:/bin/false\n`);
      // The server speaks over the client's pipes, and has its own /run and users.
      write(
        'server',
        `#!/bin/sh\nmount -t tmpfs none /run && mkdir /run/sshd && mount --bind ${place}/passwd /etc/passwd &&\nexec ${pathOf('sshd')} -i -e -f ${place}/sshd_config\n`,
      );
      write('ssh', `#!/bin/sh\nexec ${pathOf('ssh')} -F ${place}/config "$@"\n`);
      write('sudo', '#!/bin/sh\n[ "$1" != -n ] || shift\nexec env -i PATH="$PATH" "$@"\n');
      base = `ProxyCommand unshare -m ${place}/server\nIdentityFile ${key}\nIdentityAgent none\nUserKnownHostsFile ${place}/known\nKexAlgorithms curve25519-sha256\n`;
    });
    afterAll(() => rmSync(place, { recursive: true }));

    const write = (name: string, text: string): void =>
      writeFileSync(join(place, name), text, { mode: 0o755 });
    const env = () => ({
      PATH: `${place}:${process.env['PATH']}`,
      CONSUL_HTTP_TOKEN: 'the-secret',
      CONSUL_HTTP_TOKEN_FILE: '',
    });

    /** `settings` come first in ssh's configuration, so they win. */
    function scriptWith(lines: string, settings = ''): string {
      write('config', `${settings}\n${base}`);
      const work = mkdtempSync(join(place, 'work-'));
      writeFileSync(join(work, 'machines'), 'server dc1 10.0.0.1 db-1\n');
      return `work=${work}\n${readFileSync('bin/script-functions.sh', 'utf8')}\n${lines}`;
    }
    const run = (lines: string, settings?: string): Promise<CommandResult> =>
      runCommand('sh', ['-c', scriptWith(lines, settings)], { env: env() });

    test.each([
      'RequestTTY force',
      'StdinNull yes',
      'ForkAfterAuthentication yes',
      'SessionType none',
      'RemoteCommand cat',
      'PermitLocalCommand yes\nLocalCommand cat',
      'IgnoreUnknown UseKeychain\nUseKeychain yes',
    ])('send a secret to their command alone, and get its exit code, with %j', async (setting) => {
      const command = `"$with_token"' && echo "\${#CONSUL_HTTP_TOKEN} characters"; exit 7'`;
      expect(await run(`on 10.0.0.1 ${command} token`, setting)).toMatchObject({
        code: 7,
        stdout: '10 characters\n',
        stderr: '',
      });
    });

    test('get the output of their command, and nothing of the banner or the login', async () => {
      const plain = await run('ssh -n 10.0.0.1 true');
      expect([plain.stdout, plain.stderr]).toEqual([
        expect.stringMatching(/Welcome.*Goodbye/),
        expect.stringContaining(banner),
      ]);
      expect(
        await run(String.raw`on 10.0.0.1 'printf " a\\\\b \n\nlast"; printf problem >&2'`),
      ).toMatchObject({
        code: 0,
        stdout: ' a\\b \n\nlast\n',
        stderr: 'problem\n',
      });
    });

    test('repeat a login that was dropped, with its input, and run the command once', async () => {
      write(
        'dropping',
        `#!/bin/sh\n[ -e ${place}/dropped ] && exec unshare -m ${place}/server\ntouch ${place}/dropped\n`,
      );
      const { code } = await run(`on 10.0.0.1 'cat >>${place}/ran' token`, `ProxyCommand ${place}/dropping`);
      expect([code, readFileSync(join(place, 'ran'), 'utf8')]).toEqual([0, 'the-secret\n']);
    });

    test("take the key that is known by the machine's name", async () => {
      write('by-name', `db-1 ${publicKey}`);
      expect(await run("on 10.0.0.1 'echo in'", `UserKnownHostsFile ${place}/by-name`)).toMatchObject({
        code: 0,
        stdout: 'in\n',
      });
    });

    test('refuse a key that has changed, also if it is known by the name', async () => {
      const other = readFileSync(`${sshKeyIn(mkdtempSync(join(place, 'other-')))}.pub`, 'utf8');
      write('changed', `10.0.0.1 ${other}db-1 ${publicKey}`);
      const { code, stderr } = await run('on 10.0.0.1 true', `UserKnownHostsFile ${place}/changed`);
      expect([code, stderr.includes('HAS CHANGED'), stderr.includes('accept-new')]).toEqual([
        255,
        true,
        false,
      ]);
    });

    test('print a remedy for an unknown key, which works', async () => {
      const unknown = `UserKnownHostsFile ${place}/none`;
      const { code, stderr } = await run('on 10.0.0.1 true', unknown);
      const remedy = /put "(.*)" into/.exec(stderr)?.[1];
      expect([code, (await run('on 10.0.0.1 true', `${unknown}\n${remedy}`)).code]).toEqual([255, 0]);
    });

    test.each(['', 'CONSUL_HTTP_TOKEN_FILE=$work/token'])(
      'print a remedy for a refused loss, which brings the token through sudo %s',
      async (setting) => {
        write('grapevine', '#!/bin/sh\necho "got $CONSUL_HTTP_TOKEN for $*"\n');
        const { stdout } = await run(`printf the-secret >$work/token; ${setting}
          echo 'To accept the losses' >$work/10.0.0.1.out; name_force 10.0.0.1 -take-ports`);
        expect(stdout).not.toContain('the-secret');
        const typed = await runCommand('sh', ['-c', must(stdout.trim().split('\n').at(-1))], { env: env() });
        expect(typed.stdout).toContain('got the-secret for swap -take-ports -force');
      },
    );

    test('end their command at the gateways when they are interrupted', async () => {
      write(
        'grapevine',
        `#!/bin/sh\ntrap 'touch ${place}/ended; exit' TERM\necho waiting\nfor _ in $(seq 600); do sleep 0.1; done\n`,
      );
      const script = spawn('sh', ['-c', scriptWith('at_server dc1 migrate run')], {
        env: env(),
        detached: true,
      });
      await once(script.stdout, 'data');
      expect(existsSync(join(place, 'ended'))).toBe(false);
      process.kill(-must(script.pid), 'SIGINT');
      await eventually(() => Promise.resolve(existsSync(join(place, 'ended'))));
    });
  }),
);
