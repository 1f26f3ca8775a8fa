import type { Command } from 'commander';
import { shellWord } from '../text/format.ts';
import { textFlag } from './flags.ts';

/** Flags of every command that talks to a gateway, by their names in commander. */
export interface ClientFlags {
  readonly httpAddr?: string;
  readonly token?: string;
  readonly tokenFile?: string;
  readonly caFile?: string;
  readonly caPath?: string;
  readonly clientCert?: string;
  readonly clientKey?: string;
  readonly tlsServerName?: string;
}

/** Adds the flags by which a gateway is reached, those of the consul command line. */
export function addClientFlags(command: Command): Command {
  const flags = [
    textFlag(
      'http-addr',
      'address',
      'Gateway to ask: host:port, https://host:port or unix:///path. Default: $GRAPEVINE_HTTP_ADDR, $CONSUL_HTTP_ADDR or 127.0.0.1:8500.',
    ),
    textFlag('token', 'token', 'Token to send. Default: $CONSUL_HTTP_TOKEN.'),
    textFlag('token-file', 'path', 'File that holds the token. Default: $CONSUL_HTTP_TOKEN_FILE.'),
    textFlag('ca-file', 'path', 'CA that signed the certificate of the gateway. Default: $CONSUL_CACERT.'),
    textFlag('ca-path', 'path', 'Directory of such CAs. Default: $CONSUL_CAPATH.'),
    textFlag('client-cert', 'path', 'Certificate to show to the gateway. Default: $CONSUL_CLIENT_CERT.'),
    textFlag('client-key', 'path', 'Key of that certificate. Default: $CONSUL_CLIENT_KEY.'),
    textFlag(
      'tls-server-name',
      'name',
      'Name that the certificate must carry. Default: $CONSUL_TLS_SERVER_NAME.',
    ),
  ];
  for (const each of flags) command.addOption(each.helpGroup('Which gateway:'));
  return command;
}

/** The given flags as words for a printed command, with a placeholder for the token. */
export function connectionFlags({
  httpAddr,
  token,
  tokenFile,
  caFile,
  caPath,
  clientCert,
  clientKey,
  tlsServerName,
}: ClientFlags): readonly string[] {
  const given = {
    'http-addr': httpAddr,
    'token-file': tokenFile,
    'ca-file': caFile,
    'ca-path': caPath,
    'client-cert': clientCert,
    'client-key': clientKey,
    'tls-server-name': tlsServerName,
  };
  const flags = Object.entries(given).flatMap(([name, value]) =>
    value ? shellWord(`-${name}=${value}`) : [],
  );
  return token ? [...flags, '-token=TOKEN'] : flags;
}
