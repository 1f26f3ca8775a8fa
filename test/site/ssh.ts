import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SystemdHost } from './systemd-host.ts';

// Real ssh and sudo between the machines of a site. Every login passes a jump host, gets a banner, and prints lines of its own.

export const banner =
  'Use of this system without permission violates federal and\nstate law, and is reported.\n';
/** For .bashrc, which bash also reads for a command of ssh. */
export const noisyLogin = `printf 'state swapped\\nWelcome'; printf 'A notice' >&2; trap 'echo Goodbye; echo Goodbye >&2' EXIT\n`;

/** Returns the file of a new key. */
export function sshKeyIn(directory: string): string {
  const file = join(directory, 'ssh-key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', file]);
  return file;
}

/** Before the first boot. One key identifies all machines, and the user `operator` at each. */
export function addSsh(system: SystemdHost, keyFile: string): void {
  const [secret, key] = [readFileSync(keyFile), readFileSync(`${keyFile}.pub`, 'utf8')];
  system.copy(execFileSync('sh', ['-c', 'command -v sshd'], { encoding: 'utf8' }).trim(), 'srv/sshd');
  system.write('etc/ssh/key', secret, 0o600);
  system.write('etc/ssh/authorized_keys', key);
  system.write('etc/ssh/ssh_known_hosts', `* ${key}`);
  system.write(
    'etc/ssh/ssh_config',
    'User operator\nIdentityFile /etc/ssh/key\nKexAlgorithms curve25519-sha256\nHost * !localhost\nProxyJump localhost\n',
  );
  system.write('etc/ssh/banner', banner);
  system.write('srv/operator/.bashrc', noisyLogin);
  system.write(
    'etc/ssh/sshd_config',
    'HostKey /etc/ssh/key\nAuthorizedKeysFile /etc/ssh/authorized_keys\nStrictModes no\nBanner /etc/ssh/banner\n',
  );
  system.write(
    'etc/sudoers',
    'Defaults secure_path=/usr/sbin:/usr/bin\noperator ALL=(ALL) NOPASSWD: ALL\n',
    0o440,
  );
  system.write(
    'etc/pam.d/sudo',
    ['auth', 'account', 'session'].map((each) => `${each} required pam_permit.so\n`).join(''),
  );
  const append = (path: string, lines: string): void =>
    system.write(path, readFileSync(system.path(path), 'utf8') + lines);
  append('etc/passwd', 'sshd:x:101:1000::/:/bin/false\noperator:x:1000:1000::/srv/operator:/bin/bash\n');
  append('etc/group', 'operator:x:1000:\n');
  append('etc/hosts', `127.0.0.1 ${readFileSync(system.path('etc/hostname'), 'utf8')}`);
  system.write(
    'etc/systemd/system/ssh.service',
    '[Service]\nRuntimeDirectory=sshd\nExecStart=/srv/sshd -D -e\n',
  );
  system.write('etc/systemd/system/multi-user.target.d/ssh.conf', '[Unit]\nWants=ssh.service\n');
}
