import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';

/** A certificate and its key, as PEM files. */
export interface CertificatePair {
  readonly certFile: string;
  readonly keyFile: string;
}

/** A certification authority for tests, in a directory of its own; made with the `openssl` command. */
export class TestAuthority {
  readonly directory: string;
  readonly #ca: CertificatePair;

  /** With `parent` it is an intermediate authority, which may have further `extensions`. */
  constructor(parent?: TestAuthority, extensions = '') {
    this.directory = mkdtempSync(join(tmpdir(), 'grapevine-test-ca-'));
    this.#ca = this.#pair('ca');
    // LibreSSL adds no key identifiers, so only their names tell two authorities apart.
    const name = `Test CA ${basename(this.directory)}`;
    if (parent === undefined)
      openssl('req', '-x509', ...newKey(this.#ca), '-subj', `/CN=${name}`, '-days', '2');
    else parent.#sign(this.#ca, name, `basicConstraints=critical,CA:true\n${extensions}`);
  }

  get caFile(): string {
    return this.#ca.certFile;
  }

  /** A certificate for an address and a host, good for servers and clients. */
  issue(name: string, host = 'localhost', address = '127.0.0.1'): CertificatePair {
    return this.issueWith(name, `subjectAltName=IP:${address},DNS:${host}`);
  }

  /** A certificate with these lines of OpenSSL's extensions. */
  issueWith(name: string, extensions: string): CertificatePair {
    return this.#sign(this.#pair(name), name, extensions);
  }

  /** A certificate with an RSA key of this size. */
  issueRsa(name: string, bits: number): CertificatePair {
    return this.#sign(this.#pair(name), name, 'subjectAltName=IP:127.0.0.1', ['-newkey', `rsa:${bits}`]);
  }

  #sign(pair: CertificatePair, name: string, lines: string, kind?: readonly string[]): CertificatePair {
    const request = join(this.directory, `${name}.csr`);
    const extensions = join(this.directory, `${name}.ext`);
    writeFileSync(extensions, `${lines}\n`);
    openssl('req', ...newKey({ ...pair, certFile: request }, kind), '-subj', `/CN=${name}`);
    openssl(
      ...['x509', '-req', '-in', request, '-out', pair.certFile, '-days', '2', '-extfile', extensions],
      ...['-CA', this.#ca.certFile, '-CAkey', this.#ca.keyFile, '-CAcreateserial', '-sha256'],
    );
    return pair;
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  #pair(name: string): CertificatePair {
    return {
      certFile: join(this.directory, `${name}.pem`),
      keyFile: join(this.directory, `${name}-key.pem`),
    };
  }
}

/**
 * Arguments of `openssl req`. By default LibreSSL, as on macOS, writes the curve's parameters in place of its name, and signs with
 * SHA-1. TLS refuses both.
 */
export function newEcKey(curve: string): readonly string[] {
  return [
    '-newkey',
    'ec',
    '-pkeyopt',
    `ec_paramgen_curve:${curve}`,
    '-pkeyopt',
    'ec_param_enc:named_curve',
    '-sha256',
  ];
}

function newKey({ certFile, keyFile }: CertificatePair, kind = newEcKey('prime256v1')): readonly string[] {
  return [...kind, '-nodes', '-keyout', keyFile, '-out', certFile];
}

function openssl(...args: readonly string[]): void {
  execFileSync('openssl', args, { stdio: 'pipe' });
}
