// The cause and the next step for the commonest mistakes of a first run: a wrong port, a wrong scheme, a missing or wrong token.
// `address` is as it is shown, such as `http://10.0.0.1:8500`. Each function returns undefined where it knows no cause.

const usualPorts = 'the HTTP API is on port 8500 by default, and HTTPS usually on 8501';

/** The flags or keys by which the TLS of a connection is set. */
export type TlsNames = Readonly<Record<'ca' | 'serverName' | 'certificate', string>>;

export const tlsNames = {
  flags: {
    ca: '-ca-file or CONSUL_CACERT',
    serverName: '-tls-server-name',
    certificate: '-client-cert and -client-key',
  },
  /** The flags that name the gateway, in a command whose ordinary flags name Consul. */
  to: {
    ca: '-to-ca-file or CONSUL_CACERT',
    serverName: 'CONSUL_TLS_SERVER_NAME',
    certificate: 'CONSUL_CLIENT_CERT and CONSUL_CLIENT_KEY',
  },
  /** The flags that name Consul, in a command whose ordinary flags name the gateway. */
  from: {
    ca: '-from-ca-file',
    serverName: '-from-tls-server-name',
    certificate: '-from-client-cert and -from-client-key',
  },
  migration: {
    ca: 'migration.ca_file',
    serverName: 'migration.tls_server_name',
    certificate: 'migration.cert_file and migration.key_file',
  },
} satisfies Record<string, TlsNames>;

/** For a request without a response. `code` is Node's. */
export function connectionHint(
  code: string,
  address: string,
  names: TlsNames = tlsNames.flags,
): string | undefined {
  if (code.startsWith('HPE_')) return `what listens on this port does not speak HTTP: ${usualPorts}`;
  switch (code) {
    case 'ECONNREFUSED':
      return `nothing listens on this port: check the address, and that the server runs; ${usualPorts}`;
    case 'ENOTFOUND':
      return 'the host name is not known: check its spelling';
    case 'EPROTO':
    case 'ERR_SSL_WRONG_VERSION_NUMBER':
      return `this port does not speak TLS: use ${withScheme('http', address)}, or the port of HTTPS`;
    case 'ECONNRESET':
    case 'EPIPE':
      return address.startsWith('http://')
        ? `the server closed the connection. If this port needs TLS, use ${withScheme('https', address)}. Otherwise check the port: ${usualPorts}`
        : `the server closed the connection. Check the port: ${usualPorts}. A server with verify_incoming needs ${names.certificate}`;
    case 'ECONNABORTED':
    case 'ETIMEDOUT':
      return `nothing responded in time. Check firewalls and the port: ${usualPorts}`;
    case 'DEPTH_ZERO_SELF_SIGNED_CERT':
    case 'SELF_SIGNED_CERT_IN_CHAIN':
    case 'UNABLE_TO_GET_ISSUER_CERT_LOCALLY':
    case 'UNABLE_TO_VERIFY_LEAF_SIGNATURE':
      return `its certificate is signed by an unknown authority: name the CA with ${names.ca}`;
    case 'ERR_TLS_CERT_ALTNAME_INVALID':
      return `its certificate is for another name: give that one with ${names.serverName}. Consul's standard certificate is for server.DATACENTER.consul`;
    case 'CERT_HAS_EXPIRED':
    case 'CERT_NOT_YET_VALID':
      return "its certificate is not valid now: renew the server's cert_file, or check the clocks";
    case 'ERR_SSL_TLSV1_ALERT_UNKNOWN_CA':
    case 'ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED':
    case 'ERR_SSL_SSLV3_ALERT_BAD_CERTIFICATE':
    case 'ERR_SSL_SSL/TLS_ALERT_BAD_CERTIFICATE':
      return `the server requires a client certificate of its CA: give one with ${names.certificate}`;
    default:
      return undefined;
  }
}

/** For a response that shows the address to be wrong. `text` is the beginning of its body. */
export function addressHint(status: number, text: string, address: string): string | undefined {
  if (status === 400 && /HTTP request.* to (an )?HTTPS/i.test(text))
    return `this port needs TLS: use ${withScheme('https', address)}`;
  return /^\s*<(!doctype|html)/i.test(text) && status < 500
    ? `a web server responds here, not Consul's API. Check the port: ${usualPorts}`
    : undefined;
}

export interface TokenUse {
  readonly isSent: boolean;
  /** How a token is given, such as `-token or CONSUL_HTTP_TOKEN`. */
  readonly givenBy: string;
}

/** For a message that quotes a refusal by ACLs. */
export function tokenHint(message: string, { isSent, givenBy }: TokenUse): string | undefined {
  if (/ACL not found|token does not exist/.test(message) && isSent)
    return `the server does not know this token: it is mistyped, deleted, or of another cluster. Give its SecretID with ${givenBy}`;
  if (!/Permission denied|ACL not found|token does not exist|the token may not/.test(message))
    return undefined;
  return isSent
    ? `the token lacks a permission for this request. Add it to the token's policy, or give another token with ${givenBy}`
    : `ACLs are on, and no token was sent. Give one with ${givenBy}`;
}

/** For a list that ACLs may have left empty. */
export function filteredHint({ isSent, givenBy }: TokenUse): string {
  return isSent
    ? `entries that this token may not read were left out. Give another token with ${givenBy}`
    : `ACLs are on and no token was sent, so entries may be left out. Give one with ${givenBy}`;
}

function withScheme(scheme: 'http' | 'https', address: string): string {
  return address.replace(/^https?:/, `${scheme}:`);
}
