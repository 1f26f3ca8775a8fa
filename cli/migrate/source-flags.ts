import type { Command } from 'commander';
import { boolFlag, intFlag, textFlag } from '../../compat/client/flags.ts';

/** How a command reaches the Consul that it reads, as typed. */
export type SourceFlags = {
  readonly from?: string;
  readonly token?: string;
  readonly fromTokenFile?: string;
  readonly caFile?: string;
  readonly clientCert?: string;
  readonly clientKey?: string;
  readonly tlsServerName?: string;
  readonly tlsSkipVerify?: boolean;
  readonly timeout?: string;
  readonly rps?: number;
  readonly concurrency?: number;
};

/** Commands that talk to Consul alone also take the flags of Consul's own commands. */
export type ConsulFlags = SourceFlags & { readonly httpAddr?: string; readonly tokenFile?: string };

export function addConsulFlags(command: Command): Command {
  return addSourceFlags(command, 'Default: $CONSUL_HTTP_ADDR or 127.0.0.1:8500.')
    .addOption(textFlag('http-addr', 'address', 'Another name for -from.').helpGroup('Consul:'))
    .addOption(textFlag('token-file', 'file', 'Another name for -from-token-file.').helpGroup('Consul:'));
}

export function addSourceFlags(command: Command, byDefault = 'Required.'): Command {
  const flags = [
    textFlag(
      'from',
      'address',
      `Consul's HTTP address: host:port, https://host:port or unix:///path. ${byDefault}`,
    ),
    textFlag('token', 'token', 'Token for Consul. Default: $CONSUL_HTTP_TOKEN.'),
    textFlag('from-token-file', 'file', 'File that holds the token for Consul.'),
    textFlag('ca-file', 'file', 'CA that signed the certificate of Consul. Default: $CONSUL_CACERT.'),
    textFlag('client-cert', 'file', 'Certificate to show to Consul.'),
    textFlag('client-key', 'file', 'Key of that certificate.'),
    textFlag('tls-server-name', 'name', "Name that Consul's certificate must carry."),
    boolFlag('tls-skip-verify', "Do not check Consul's certificate."),
    textFlag('timeout', 'duration', 'Timeout for one response. Default: 30s.'),
    intFlag('rps', 'number', 'Requests per second at Consul, at most. Default: 200.'),
    intFlag('concurrency', 'number', 'Requests in flight, at most. Default: 8.'),
  ];
  for (const flag of flags) command.addOption(flag.helpGroup('Consul:'));
  return command;
}
