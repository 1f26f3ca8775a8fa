import { only, run, type Case } from './case.ts';

/**
 * Command lines that Consul 1.8.7 lacks or answers otherwise. `scripts/record-commands.ts` records what a current Consul's
 * program prints for them at its own server, in this order, in a directory with `currentFiles`.
 */
export const currentScripts: Readonly<Record<string, readonly Case[]>> = {
  'kv import and lists': [
    run('kv', 'import', '-prefix', 'staging', '[{"key":"db/host","value":"b25l"},{"key":"db/logs/"}]'),
    run('kv', 'import', '-prefix=copy/', '[{"key":"/a//b"}]'),
    run('kv', 'import', '-prefix=/copy', '[{"key":"a"}]'),
    run('kv', 'import', '[{"key":"a","namespace":"team"}]'),
    run('kv', 'import', ''),
    run('kv', 'get', '-keys', '-recurse'),
    run('kv', 'get', '-keys', '-recurse', '-detailed', 'staging'),
  ],
  'kv writes': [
    run('kv', 'put', '-cas', '-modify-index=0', '-flags=0x10', 'new', 'first'),
    run('kv', 'put', '-cas', 'new', 'second'),
    run('kv', 'put', '/new', 'third'),
    run('kv', 'delete', '-cas', '-modify-index=1', '-recurse', 'new'),
    only('stdout', 'kv', 'delete', '-cas', 'new'),
    { args: ['kv', 'delete', 'new'], env: { CONSUL_NAMESPACE: 'team' } },
    run('kv', 'delete', '-partition=team', 'new'),
    run('kv', 'get', '-datacenter=nowhere', 'new'),
    { args: ['kv', 'get', '-detailed', '-token=', 'new'] },
    { args: ['kv', 'get', '-token=x', 'new'], env: { CONSUL_HTTP_TOKEN_FILE: '/nowhere' } },
  ],
  services: [
    run('services', 'register', 'SHOP.JSON'),
    run('services', 'register', '-id=no-name'),
    run('services', 'register', '-name=web', '-address=10.0.0.1:80'),
    run('services', 'register', '-name=local', '-socket=/run/local.sock'),
    only('stdout', 'services', 'register', '-port=1', 'shop.json'),
    run('watch', '-type=checks', '-filter=ServiceName == shop'),
    run('watch', '-type=services', '-filter=ServiceWeights.Passing == 3 and ServiceWeights.Warning == 1'),
    run('services', 'exported-services'),
    run('catalog', 'services', '-node=agent-one', '-tags'),
    run('catalog', 'nodes', '-filter=@filter'),
  ],
  watch: [
    run('watch', '-type=service', '-service=shop', '-passingonly', 'true'),
    run('watch', '-type=nodes', '-key=a'),
    run('watch', '-type=key', '-key=a', '-filter=x'),
  ],
  'members and operators': [
    run('members'),
    run('members', '-filter=Name == nobody'),
    run('members', '-status=(?i)ALIVE'),
    run('keyring', '-use=x', '-local-only'),
    run('operator', 'usage', 'instances'),
    run('operator', 'usage', 'instances', '-all-datacenters'),
    only('code', 'operator', 'autopilot', 'state'),
    only('code', 'operator', 'raft', 'transfer-leader'),
  ],
  files: [
    run('snapshot', 'save', '-append-filename=dc', 'backup.snap'),
    only('code', 'snapshot', 'inspect', 'backup-dc1.snap'),
    run('snapshot', 'inspect', '-kvdetails', 'consul.snap'),
    run('snapshot', 'inspect', '-kvdetails', '-kvdepth=1', '-kvfilter=st', '-format=json', 'consul.snap'),
    run('validate', 'SHOP.JSON'),
    run('tls', 'ca', 'create', '-common-name=Shop, Inc.', '-cluster-id=abc'),
    run('tls', 'cert', 'create', '-server', '-ca=#DOMAIN#-agent-ca.pem'),
  ],
};

/** Besides these the directory has `consul.snap`, an archive that Consul made with one key in it. */
export const currentFiles: Readonly<Record<string, string>> = {
  'SHOP.JSON': '{"service": {"name": "shop"}}',
  'shop.json': JSON.stringify({
    service: {
      name: 'shop',
      tags: ['a'],
      weights: { passing: 3 },
      check: { ttl: '1h', notes: 'last' },
      checks: [{ id: 'named', ttl: '1h' }, { ttl: '1h' }],
    },
    services: [{ name: 'cart' }],
  }),
  filter: 'Node == nobody',
};

/** Of the servers on both sides. */
export const currentConfig = { node_name: 'agent-one', connect: { enabled: false } };
