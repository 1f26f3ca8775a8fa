/** How a client was tried against a gateway: the program itself, or the requests that its sources show. */
type Trial = 'run' | 'by its requests';

/** Clients, the version that was tried, what of it, and what to set. `test/clients` has the tests of some. */
export const clients: readonly (readonly [
  name: string,
  version: string,
  trial: Trial,
  what: string,
  toSet: string,
])[] = [
  [
    '`consul` command line',
    '1.8.7',
    'run',
    'all commands that ask an agent; `lock` and `watch` with several at once',
    '',
  ],
  [
    'Go, `github.com/hashicorp/consul/api`',
    '1.34.5',
    'run',
    "its own tests, with `grapevine` as `consul`: 189 of `api` and 22 of `api/watch`. The others need a mesh, peering, Raft, Go's profiles or files of Consul's repository",
    '',
  ],
  ['npm `consul`', '2.0.1', 'run', 'keys, sessions, locks, services, health, events, queries, watches', ''],
  ['`python-consul`', '0.7.1', 'run', 'keys, sessions, locks, services, catalog, transactions, events', ''],
  [
    'consul-template',
    '0.41.1',
    'run',
    'watches, missing keys, `-dedup` at two gateways with a change of its leader',
    '',
  ],
  ['consul-esm', '', 'by its requests', 'external nodes, checks set by their version, reaping', ''],
  ['consul-replicate', '', 'by its requests', 'lists and the indexes that it compares', ''],
  ['Corrosion', '', 'by its requests', '`corrosion consul sync`: services and checks of the agent', ''],
  ['Fabio', '', 'by its requests', 'the watch of all checks, the catalog', ''],
  [
    'Nomad',
    '1.11.3',
    'run',
    "the agent's facts, its own services, a job with a service, a check and a template of a key",
    'no `connect` blocks: there is no service mesh',
  ],
  ['OpenTofu', '1.11.5', 'run', "as Terraform; Consul's provider 2.23.0 through a migration", ''],
  ['Patroni', '4.1.5', 'run', 'leader key, sessions, failover, registration', ''],
  ['Prometheus', '2.34.0', 'run', "`consul_sd_configs` with a changed port, the gateway's own metrics", ''],
  ['registrator', '', 'by its requests', 'services and keys', ''],
  ['Spring Cloud Consul', '5.1.0', 'run', 'configuration and its changes, discovery, registration', ''],
  [
    'Terraform',
    '1.11.4',
    'run',
    'the backend `consul`: a state in chunks, its lock against a second run, workspaces',
    '',
  ],
  [
    'Traefik',
    '3.7.1',
    'run',
    'routes from the catalog and from keys, a changed port, a failing check',
    '`connectAware` stays off: there is no service mesh',
  ],
  [
    'Vault, storage',
    '2.0.1',
    'run',
    'two servers, their registration, failover after the active one is killed',
    '`consistency_mode = "strong"` where its servers use different gateways',
  ],
  [
    'Vault, secrets engine `consul`',
    '2.0.1',
    'run',
    'tokens with policies, roles and identities: made, used, revoked',
    '`acl.enabled` at the gateways. Revoke its tokens through Vault: it cannot end the lease of a deleted token',
  ],
];
