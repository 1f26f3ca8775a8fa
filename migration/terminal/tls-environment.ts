import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import tls from 'node:tls';
import type { ConsulEnvironment } from '../../compat/client/consul-environment.ts';
import { parseAddress, type TlsSettings } from '../consul/http/address.ts';

/**
 * The certificates that Consul's variables name. They serve both sides of a command, so the CAs are trusted beside the default
 * ones: one side may have a public certificate.
 * @throws when a file cannot be read
 */
export function certificatesOf(set: ConsulEnvironment): TlsSettings {
  const { caFile: file, caPath: directory, clientCert: cert, clientKey: key } = set;
  const cas = [
    ...(file ? [file] : []),
    ...(directory ? readdirSync(directory).map((name) => join(directory, name)) : []),
  ];
  return {
    ...(cas.length > 0 && { ca: [...cas.map(read), ...defaultAuthorities()].join('\n') }),
    ...(cert && { cert: read(cert) }),
    ...(key && { key: read(key) }),
  };
}

export function verificationOf({ serverName, verifiesCertificate }: ConsulEnvironment): TlsSettings {
  return {
    ...(serverName && { servername: serverName }),
    ...(!verifiesCertificate && { rejectUnauthorized: false }),
  };
}

/** The address with HTTPS, if `CONSUL_HTTP_SSL` asks for it. */
export function withScheme(address: string, { isSecure }: ConsulEnvironment): string {
  return isSecure && !address.startsWith('unix://')
    ? `https://${address.replace(/^https?:\/\//, '')}`
    : address;
}

/** Whether `CONSUL_HTTP_ADDR` names this address. Undefined: that variable is not set. */
export function namesAddress(set: ConsulEnvironment, address: string): boolean | undefined {
  if (set.address === undefined) return undefined;
  const [named, other] = [parseAddress(withScheme(set.address, set)), parseAddress(address)];
  return named.ok && other.ok && named.value.shown === other.value.shown;
}

/** Node 22.14 can list only its own. */
function defaultAuthorities(): readonly string[] {
  return typeof tls.getCACertificates === 'function' ? tls.getCACertificates() : tls.rootCertificates;
}

function read(path: string): string {
  return readFileSync(path, 'utf8');
}
