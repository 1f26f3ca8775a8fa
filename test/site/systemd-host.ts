import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { must } from '../../src/kernel/assert.ts';
import { type CommandResult, runCommand } from '../support/agent-process.ts';
import { eventually } from '../support/reference/fleet.ts';

/** They need a terminal, take long, or would reach out to the kernel, which is the machine's. */
const masked = ['console-getty', 'ldconfig', 'dbus'].concat(
  ['binfmt', 'firstboot', 'journal-catalog-update', 'logind', 'sysctl', 'sysusers'].map(
    (name) => `systemd-${name}`,
  ),
);

/** A container that boots real systemd. It has this machine's loopback, and a copy-on-write view of its /usr. Needs root and Debian. */
export class SystemdHost {
  readonly #place = mkdtempSync(join(tmpdir(), 'grapevine-host-'));
  /** Containers in one control group would take each other's processes for those of their own units. */
  readonly #groups = ['', 'systemd', 'unified', 'cpu']
    .filter((tree) => existsSync(join('/sys/fs/cgroup', tree, 'cgroup.procs')))
    .map((tree) => join('/sys/fs/cgroup', tree, basename(this.#place)));
  #container: ChildProcess | undefined;

  readonly #network: string | undefined;
  readonly #cpuShare: number;

  /**
   * `network`: the path of a network namespace, in place of this machine's network. `cpuShare`: how much CPU it gets while all cores
   * are busy, as a multiple of what others get.
   */
  constructor({
    hostname = 'localhost',
    network,
    cpuShare = 1,
  }: { readonly hostname?: string; readonly network?: string | undefined; readonly cpuShare?: number } = {}) {
    this.#network = network;
    this.#cpuShare = cpuShare;
    mkdirSync(join(this.#place, 'changes'));
    for (const path of [
      'usr',
      'root',
      'etc/systemd/system',
      'etc/apt/apt.conf.d',
      'var/lib/apt/lists/partial',
      'var/cache/apt/archives/partial',
    ])
      mkdirSync(this.path(path), { recursive: true });
    for (const name of ['bin', 'sbin', 'lib', 'lib64']) symlinkSync(`usr/${name}`, this.path(name));
    mkdirSync(this.path('etc/alternatives'));
    symlinkSync(realpathSync('/usr/bin/awk'), this.path('etc/alternatives/awk'));
    for (const unit of [...masked.map((name) => `${name}.service`), 'dbus.socket'])
      symlinkSync('/dev/null', this.path(`etc/systemd/system/${unit}`));
    for (const file of ['/etc/os-release', '/etc/debian_version', '/etc/ld.so.cache'])
      this.write(file, readFileSync(file));
    this.write('etc/machine-id', `${randomBytes(16).toString('hex')}\n`);
    this.write('etc/hostname', `${hostname}\n`);
    this.write('etc/hosts', '127.0.0.1 localhost\n');
    this.write('etc/nsswitch.conf', 'passwd: files\ngroup: files\nhosts: files\n');
    this.write('etc/passwd', 'root:x:0:0::/root:/bin/sh\n');
    this.write('etc/group', 'root:x:0:\n');
    this.write('etc/pam.d/runuser', 'auth sufficient pam_rootok.so\nsession required pam_permit.so\n');
    this.write('etc/dpkg/dpkg.cfg', 'force-unsafe-io\n');
    const packages = readFileSync('/var/lib/dpkg/status', 'utf8')
      .split('\n\n')
      .filter((entry) => /^Package: (libc6|libstdc\+\+6|passwd)\n/.test(entry))
      .map((entry) =>
        entry.match(/^(Package|Status|Version|Architecture|Maintainer|Description): .*\n/gm)?.join(''),
      );
    this.write('var/lib/dpkg/status', packages.join('\n'));
  }

  /** Where this machine sees a path of the container, outside /usr, /run and /tmp. */
  path(path: string): string {
    return join(this.#place, 'root', path);
  }

  write(path: string, content: string | Buffer, mode = 0o644): void {
    mkdirSync(dirname(this.path(path)), { recursive: true });
    writeFileSync(this.path(path), content, { mode });
  }

  copy(from: string, path: string): void {
    cpSync(from, this.path(path), { recursive: true, dereference: true });
  }

  /** Shuts down if it runs. Resolves when all enabled units have started or failed. */
  async boot(): Promise<void> {
    await this.#shutDown();
    for (const group of this.#groups) {
      mkdirSync(group, { recursive: true });
      // The files of version 1 and 2 of control groups, with their defaults.
      for (const [file, usual] of Object.entries({ 'cpu.shares': 1024, 'cpu.weight': 100 }))
        if (existsSync(join(group, file))) writeFileSync(join(group, file), String(usual * this.#cpuShare));
    }
    const container = spawn(
      'sh',
      [
        '-ec',
        `for group in ${this.#groups.join(' ')}; do echo $$ >$group/cgroup.procs; done; exec "$0" "$@"`,
        'systemd-nspawn',
        ...[
          '--quiet',
          '--boot',
          '--register=no',
          '--keep-unit',
          '--link-journal=no',
          '--resolv-conf=off',
          '--console=read-only',
        ],
        `--machine=${basename(this.#place)}`,
        ...(this.#network === undefined ? [] : [`--network-namespace-path=${this.#network}`]),
        `--directory=${this.path('')}`,
        `--overlay=/usr:${join(this.#place, 'changes')}:/usr`,
      ],
      { stdio: ['ignore', 'pipe', 'pipe'] },
    );
    this.#container = container;
    let output = '';
    for (const stream of [container.stdout, container.stderr])
      stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
    // Only then is it certain that the container's first process has all its namespaces.
    await eventually(() => Promise.resolve(output.includes('Reached target') || container.exitCode !== null));
    if (container.exitCode !== null) throw new Error(`systemd did not boot: ${output}`);
    await eventually(async () =>
      /running|degraded/.test((await this.command('systemctl is-system-running --wait')).stdout),
    );
  }

  /** Runs lines of the shell as root, until one fails. */
  command(script: string): Promise<CommandResult> {
    const [program, ...args] = this.enter();
    return runCommand(program, [...args, 'sh', '-ec', script]);
  }

  /** What stands before a command that runs in the container. */
  enter(): readonly [string, ...string[]] {
    const env = ['PATH=/usr/sbin:/usr/bin', 'HOME=/root', 'LC_ALL=C.UTF-8'];
    return ['nsenter', `--target=${this.#init}`, '--all', 'env', '-i', ...env];
  }

  get isRunning(): boolean {
    return this.#container?.exitCode === null;
  }

  /** Ends all processes at once. */
  async crash(): Promise<void> {
    if (!this.isRunning) return;
    process.kill(this.#init, 'SIGKILL');
    await once(must(this.#container), 'exit');
  }

  get #init(): number {
    const { pid } = must(this.#container);
    return Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'), 10);
  }

  /** As `command`, for lines that must succeed. Returns their output. */
  async run(script: string): Promise<string> {
    const { code, stdout, stderr } = await this.command(script);
    if (code === 0) return stdout.trim();
    const journal = await this.command('journalctl --output=cat --lines=40');
    throw new Error(`"${script}" exited with ${code}:\n${stdout}${stderr}\n${journal.stdout}`);
  }

  async close(): Promise<void> {
    await this.#shutDown();
    rmSync(this.#place, { recursive: true, force: true });
  }

  async #shutDown(): Promise<void> {
    if (this.#container?.kill() === true) await once(this.#container, 'exit');
    for (const group of this.#groups) await runCommand('find', [group, '-type', 'd', '-delete']);
  }
}
