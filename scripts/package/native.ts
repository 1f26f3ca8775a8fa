import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nfpm, run } from './tools.ts';
import { type Arch, glibcNeeded, manifest } from './tree.ts';

/** Packs a tree as a .deb or an .rpm, as the name of `file` says. `settings` replace those for nfpm. */
export function packNative(tree: string, arch: Arch, file: string, settings: object = {}): void {
  const work = mkdtempSync(join(tmpdir(), 'grapevine-nfpm-'));
  try {
    // Debian 11 and Ubuntu 20.04 may have a /lib that is not /usr/lib.
    const unitDirectory = file.endsWith('.deb') ? '/lib/systemd/system' : '/usr/lib/systemd/system';
    const units = readdirSync('deploy/systemd').map((name) => {
      const text = readFileSync(join('deploy/systemd', name), 'utf8');
      writeFileSync(join(work, name), text.replaceAll('/usr/local/bin/grapevine', '/usr/bin/grapevine'));
      return { src: join(work, name), dst: join(unitDirectory, name), file_info: { mode: 0o644 } };
    });
    const glibc = `2.${glibcNeeded(tree)}`;
    const config = {
      name: 'grapevine',
      arch: arch === 'x64' ? 'amd64' : arch,
      version: manifest.version,
      description: manifest.description,
      license: manifest.license,
      maintainer: 'The Grapevine authors',
      section: 'net',
      // No configuration and no data belongs to the package, so no upgrade or removal touches them.
      contents: [
        { type: 'tree', src: tree, dst: '/opt/grapevine' },
        { type: 'symlink', src: '/opt/grapevine/bin/grapevine', dst: '/usr/bin/grapevine' },
        ...units,
        // A copy, because /opt may not be mounted yet when generators run.
        {
          src: join(tree, 'dist/bin/consul-unit.sh'),
          dst: `${unitDirectory}-generators/grapevine-consul`,
          file_info: { mode: 0o755 },
        },
      ],
      scripts: {
        postinstall: 'scripts/package/after-install.sh',
        preremove: 'scripts/package/before-removal.sh',
      },
      overrides: {
        // `systemctl reload` needs /bin/kill.
        deb: { depends: [`libc6 (>= ${glibc})`, 'libstdc++6', 'passwd'], recommends: ['procps'] },
        rpm: { depends: [`glibc >= ${glibc}`, 'libstdc++', '/usr/sbin/useradd'] },
      },
      ...settings,
    };
    pack(config, work, file);
  } finally {
    rmSync(work, { recursive: true });
  }
}

/**
 * Packs the package `consul`, which has a link to Grapevine. It has that name and an epoch, so that it replaces HashiCorp's as an upgrade.
 * A removal would stop the agent, and delete its user and its files.
 */
export function packConsul(file: string): void {
  const work = mkdtempSync(join(tmpdir(), 'grapevine-nfpm-'));
  try {
    const unit = join(work, 'consul.service');
    writeFileSync(unit, execFileSync('sh', ['bin/consul-unit.sh', 'default_unit']));
    const config = {
      name: 'consul',
      arch: 'all',
      epoch: '100',
      version: manifest.version,
      description: 'The command consul and its unit, run by Grapevine',
      license: manifest.license,
      maintainer: 'The Grapevine authors',
      section: 'net',
      depends: ['grapevine'],
      contents: [
        { type: 'symlink', src: '/opt/grapevine/bin/grapevine', dst: '/usr/bin/consul' },
        { src: unit, dst: '/usr/lib/systemd/system/consul.service', file_info: { mode: 0o644 } },
        // rpm would delete or rename the files of the replaced package. dpkg keeps them.
        ...['consul.hcl', 'consul.env'].map((name) => ({ type: 'ghost', dst: `/etc/consul.d/${name}` })),
      ],
      scripts: {
        preinstall: 'scripts/package/consul/before-install.sh',
        postinstall: 'scripts/package/consul/after-install.sh',
        preremove: 'scripts/package/consul/before-removal.sh',
      },
    };
    pack(config, work, file);
  } finally {
    rmSync(work, { recursive: true });
  }
}

function pack(config: object, work: string, file: string): void {
  writeFileSync(join(work, 'nfpm.json'), JSON.stringify(config));
  run(nfpm(), ['package', '--config', join(work, 'nfpm.json'), '--target', file]);
}
