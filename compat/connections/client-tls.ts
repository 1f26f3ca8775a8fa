import { constants, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import {
  checkServerIdentity,
  type ConnectionOptions,
  type PeerCertificate,
  type SecureVersion,
} from 'node:tls';
import { trustMachineAuthorities } from '../../src/io/host/machine-authorities.ts';
import { asTrustAnchors } from './authorities.ts';
import { connectionKinds, type ConnectionKind } from './kinds.ts';
import { ciphers } from './tls-files.ts';

/** What the user has set for a connection. Certificates and the key are PEM. */
export interface ClientTlsSettings {
  /** Unset: the authorities of the machine. */
  readonly ca?: string | readonly string[] | undefined;
  readonly cert?: string | Buffer | undefined;
  readonly key?: string | Buffer | undefined;
  readonly minVersion?: SecureVersion;
  /** The name or address that the server's certificate must have. Unset or empty: the host that is dialled. */
  readonly servername?: string | undefined;
  /** Without `servername`, a server that is dialled by its IP address may have one of these names instead. */
  readonly otherNames?: readonly string[];
  readonly rejectUnauthorized?: boolean | undefined;
}

/**
 * Node's options for every TLS connection that this program opens. For kept connections they belong to the `Agent`: Node reuses
 * no connection of a request that has its own `checkServerIdentity`.
 */
export function clientTls(kind: ConnectionKind, settings: ClientTlsSettings): ConnectionOptions {
  const { ca, cert, key, minVersion, servername, otherNames = [], rejectUnauthorized } = settings;
  if (ca === undefined) trustMachineAuthorities();
  const { takesCommonName } = connectionKinds[kind];
  return {
    ...(ca !== undefined && { ca: [ca].flat().map(asTrustAnchors) }),
    // The machine may trust an intermediate authority, and `ca` may have the server's own certificate.
    allowPartialTrustChain: true,
    ciphers,
    // Go never renegotiates, and so also connects to servers that lack secure renegotiation.
    secureOptions: constants.SSL_OP_LEGACY_SERVER_CONNECT | constants.SSL_OP_NO_RENEGOTIATION,
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
    ...(minVersion !== undefined && { minVersion }),
    ...(servername && { servername: indicatedName(servername) }),
    ...(rejectUnauthorized !== undefined && { rejectUnauthorized }),
    checkServerIdentity: (host, certificate) => {
      const names = servername ? [servername] : [host, ...(isIP(host) === 0 ? [] : otherNames)];
      const fits = (name: string): boolean =>
        hasName(certificate, name) ||
        (takesCommonName && checkServerIdentity(name, certificate) === undefined);
      return names.some(fits) ? undefined : wrongName(certificate, servername || host);
    },
  };
}

/** What the handshake tells the server (SNI). That is never an IP address: Node 26 throws for one. */
export function indicatedName(host: string): string {
  return isIP(host) === 0 ? host : '';
}

/** Go's rule: only alternative names count, and `*` stands for the whole first label. Node 24's own check matches no IPv6 address. */
function hasName({ raw, subjectaltname = '' }: PeerCertificate, name: string): boolean {
  if (isIP(name) !== 0) return new X509Certificate(raw).checkIP(name.replace(/%.*/, '')) !== undefined;
  const wanted = name.toLowerCase().replace(/\.$/, '');
  // Node escapes a comma inside a name.
  const listed = subjectaltname.toLowerCase().split(', ');
  return listed.includes(`dns:${wanted}`) || listed.includes(`dns:${wanted.replace(/^[^.]+/, '*')}`);
}

/** An error with Go's text, and the code of Node's error. */
function wrongName({ subjectaltname = '' }: PeerCertificate, name: string): Error {
  const names = subjectaltname.replaceAll(/(DNS|IP Address):/g, '');
  const message =
    names === ''
      ? `x509: certificate has no subject alternative name (SAN), so it is not valid for ${name}`
      : `x509: certificate is valid for ${names}, not ${name}`;
  return Object.assign(new Error(message), { code: 'ERR_TLS_CERT_ALTNAME_INVALID' });
}
