import { consulIsAtLeast, withoutGrpc } from '../support/real-consul.ts';
import type { Facts, Installer } from './installer.ts';

// What public ways to install Consul leave on a machine, rebuilt from their facts. No installer is itself run.

const signal = 'ExecReload=/bin/kill -HUP $MAINPID';
export const restart = 'systemctl restart consul';

const ofPackage = {
  user: 'consul',
  program: '/usr/bin/consul',
  flags: '-config-dir=/etc/consul.d/',
  unit: [
    'Type=notify',
    'EnvironmentFile=-/etc/consul.d/consul.env',
    signal,
    'KillMode=process',
    'Restart=on-failure',
    'LimitNOFILE=65536',
  ],
  directories: ['/opt/consul', '/etc/consul.d'],
  services: '/etc/consul.d',
  reload: 'systemctl reload consul',
};

function cluster({ isServer, servers }: Facts, ofServer: object = {}, ofHost: object = {}): object {
  const role = isServer ? { server: true, bootstrap_expect: servers.length, ...ofServer } : ofHost;
  return { retry_join: servers, disable_update_check: true, ...role };
}

const privateAddress = ({ network }: Facts): string =>
  `{{ GetPrivateInterfaces | include "network" "${network}" | attr "address" }}`;

const ui = (): object => (consulIsAtLeast('1.9') ? { ui_config: { enabled: true } } : { ui: true });

/** An older Consul has these keys at the top. */
function tls(defaults: object, internal_rpc: object, https?: object): object {
  return consulIsAtLeast('1.12')
    ? { tls: { defaults, internal_rpc, ...(https && { https }) } }
    : { ...defaults, ...internal_rpc };
}

const pairIn = (directory: string): object => ({
  cert_file: `${directory}/own.pem`,
  key_file: `${directory}/own-key.pem`,
});

/** The Ansible role spells out its defaults, and so does Autobase, which began as a copy of it. */
function ofRole(facts: Facts, ports: object): object {
  const local = '127.0.0.1';
  return {
    ...cluster(facts, { bootstrap: false, retry_interval_wan: '30s', retry_max_wan: 0 }, { server: false }),
    datacenter: 'dc1',
    domain: 'consul',
    performance: { raft_multiplier: 1, leave_drain_time: '5s', rpc_hold_timeout: '7s' },
    bind_addr: facts.address,
    advertise_addr: facts.address,
    advertise_addr_wan: facts.address,
    translate_wan_addrs: false,
    client_addr: local,
    addresses: { dns: local, http: local, https: local, grpc: local },
    ports: { dns: 8600, serf_lan: 8301, serf_wan: 8302, server: 8300, ...ports },
    raft_protocol: 3,
    log_level: 'INFO',
    encrypt: facts.gossipKey,
    encrypt_verify_incoming: true,
    encrypt_verify_outgoing: true,
    retry_interval: '30s',
    retry_max: 0,
  };
}

const debianFlags = '-data-dir=/var/lib/consul -config-dir=/etc/consul.d';

export const installers = {
  "HashiCorp's package": {
    ...ofPackage,
    files: (facts) => ({
      '/etc/consul.d/consul.hcl': {
        ...cluster(facts, { ...ui(), client_addr: '0.0.0.0' }),
        data_dir: '/opt/consul',
        encrypt: facts.gossipKey,
      },
    }),
  },

  'the deployment guide': {
    ...ofPackage,
    files: (facts) => ({
      '/etc/consul.d/consul.hcl': {
        ...cluster(
          facts,
          {
            ...ui(),
            client_addr: '0.0.0.0',
            auto_encrypt: { allow_tls: true },
            connect: { enabled: true },
            addresses: { grpc: '127.0.0.1' },
            ...(consulIsAtLeast('1.14') && { ports: { grpc_tls: 8503 } }),
          },
          { auto_encrypt: { tls: true } },
        ),
        ...tls(
          {
            ca_file: '/etc/consul.d/certs/ca.pem',
            verify_incoming: facts.isServer || consulIsAtLeast('1.12'),
            verify_outgoing: true,
            ...(facts.isServer && pairIn('/etc/consul.d/certs')),
          },
          { verify_server_hostname: true },
        ),
        data_dir: '/opt/consul',
        datacenter: 'dc1',
        encrypt: facts.gossipKey,
        bind_addr: privateAddress(facts),
        performance: { raft_multiplier: 1 },
        acl: {
          enabled: true,
          default_policy: 'deny',
          enable_token_persistence: true,
          ...(!facts.isServer && { tokens: { agent: facts.token } }),
        },
      },
    }),
    certificates: { directory: '/etc/consul.d/certs', kind: 'server' },
    acl: 'node identity',
    reload: 'consul reload',
  },

  "Nomad's reference set-up": {
    ...ofPackage,
    directories: ['/opt/consul', '/opt/consul/data', '/etc/consul.d'],
    files: (facts) => ({
      '/etc/consul.d/consul.hcl': {
        ...cluster(facts, { service: { name: 'consul' } }),
        data_dir: '/opt/consul/data',
        bind_addr: '0.0.0.0',
        client_addr: '0.0.0.0',
        advertise_addr: facts.address,
        ui: true,
        connect: { enabled: true },
        ports: { grpc: 8502 },
        acl: {
          enabled: true,
          default_policy: 'deny',
          down_policy: 'extend-cache',
          ...(!facts.isServer && { tokens: { default: facts.token } }),
        },
      },
    }),
    acl: 'default token',
  },

  "Debian's package": {
    ...ofPackage,
    flags: '$DAEMON_ARGS',
    unit: [
      `Environment="DAEMON_ARGS=${debianFlags}"`,
      'EnvironmentFile=-/etc/default/%p',
      signal,
      'Restart=on-failure',
      'KillSignal=SIGINT',
      'NoNewPrivileges=true',
      'PrivateTmp=true',
      'ProtectSystem=full',
    ],
    directories: ['/var/lib/consul'],
    files: (facts) => ({
      '/etc/consul.d/site.hcl': { ...cluster(facts), log_level: 'info', encrypt: facts.gossipKey },
      '/etc/default/consul': `DAEMON_ARGS="${debianFlags}"\n`,
    }),
  },

  'the Ansible role': {
    user: 'consul',
    program: '/usr/local/bin/consul',
    flags: '-config-file=/etc/consul/config.json -config-dir=/etc/consul.d -pid-file=/run/consul/consul.pid',
    unit: [
      'PIDFile=/run/consul/consul.pid',
      'PermissionsStartOnly=true',
      'ExecStartPre=/usr/bin/install -d -m 750 -o consul -g consul /run/consul',
      signal,
      'KillMode=process',
      'Restart=on-failure',
      'RestartSec=42',
      'StandardOutput=null',
      'StandardError=null',
      'LimitNOFILE=65536',
      'AmbientCapabilities=CAP_NET_BIND_SERVICE',
    ],
    directories: ['/opt/consul', '/var/log/consul', '/etc/consul.d'],
    files: (facts) => ({
      '/etc/consul/config.json': {
        ...ofRole(facts, { http: 8500, https: -1, grpc: -1 }),
        ui: true,
        data_dir: '/opt/consul',
        log_file: '/var/log/consul/consul.log',
        log_rotate_bytes: 0,
        log_rotate_duration: '24h',
        log_rotate_max_files: 0,
        enable_script_checks: false,
        enable_local_script_checks: false,
      },
    }),
    services: '/etc/consul.d',
    reload: 'kill -HUP $(cat /run/consul/consul.pid)',
  },

  Autobase: {
    ...ofPackage,
    directories: ['/var/lib/consul', '/etc/consul.d'],
    files: (facts) => ({
      '/etc/systemd/system/consul.service.d/override.conf':
        '[Service]\nExecStart=\nExecStart=/usr/bin/consul agent -config-file=/etc/consul/config.hcl -config-dir=/etc/consul/conf.d\n',
      '/etc/consul/config.hcl': {
        ...ofRole(facts, { http: -1, https: 8500, ...withoutGrpc() }),
        ...tls(
          {
            ca_file: '/etc/consul/tls/ca.pem',
            ...pairIn('/etc/consul/tls'),
            verify_incoming: false,
            verify_outgoing: true,
            tls_min_version: consulIsAtLeast('1.12') ? 'TLSv1_2' : 'tls12',
          },
          { verify_incoming: false, verify_server_hostname: false },
          { verify_incoming: false },
        ),
        data_dir: '/var/lib/consul',
        enable_syslog: true,
        syslog_facility: 'local0',
        enable_script_checks: true,
        enable_local_script_checks: true,
      },
      '/etc/consul/conf.d/db.json': {
        service: {
          name: 'db',
          id: 'db-master',
          tags: ['master', 'primary'],
          port: 6432,
          checks: [{ args: ['true'], interval: '5s' }],
        },
      },
    }),
    certificates: { directory: '/etc/consul/tls', kind: 'machine' },
    hasOnlyHttps: true,
    services: '/etc/consul/conf.d',
    reload: restart,
  },

  'the Puppet module': {
    user: 'consul',
    program: '/usr/local/bin/consul',
    flags: '-config-dir /etc/consul',
    unit: [signal, 'Restart=on-failure', 'LimitNOFILE=131072'],
    directories: ['/opt/consul', '/etc/consul'],
    files: (facts) => ({
      '/etc/consul/config.json': {
        ...cluster(facts),
        data_dir: '/opt/consul',
        datacenter: 'east',
        log_level: 'INFO',
        node_name: facts.name,
      },
    }),
    services: '/etc/consul',
    reload: 'consul reload',
  },

  'the Salt formula': {
    user: 'consul',
    program: '/usr/local/bin/consul',
    flags: '-config-dir=/etc/consul.d/',
    unit: [
      'ExecReload=/usr/local/bin/consul reload',
      'KillMode=process',
      'Restart=on-failure',
      'RestartSec=42',
      'LimitNOFILE=65536',
    ],
    directories: ['/var/consul', '/etc/consul.d'],
    files: (facts) => ({
      '/etc/consul.d/config.json': {
        ...cluster(facts, {}, { server: false }),
        ...ui(),
        bind_addr: '0.0.0.0',
        data_dir: '/var/consul',
        enable_debug: false,
        log_level: 'info',
        encrypt: '',
        retry_interval: '30s',
        datacenter: 'main',
      },
      '/etc/consul.d/services.json': { services: [] },
    }),
    services: '/etc/consul.d',
    reload: restart,
  },

  'a homelab that runs Consul as root': {
    ...ofPackage,
    user: 'root',
    flags: '-domain consul -ui -config-dir=/etc/consul.d',
    unit: ['ExecStartPre=/bin/sleep 30', 'Restart=always', signal, 'KillSignal=SIGINT'],
    directories: ['/var/lib/consul'],
    files: (facts) => ({
      '/etc/consul.d/consul.hcl': {
        ...cluster(facts, { ui: true }, { server: false, ui: false }),
        client_addr: '0.0.0.0',
        bind_addr: '0.0.0.0',
        advertise_addr: privateAddress(facts),
        advertise_addr_wan: privateAddress(facts),
        translate_wan_addrs: true,
        data_dir: '/var/lib/consul',
        datacenter: 'homelab',
        enable_syslog: true,
        leave_on_terminate: true,
        log_level: 'WARN',
        telemetry: { prometheus_retention_time: '60s' },
      },
    }),
  },
} as const satisfies Readonly<Record<string, Installer>>;

/** No public installer. Its unit has its own user, resets lists, waits for another unit, and checks what that has made. */
export const strictUnit: Installer = {
  ...ofPackage,
  user: 'agent',
  flags: '$FILES $DATA',
  unit: [
    'Environment=FILES=-config-dir=/missing',
    'Environment=',
    'Environment=FILES=-config-dir=/etc/consul.d',
    'Environment=DATA=-data-dir=/opt/consul',
    'StateDirectory=',
    "ExecStartPre=+/bin/sh -c 'echo >>/run/starts'",
    'ExecStartPre=/usr/bin/test -e /run/volume -a ! -e /etc/broken',
    // As a redirect of DNS would be made and removed.
    "ExecStartPost=+/bin/sh -c 'echo >>/run/redirect'",
    'ExecStopPost=+/bin/rm -f /run/redirect',
    'StandardOutput=append:/var/log/consul.log',
    'OOMScoreAdjust=100',
    'KillSignal=SIGINT',
    signal,
    'MemoryDenyWriteExecute=yes',
    'Restart=on-failure',
  ],
  files: (facts) => ({
    '/etc/consul.d/consul.hcl': { ...cluster(facts), performance: { raft_multiplier: 1 } },
    '/etc/systemd/system/consul.service.d/volume.conf':
      '[Unit]\nWants=volume.service\nAfter=volume.service\n',
    '/etc/systemd/system/volume.service':
      "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c 'sleep 3; touch /run/volume'\n",
  }),
};

const gitlab = '/var/opt/gitlab/consul';

/** runit runs Consul, and there is neither a user consul nor consul.service. */
export const gitlabPackage: Installer = {
  user: 'gitlab-consul',
  program: '/opt/gitlab/embedded/bin/consul',
  flags: `-config-file ${gitlab}/config.json -config-dir ${gitlab}/config.d -data-dir ${gitlab}/data`,
  unit: [],
  directories: [gitlab, `${gitlab}/config.d`, `${gitlab}/data`],
  files: (facts) => ({
    [`${gitlab}/config.json`]: {
      ...cluster(facts, {}, { server: false }),
      datacenter: 'gitlab_consul',
      enable_script_checks: false,
      enable_local_script_checks: true,
      node_name: facts.name,
      rejoin_after_leave: true,
      ports: {},
    },
    ...(!facts.isServer && {
      [`${gitlab}/config.d/db.json`]: {
        service: {
          name: 'postgresql',
          address: '',
          port: 5432,
          check: { id: 'service:postgresql', interval: '10s', status: 'failing', args: ['/bin/true'] },
        },
      },
    }),
  }),
  services: `${gitlab}/config.d`,
  reload: 'sv hup consul',
};
