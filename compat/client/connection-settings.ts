import { readFileSync } from 'node:fs';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { filesIn } from '../connections/authority-files.ts';
import type { ClientFlags } from './client-flags.ts';
import { defaultAddress, type ConsulEnvironment } from './consul-environment.ts';
import { fileProblem } from './file-problem.ts';

/** What the flags and the environment say of TLS. `clientTls` makes Node's options of it. */
export type TlsSettings = {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly servername?: string;
  readonly rejectUnauthorized?: boolean;
};

/** How a command reaches one server. Every command gets it from `resolveConnection`, whichever HTTP client it uses. */
export interface ConnectionSettings {
  readonly address: string;
  /** '' for none. */
  readonly token: string;
  /** The header `Authorization`, for a proxy. */
  readonly authorization: string | undefined;
  readonly tls: TlsSettings;
}

/** Flags count more than the environment. Within each, a file counts more than a token. The error names the file that cannot be read. */
export function resolveConnection(
  flags: ClientFlags,
  set: ConsulEnvironment,
): Result<ConnectionSettings, string> {
  const address = withScheme(flags.httpAddr || set.gatewayAddress || defaultAddress, set);
  const tokenFile = flags.tokenFile || (flags.token ? undefined : set.tokenFile);
  // The login belongs to CONSUL_HTTP_ADDR, or to the flag that stands in its place.
  const isOther = !flags.httpAddr && set.address !== undefined && set.address !== set.gatewayAddress;
  try {
    return ok({
      address,
      token:
        (tokenFile && readText(`token file ${tokenFile} `, tokenFile).trim()) ||
        flags.token ||
        set.token ||
        '',
      authorization: isOther ? undefined : set.authorization,
      tls: /^https:/i.test(address) ? readTls(flags, set) : {},
    });
  } catch (error) {
    return err(errorText(error));
  }
}

/** The address with HTTPS, if `CONSUL_HTTP_SSL` asks for it. */
export function withScheme(address: string, { isSecure }: ConsulEnvironment): string {
  const bare = address.replace(/^http:\/\//, '');
  return isSecure && !bare.includes('://') ? `https://${bare}` : address;
}

function readTls(flags: ClientFlags, set: ConsulEnvironment): TlsSettings {
  const [file, directory] = [flags.caFile || set.caFile, flags.caPath || set.caPath];
  const [cert, key] = [flags.clientCert || set.clientCert, flags.clientKey || set.clientKey];
  const servername = flags.tlsServerName || set.serverName;
  // As in Consul, the directory counts only without a file.
  const paths = file ? [file] : directory && load('CA Path', directory, () => filesIn(directory));
  return {
    ...(paths && { ca: paths.map((path) => readText('CA File', path)).join('\n') }),
    ...(cert && { cert: readText('client certificate', cert) }),
    ...(key && { key: readText('client key', key) }),
    ...(servername && { servername }),
    rejectUnauthorized: set.verifiesCertificate,
  };
}

function readText(what: string, path: string): string {
  return load(what, path, () => readFileSync(path, 'utf8'));
}

function load<T>(what: string, path: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw new Error(`Error loading ${what}: ${fileProblem(cause, path)}`, { cause });
  }
}
