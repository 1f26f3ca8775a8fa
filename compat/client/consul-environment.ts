import { parseGoBool } from './argv.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** What Consul's environment variables say. Every command reads them here. An empty variable counts as unset. */
export interface ConsulEnvironment {
  /** `CONSUL_HTTP_ADDR`. */
  readonly address: string | undefined;
  /** `GRAPEVINE_HTTP_ADDR`, or else `address`. */
  readonly gatewayAddress: string | undefined;
  /** Whether HTTPS is used whatever the address says. */
  readonly isSecure: boolean;
  readonly token: string | undefined;
  readonly tokenFile: string | undefined;
  /** The header `Authorization`, for a proxy with basic authentication. */
  readonly authorization: string | undefined;
  readonly caFile: string | undefined;
  readonly caPath: string | undefined;
  readonly clientCert: string | undefined;
  readonly clientKey: string | undefined;
  readonly serverName: string | undefined;
  readonly verifiesCertificate: boolean;
  readonly namespace: string | undefined;
  readonly partition: string | undefined;
}

export const defaultAddress = '127.0.0.1:8500';

export function readConsulEnvironment(env: Environment): ConsulEnvironment {
  const value = (name: string): string | undefined => env[name] || undefined;
  const login = value('CONSUL_HTTP_AUTH');
  return {
    address: value('CONSUL_HTTP_ADDR'),
    gatewayAddress: value('GRAPEVINE_HTTP_ADDR') ?? value('CONSUL_HTTP_ADDR'),
    isSecure: parseGoBool(value('CONSUL_HTTP_SSL') ?? '') === true,
    token: value('CONSUL_HTTP_TOKEN'),
    tokenFile: value('CONSUL_HTTP_TOKEN_FILE'),
    authorization:
      login && `Basic ${Buffer.from(login.includes(':') ? login : `${login}:`).toString('base64')}`,
    caFile: value('CONSUL_CACERT'),
    caPath: value('CONSUL_CAPATH'),
    clientCert: value('CONSUL_CLIENT_CERT'),
    clientKey: value('CONSUL_CLIENT_KEY'),
    namespace: value('CONSUL_NAMESPACE'),
    partition: value('CONSUL_PARTITION'),
    serverName: value('CONSUL_TLS_SERVER_NAME'),
    verifiesCertificate: parseGoBool(value('CONSUL_HTTP_SSL_VERIFY') ?? '') !== false,
  };
}
