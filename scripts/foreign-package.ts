import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';

interface Lock {
  readonly packages: Readonly<Record<string, { readonly version: string; readonly integrity: string }>>;
}

/**
 * The directory of a package that `parent` needs on some platform. npm installs only those for this machine, so the others are
 * fetched once. The version is the parent's, and the checksum must be that of the lock, if the lock has the package.
 */
export function foreignPackage(name: string, parent: string): string {
  const installed = [`node_modules/${name}`, `node_modules/${parent}/node_modules/${name}`].find(existsSync);
  if (installed !== undefined) return resolve(installed);
  const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8')) as Lock;
  const version = packages[`node_modules/${parent}`]?.version;
  const place = resolve(`node_modules/.cache/${parent}-${version}/node_modules/${name}`);
  if (existsSync(place)) return place;
  mkdirSync(dirname(place), { recursive: true });
  const work = mkdtempSync(`${place}.`);
  try {
    const flags = ['--prefer-offline', '--no-dry-run', '--fetch-retry-mintimeout=500'];
    execFileSync('npm', ['pack', `${name}@${version}`, `--pack-destination=${work}`, ...flags], {
      stdio: 'pipe',
    });
    const archive = join(work, readdirSync(work)[0] ?? '');
    const locked = packages[`node_modules/${name}`]?.integrity;
    const found = `sha512-${createHash('sha512').update(readFileSync(archive)).digest('base64')}`;
    if (locked !== undefined && found !== locked)
      throw new Error(`${name} has another checksum than package-lock.json names`);
    execFileSync('tar', ['-xzf', archive, '--no-same-owner', '-C', work]);
    if (!existsSync(place)) renameSync(join(work, 'package'), place);
    return place;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
