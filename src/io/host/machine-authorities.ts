import { X509Certificate } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import * as tls from 'node:tls';
import { atOnce, type Steps } from '../../kernel/steps.ts';
import { scheduler } from '../../runtime/scheduler.ts';

/** The first that can be read is taken: Debian and Alpine, Fedora, openSUSE, others and BSD. As in Go, so as in Consul. */
const bundles = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/pki/tls/cacert.pem',
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
  '/etc/ssl/cert.pem',
  '/usr/local/etc/ssl/cert.pem',
];
/** All of them are read. */
const directories = ['/etc/ssl/certs', '/etc/pki/tls/certs', '/usr/local/share/certs'];

const lookIntervalMs = 60_000;

let isWatching = false;
let seen = '';

/**
 * Has every TLS client of this process trust the authorities that the machine trusts, in place of Node's own list, and
 * look for changed ones every minute. Call it before a connection: only the first call costs anything. A machine without
 * authorities keeps Node's.
 */
export function trustMachineAuthorities(): void {
  if (isWatching) return;
  isWatching = true;
  renewMachineAuthorities();
  setInterval(() => void scheduler.run('reading certificate authorities', renewal()), lookIntervalMs).unref();
}

/** Reads the machine's authorities again if one of their files or directories has changed. */
export function renewMachineAuthorities(): void {
  atOnce(renewal());
}

/** One step for each file: a machine has hundreds. */
function* renewal(): Steps<void> {
  if (!isWatching) return;
  if (process.platform === 'darwin' || process.platform === 'win32') {
    if (seen === '') trust(tls.getCACertificates('system'));
    seen = 'system';
    return;
  }
  const files = certificateFiles(process.env);
  let now = '';
  for (const path of files) {
    now += `${path} ${changeOf(path)}\n`;
    yield;
  }
  if (now === seen) return;
  seen = now;
  trust([...new Set(files.flatMap(certificatesOf))]);
}

/** `SSL_CERT_FILE` replaces the bundles, `SSL_CERT_DIR` (several with colons between them) the directories. */
function certificateFiles(env: NodeJS.ProcessEnv): readonly string[] {
  const bundle = env['SSL_CERT_FILE'] || bundles.find((path) => changeOf(path) !== undefined);
  const inDirectories = (env['SSL_CERT_DIR']?.split(':') ?? directories).flatMap(filesIn);
  // Node trusts those of NODE_EXTRA_CA_CERTS beside its own list, and they stay trusted.
  return [bundle, env['NODE_EXTRA_CA_CERTS'], ...inDirectories].filter((path) => path !== undefined);
}

function filesIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory).map((name) => join(directory, name));
  } catch {
    return [];
  }
}

function changeOf(path: string): string | undefined {
  const stats = statSync(path, { throwIfNoEntry: false });
  return stats && `${stats.ino} ${stats.size} ${stats.mtimeMs}`;
}

function certificatesOf(path: string): readonly string[] {
  try {
    const text = readFileSync(path, 'latin1');
    return text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  } catch {
    return [];
  }
}

function trust(certificates: readonly string[]): void {
  if (certificates.length === 0) return;
  try {
    tls.setDefaultCACertificates(certificates);
  } catch {
    // A single unreadable certificate makes Node refuse all of them.
    tls.setDefaultCACertificates(certificates.filter(isReadable));
  }
}

function isReadable(certificate: string): boolean {
  try {
    return new X509Certificate(certificate).serialNumber !== '';
  } catch {
    return false;
  }
}
