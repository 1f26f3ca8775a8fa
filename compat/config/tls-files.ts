import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createSecureContext, type SecureVersion } from 'node:tls';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { AgentTlsConfig } from './agent-config.ts';

/** Certificates as they were read, as options for Node's TLS. */
export interface TlsFiles {
  readonly cert?: Buffer;
  readonly key?: Buffer;
  /** Unset: the authorities of the machine. */
  readonly ca?: Buffer[];
  readonly minVersion: SecureVersion;
}

/** Reads the files and checks that they fit together. `purpose` names them in the error. @throws StartupError */
export function readTlsFiles(config: AgentTlsConfig, purpose: string): TlsFiles {
  const { certFile, keyFile, caFile, caPath, minVersion } = config;
  const ca = [
    ...(isSet(caFile) ? [readPem('ca_file', caFile)] : []),
    ...(isSet(caPath) ? readPems('ca_path', caPath) : []),
  ];
  // Without `ca`, every authority of the machine would be trusted.
  if (isSet(caPath) && ca.length === 0)
    throw new StartupError(`ca_path ${JSON.stringify(caPath)} has no certificate`);
  const files: TlsFiles = {
    ...(isSet(certFile) && isSet(keyFile)
      ? { cert: readPem('cert_file', certFile), key: readPem('key_file', keyFile) }
      : {}),
    ...(ca.length === 0 ? {} : { ca }),
    minVersion,
  };
  try {
    createSecureContext(files);
  } catch (error) {
    throw new StartupError(
      `The certificates of ${purpose} cannot be used (${(error as Error).message}): check that these are PEM files, and ` +
        `that the key belongs to the certificate: ${[certFile, keyFile, caFile, caPath].filter(isSet).join(', ')}`,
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

function readPems(key: string, directory: string): readonly Buffer[] {
  return explained(key, directory, () => filesIn(directory).map((file) => readFileSync(file)));
}

/** The files of a `ca_path`. Links are followed: a volume of Kubernetes has one to a directory. */
export function filesIn(directory: string): readonly string[] {
  return readdirSync(directory)
    .map((name) => join(directory, name))
    .filter((path) => !statSync(path).isDirectory());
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
