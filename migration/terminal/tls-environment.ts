import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import tls from 'node:tls';
import type { TlsSettings } from '../consul/http/address.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * The certificates that Consul's variables name. They serve both sides of a command, so the CAs are trusted beside the default
 * ones: one side may have a public certificate.
 * @throws when a file cannot be read
 */
export function certificatesOf(env: Environment): TlsSettings {
  const {
    CONSUL_CACERT: file,
    CONSUL_CAPATH: directory,
    CONSUL_CLIENT_CERT: cert,
    CONSUL_CLIENT_KEY: key,
  } = env;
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

/** How the certificate of the gateway is checked, as for every other command. */
export function verificationOf(env: Environment): TlsSettings {
  const { CONSUL_TLS_SERVER_NAME: servername, CONSUL_HTTP_SSL_VERIFY: verify = '' } = env;
  return {
    ...(servername && { servername }),
    ...(/^(0|f|false)$/i.test(verify) && { rejectUnauthorized: false }),
  };
}

/** The address of the gateway from the environment, by HTTPS if `CONSUL_HTTP_SSL` asks for it. */
export function gatewayAddressOf(env: Environment): string {
  return withScheme(env['GRAPEVINE_HTTP_ADDR'] || env['CONSUL_HTTP_ADDR'] || '127.0.0.1:8500', env);
}

/** The address of Consul as Consul's own commands find it: `-http-addr`, then the environment. */
export function consulAddressOf(httpAddr: string | undefined, env: Environment): string {
  return withScheme(httpAddr || env['CONSUL_HTTP_ADDR'] || '127.0.0.1:8500', env);
}

function withScheme(address: string, env: Environment): string {
  const isSecure = /^(1|t|true)$/i.test(env['CONSUL_HTTP_SSL'] ?? '') && !address.startsWith('unix://');
  return isSecure ? `https://${address.replace(/^https?:\/\//, '')}` : address;
}

/** Node 22.14 can list only its own. */
function defaultAuthorities(): readonly string[] {
  return typeof tls.getCACertificates === 'function' ? tls.getCACertificates() : tls.rootCertificates;
}

function read(path: string): string {
  return readFileSync(path, 'utf8');
}
