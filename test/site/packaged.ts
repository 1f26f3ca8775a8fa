import { withoutGrpc } from '../support/real-consul.ts';
import type { Facts, Installer } from './installer.ts';

// Sites with Consul's package and its default timing. Their agents listen at the machines' addresses, so that programs beside the
// containers can be their clients.

const ofPackage = {
  user: 'consul',
  program: '/usr/bin/consul',
  flags: '\\\n  -config-dir=/etc/consul.d/',
  unit: [
    'Type=notify',
    'EnvironmentFile=-/etc/consul.d/consul.env',
    'ExecReload=/bin/kill --signal HUP $MAINPID',
    'KillMode=process',
    'KillSignal=SIGTERM',
    'Restart=on-failure',
  ],
  isPackage: true,
  directories: ['/opt/consul'],
  services: '/etc/consul.d',
  reload: 'systemctl reload consul',
} as const;

const withTls = {
  ...ofPackage,
  acl: 'in files',
  url: ({ isServer, address }: Facts): string =>
    isServer ? `https://${address}:8501` : `http://${address}:8500`,
} as const;

function cluster({ address, gossipKey, servers, isServer }: Facts): object {
  return {
    bind_addr: address,
    client_addr: address,
    disable_update_check: true,
    encrypt: gossipKey,
    retry_join: servers,
    retry_interval: '2s',
    ports: withoutGrpc(),
    ...(isServer && { server: true, bootstrap_expect: servers.length }),
  };
}

function secured(facts: Facts, serverTokens: object): object {
  return {
    ...cluster(facts),
    ca_file: '/etc/consul.d/ca.pem',
    verify_outgoing: true,
    verify_server_hostname: true,
    acl: {
      enabled: true,
      default_policy: 'deny',
      tokens: facts.isServer ? serverTokens : { default: facts.token },
    },
    ...(facts.isServer && {
      cert_file: '/etc/consul.d/own.pem',
      key_file: '/etc/consul.d/own-key.pem',
      ports: { http: -1, https: 8501, ...withoutGrpc() },
    }),
  };
}

/** ACLs, and TLS from an intermediate authority. The servers serve DNS with their default token. */
export const securePackage: Installer = {
  ...withTls,
  certificates: { directory: '/etc/consul.d', kind: 'server', isIntermediate: true },
  files: (facts) => ({
    '/etc/consul.d/site.json': secured(facts, {
      default: facts.token,
      master: facts.rootToken,
      agent: facts.rootToken,
    }),
  }),
};

/** TLS and ACLs, for any number of datacenters. The servers have no default token. */
export const federablePackage: Installer = {
  ...withTls,
  certificates: { directory: '/etc/consul.d', kind: 'server' },
  files: ({ datacenter, rootToken, ...facts }) => ({
    '/etc/consul.d/site.json': {
      ...secured(
        { datacenter, rootToken, ...facts },
        { agent: rootToken, ...(datacenter === 'dc1' && { master: rootToken }) },
      ),
      datacenter,
      primary_datacenter: 'dc1',
    },
  }),
};
