import { readFileSync } from 'node:fs';
import { createSecureContext, DEFAULT_CIPHERS, type SecureVersion } from 'node:tls';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { AgentTlsConfig } from '../config/agent-config.ts';
import { asTrustAnchors } from './authorities.ts';
import { filesIn } from './authority-files.ts';

/** Node's ciphers, with RSA keys from 1,024 bits as in Go. Node by itself refuses those below 2,048. */
export const ciphers = `${DEFAULT_CIPHERS}:@SECLEVEL=1`;

/** Certificates as they were read, as options for Node's TLS. */
export interface TlsFiles {
  readonly cert?: Buffer;
  readonly key?: Buffer;
  /** Unset: the authorities of the machine. */
  readonly ca?: string[];
  readonly minVersion: SecureVersion;
  readonly ciphers: string;
}

/** Reads the files and checks that they fit together. `purpose` names them in the error. @throws StartupError */
export function readTlsFiles(config: AgentTlsConfig, purpose: string): TlsFiles {
  const { certFile, keyFile, caFile, caPath, minVersion } = config;
  const ca = readAuthorities(caFile, caPath);
  const files: TlsFiles = {
    ...(isSet(certFile) && isSet(keyFile)
      ? { cert: readPem('cert_file', certFile), key: readPem('key_file', keyFile) }
      : {}),
    ...(ca && { ca }),
    minVersion,
    ciphers,
  };
  try {
    createSecureContext(files);
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException;
    const remedy = code.endsWith('_KEY_TOO_SMALL')
      ? 'replace each certificate in these files that has a small key by one with an RSA key of at least 1,024 bits'
      : 'check that these are PEM files, and that the key belongs to the certificate';
    throw new StartupError(
      `The certificates of ${purpose} cannot be used (${message}): ${remedy}: ${[certFile, keyFile, caFile, caPath].filter(isSet).join(', ')}`,
      { cause: error },
    );
  }
  return files;
}

/** What checks trust and show with `enable_agent_tls_for_checks`; undefined without it. */
export function readCheckTls(config: AgentTlsConfig | undefined): Result<TlsFiles | undefined, string> {
  try {
    return ok(config && readTlsFiles(config, 'checks'));
  } catch (error) {
    if (!(error instanceof StartupError)) throw error;
    return err(`enable_agent_tls_for_checks: ${error.message}`);
  }
}

function isSet(path: string | undefined): path is string {
  return path !== undefined && path !== '';
}

function readPem(key: string, path: string): Buffer {
  return explained(key, path, () => readFileSync(path));
}

/** As in Consul, `ca_path` counts only without `ca_file`. */
function readAuthorities(caFile: string | undefined, caPath: string | undefined): string[] | undefined {
  if (isSet(caFile)) return [asTrustAnchors(readPem('ca_file', caFile).toString())];
  if (!isSet(caPath)) return undefined;
  const texts = explained('ca_path', caPath, () => filesIn(caPath).map((file) => readFileSync(file, 'utf8')));
  if (texts.length === 0) throw new StartupError(`ca_path ${JSON.stringify(caPath)} has no certificate`);
  return texts.map(asTrustAnchors);
}

function explained<T>(key: string, path: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const why = code === 'ENOENT' ? 'there is no such file' : message;
    throw new StartupError(`${key} ${JSON.stringify(path)} cannot be read: ${why}`, { cause: error });
  }
}
