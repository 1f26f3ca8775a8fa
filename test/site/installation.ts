import { execFileSync } from 'node:child_process';
import { createPrivateKey } from 'node:crypto';
import { copyFileSync, cpSync, linkSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { machine as architecture } from 'node:os';
import { dirname, join } from 'node:path';
import { shellWord } from '../../compat/text/format.ts';
import { packConsul, packNative } from '../../scripts/package/native.ts';
import { layOut, type Arch } from '../../scripts/package/tree.ts';
import { TestAuthority } from '../support/certificates.ts';
import { consulBinary } from '../support/real-consul.ts';
import { packReleased } from '../support/released.ts';
import type { Facts, Installer } from './installer.ts';
import type { SystemdHost } from './systemd-host.ts';

const arch = process.arch as Arch;
const enabled = ['[Install]', 'WantedBy=multi-user.target', ''];

/** The container's user is root, so all that sudo has to do is to change it. */
const plainSudo =
  '#!/bin/sh\n[ "$1" = -u ] || exec "$@"\nuser=$2\nshift 2\nexec runuser -u "$user" -- "$@"\n';

function hcl(value: object): string {
  return Object.entries(value)
    .map(([key, each]: [string, unknown]) =>
      typeof each === 'object' && each !== null && !Array.isArray(each)
        ? `${key} {\n${hcl(each)}}\n`
        : `${key} = ${JSON.stringify(each)}\n`,
    )
    .join('');
}

function unitText(conditions: readonly string[], service: readonly string[]): string {
  return ['[Unit]', ...conditions, '[Service]', ...service, ...enabled].join('\n');
}

export function consulUnitOf({ user, program, flags, unit, isPackage }: Installer): string {
  const conditions = isPackage
    ? ['Requires=network-online.target', 'ConditionFileNotEmpty=/etc/consul.d/consul.hcl']
    : ['Wants=network-online.target'];
  const owner = user === 'root' ? [] : [`User=${user}`, `Group=${user}`];
  return unitText(
    [...conditions, 'After=network-online.target'],
    [...owner, `ExecStart=${program} agent ${flags}`, ...unit],
  );
}

/** A service of runit. */
export function addService(system: SystemdHost, name: string, user: string, command: string): void {
  system.write(`etc/service/${name}/run`, `#!/bin/sh\nexec chpst -u ${user} ${command} 2>&1\n`, 0o755);
}

/** Puts on machines what an installer leaves there. It keeps the site's packages and certificates in one directory. */
export class Installation {
  readonly caFile: string;
  readonly #installer: Installer;
  readonly #place: string;
  readonly #authority: TestAuthority;
  /** By their names in /var/cache of each machine. */
  readonly #files: Record<string, string> = {};

  /** `hasLastRelease`: the machines get its package in place of this checkout's. */
  constructor(installer: Installer, place: string, hasLastRelease = false) {
    [this.#installer, this.#place] = [installer, place];
    layOut(join(place, 'tree'), arch, `dist/prebuilds/linux-${arch}.node`);
    if (hasLastRelease) packReleased(this.#package);
    else this.pack();
    this.#files['grapevine-1.deb'] = this.#package;
    if (installer.isPackage) this.#packConsul();
    else copyFileSync(consulBinary(), (this.#files['consul'] = join(place, 'consul')));

    const root = installer.certificates?.isIntermediate ? new TestAuthority() : undefined;
    this.#authority = new TestAuthority(root);
    root?.remove();
    this.caFile = join(place, 'consul-agent-ca.pem');
    copyFileSync(this.#authority.caFile, this.caFile);
    // Consul 1.8 reads only this form of a key.
    const key = createPrivateKey(readFileSync(join(this.#authority.directory, 'ca-key.pem')));
    writeFileSync(join(place, 'consul-agent-ca-key.pem'), key.export({ type: 'sec1', format: 'pem' }));
    this.issueCertificate('dc1');
  }

  /** Makes the package of this commit, where the playbook finds it. Machines keep the one that they have got. */
  pack(version?: string): void {
    rmSync(this.#package, { force: true });
    const settings = { ...(version && { version }), deb: { compression: 'none' } };
    packNative(join(this.#place, 'tree'), arch, this.#package, settings);
  }

  /** Makes a new certificate for the servers of a datacenter, with Consul's own command. */
  issueCertificate(datacenter: string): void {
    for (const end of ['.pem', '-key.pem'])
      rmSync(join(this.#place, `${datacenter}-server-consul-0${end}`), { force: true });
    execFileSync(consulBinary(), ['tls', 'cert', 'create', '-server', `-dc=${datacenter}`], {
      cwd: this.#place,
    });
  }

  /** Puts the packages into /var/cache, and installs none. */
  provide(system: SystemdHost): void {
    for (const [name, file] of Object.entries(this.#files)) linkSync(file, system.path(`var/cache/${name}`));
  }

  /** What the site's automation writes: Consul's files and certificates. */
  configure(system: SystemdHost, facts: Facts): void {
    const { files, certificates } = this.#installer;
    for (const [path, content] of Object.entries(files(facts))) {
      if (typeof content === 'string') system.write(path, content);
      else system.write(path, path.endsWith('.hcl') ? hcl(content) : JSON.stringify(content));
    }
    if (certificates === undefined) return;
    system.write(`${certificates.directory}/ca.pem`, readFileSync(this.caFile));
    if (certificates.kind === 'server' && !facts.isServer) return;
    const names = `subjectAltName=DNS:${facts.name},IP:${facts.address},DNS:localhost,IP:127.0.0.1`;
    const file =
      certificates.kind === 'server'
        ? join(this.#place, `${facts.datacenter}-server-consul-0.pem`)
        : this.#authority.issueWith(facts.name, names).certFile;
    for (const end of ['.pem', '-key.pem'])
      system.write(`${certificates.directory}/own${end}`, readFileSync(file.replace(/\.pem$/, end)));
  }

  /** Boots the machine, and installs Consul and Grapevine. Neither runs yet. */
  async install(system: SystemdHost, facts: Facts): Promise<void> {
    const { user, program, flags, unit, directories, isPackage } = this.#installer;
    this.configure(system, facts);
    if (isPackage) {
      const conditions = ['Requires=consul.service', 'After=consul.service'];
      system.write(
        'etc/systemd/system/application.service',
        unitText(conditions, ['ExecStart=/bin/sleep infinity']),
      );
      await system.boot();
      await system.run('dpkg -i /var/cache/consul.deb /var/cache/grapevine-1.deb');
      return;
    }
    const online = ['Wants=network-online.target', 'After=network-online.target'];
    if (unit.length > 0) system.write('etc/systemd/system/consul.service', consulUnitOf(this.#installer));
    else {
      for (const name of ['runsvdir', 'runsv', 'sv', 'chpst'])
        system.copy(execFileSync('which', [name], { encoding: 'utf8' }).trim(), `srv/bin/${name}`);
      const runit = unitText(online, ['ExecStart=/usr/bin/runsvdir -P /etc/service']);
      system.write('etc/systemd/system/runit.service', runit);
      addService(system, 'consul', user, `${program} agent ${flags}`);
    }
    system.write('srv/bin/sudo', plainSudo, 0o755);
    await system.boot();
    await system.run(`id ${user} || useradd -rU ${user}; install -d -o ${user} -g ${user} ${directories.map(shellWord).join(' ')}
      mkdir -p ${dirname(program)}; ln -sf /var/cache/consul ${program}; ln -sf /srv/bin/* /usr/bin; dpkg -i /var/cache/grapevine-1.deb`);
  }

  async startConsul(system: SystemdHost): Promise<void> {
    const { unit, isPackage } = this.#installer;
    const units = isPackage ? 'consul application' : unit.length > 0 ? 'consul' : 'runit';
    await system.run(`systemctl enable --now ${units}`);
  }

  close(): void {
    this.#authority.remove();
  }

  get #package(): string {
    return join(this.#place, `grapevine-1-${architecture()}.deb`);
  }

  /** Consul's package, and ours that replaces it. */
  #packConsul(): void {
    const tree = join(this.#place, 'consul-package');
    cpSync('test/packaging/consul-package', tree, { recursive: true });
    for (const path of ['usr/bin', 'etc/consul.d']) mkdirSync(join(tree, path), { recursive: true });
    copyFileSync(consulBinary(), join(tree, 'usr/bin/consul'));
    writeFileSync(join(tree, 'usr/lib/systemd/system/consul.service'), consulUnitOf(this.#installer));
    writeFileSync(join(tree, 'etc/consul.d/consul.hcl'), 'data_dir = "/opt/consul"\n');
    execFileSync('chmod', ['-R', 'go-w', tree]);
    execFileSync('dpkg-deb', ['-Znone', '--build', tree]);
    rmSync(tree, { recursive: true });
    this.#files['consul.deb'] = `${tree}.deb`;
    packConsul((this.#files['consul-by-grapevine-1.deb'] = join(this.#place, 'consul-by-grapevine-1.deb')));
  }
}
