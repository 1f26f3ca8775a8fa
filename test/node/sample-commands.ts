import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { encodeKv, encodeValue } from '../../src/state/values.ts';
import { bytes, check, kvOp, register, serviceOf } from './machine.ts';

// One command of every kind that writes what a client or an operator has named, with every field filled.

const id = (n: number): string => `00000000-0000-4000-8000-${String(n).padStart(12, '0')}`;
const meta = { team: 'shop' };
const node = { ...register('n1').node, id: id(1), taggedAddresses: { lan: '127.0.0.1' }, meta };
const service = {
  ...serviceOf('n1'),
  tags: ['v1'],
  meta,
  taggedAddresses: { lan: { address: 'a', port: 1 } },
};
const alive = { ...check('n1', 'alive', 'passing'), serviceId: 's' };
const session = {
  id: id(2),
  name: 'job',
  node: 'n1',
  lockDelayNs: 1e9,
  behavior: 'release',
  ttl: '10s',
  nodeChecks: ['alive'],
  serviceChecks: [{ id: 'alive', namespace: '' }],
} as const;
const coordinate = { node: 'n1', segment: 'a', vec: [0.1], error: 1, adjustment: 0, height: 0 };
const policy = { id: id(3), name: 'p', description: 'd', rules: 'operator = "read"', datacenters: ['dc1'] };
const grants = {
  serviceIdentities: [{ name: 'web', datacenters: ['dc1'] }],
  nodeIdentities: [{ name: 'n1', datacenter: 'dc1' }],
  templatedPolicies: [{ template: 'builtin/service', name: 'web', datacenters: ['dc1'] }],
};
const token = {
  accessorId: id(4),
  secretId: id(5),
  description: 'd',
  local: false,
  authMethod: '',
  createTime: '2024-01-01T00:00:00Z',
  expirationTime: '',
  expiresMs: 0,
  legacyType: '',
  legacyRules: '',
  roles: [],
  ...grants,
} as const;
const method = {
  name: 'm',
  type: 'jwt',
  displayName: 'M',
  description: 'd',
  maxTokenTtlNs: 0,
  tokenLocality: 'local',
  config: '{}',
};
const rule = {
  id: id(6),
  description: 'd',
  authMethod: 'm',
  selector: '',
  bindType: 'service',
  bindName: 'web',
  bindVarsName: '',
};
const links = [{ id: policy.id, name: '' }];
const feed = { of: 'keys', prefix: 'shared/' } as const;
const put = { kind: 'kv-put', key: 'k', flags: 1n, value: bytes('v') } as const;
const ofCatalog = { verb: 'set', index: 0n } as const;
const query = {
  id: id(7),
  name: 'q',
  session: '',
  token: '',
  template: { type: '', regexp: '', removeEmptyTags: false },
  service: {
    service: 's',
    failover: { nearestN: 1, datacenters: ['dc2'], targets: [{ datacenter: 'dc2', peer: '' }] },
    onlyPassing: true,
    ignoreCheckIds: ['alive'],
    near: '',
    tags: ['v1'],
    nodeMeta: meta,
    serviceMeta: meta,
    connect: false,
  },
  dnsTtl: '1s',
};
const source = { kind: 'migration-source', source: { id: 'consul', timeline: 0, servers: ['a'] } } as const;
const step = {
  kind: 'migration-step',
  of: 'kv',
  prefix: 'moving/',
  phase: 'mirror',
  expectStep: 0,
  reason: 'why',
  overridden: ['gate'],
  fences: [],
} as const;
const follow = {
  kind: 'follow',
  home: 'dc2',
  cluster: 'c',
  bootstraps: false,
  feeds: [feed],
  makeLocal: [],
} as const;

/** What the samples need in the state. */
export const preparations: readonly Command[] = [
  { kind: 'catalog-register', node, skipNodeUpdate: false, service, checks: [alive] },
  { kind: 'session-create', session },
  { ...put, mode: { kind: 'plain' } },
  { kind: 'acl-policy-put', isNew: true, policy },
  { kind: 'acl-auth-method-put', method },
  source,
  follow,
];

/** These take no name, or only names that the gateway itself has made or stored. A restore has a test of its own. */
type WithoutNames =
  | 'restore'
  | 'restore-progress'
  | 'member-health'
  | 'collect-tombstones'
  | 'conflict-replay'
  | 'conflict-mark'
  | 'conflict-drop'
  | 'acl-expire'
  | 'copy-ages'
  | 'copy-sweep';

export const samples: { readonly [K in Exclude<Command['kind'], WithoutNames>]: Command } = {
  'kv-put': { ...put, mode: { kind: 'acquire', session: session.id } },
  'kv-delete': { kind: 'kv-delete', key: 'k' },
  'kv-delete-tree': { kind: 'kv-delete-tree', prefix: 'k' },
  txn: {
    kind: 'txn',
    ops: [
      kvOp('set', 'first', '1'),
      kvOp('get-or-empty', 'missing'),
      kvOp('set', 'second', '2'),
      { kind: 'node', ...ofCatalog, node },
      { kind: 'service', ...ofCatalog, service },
      { kind: 'check', ...ofCatalog, check: alive },
    ],
  },
  'session-create': { kind: 'session-create', session: { ...session, id: id(8) } },
  'session-destroy': { kind: 'session-destroy', id: session.id },
  'lock-intent': { kind: 'lock-intent', session: session.id, key: 'k' },
  'catalog-register': {
    kind: 'catalog-register',
    node,
    skipNodeUpdate: false,
    service: { ...service, id: 'other' },
    checks: [{ ...alive, checkId: 'other' }],
  },
  'catalog-deregister': { kind: 'catalog-deregister', node: 'n1', serviceId: 's', checkId: '' },
  'coordinate-update': { kind: 'coordinate-update', coordinate },
  'attached-node': {
    kind: 'attached-node',
    op: 'attach',
    generation: 1,
    entries: {
      node: { ...node, id: id(9), node: 'host' },
      services: [{ ...service, node: 'host' }],
      checks: [{ ...alive, node: 'host' }],
    },
    health: check('host', 'serfHealth', 'passing'),
    retagged: [],
  },
  local: {
    kind: 'local',
    puts: [{ kind: Kind.agentService, key: 's', value: encodeValue(service) }],
    deletes: [],
    catalog: [
      {
        kind: 'catalog-register',
        node,
        skipNodeUpdate: true,
        service: { ...service, id: 'own' },
        checks: [],
      },
    ],
  },
  'prepared-query-put': { kind: 'prepared-query-put', query, isNew: true },
  'prepared-query-delete': { kind: 'prepared-query-delete', id: query.id },
  'mirror-apply': {
    kind: 'mirror-apply',
    source: 'consul',
    timeline: 0,
    cursors: {},
    records: [
      { kind: Kind.kv, key: 'gone', stamp: 5, born: 0, value: null, ix: null },
      {
        kind: Kind.kv,
        key: 'copied',
        stamp: 5,
        born: 5,
        value: encodeKv({ flags: 0n, lockIndex: 0, session: '', value: bytes('v') }),
        ix: null,
      },
    ],
  },
  'zone-delegate': { kind: 'zone-delegate', prefix: 'eu/', toNodeId: id(10), reason: 'why' },
  'zone-place': { kind: 'zone-place', prefix: 'eu/', toNodeId: id(10) },
  'zone-takeover': { kind: 'zone-takeover', prefix: 'eu/', reason: 'why' },
  'group-create': {
    kind: 'group-create',
    group: {
      id: id(11),
      name: 'eu',
      region: 'eu',
      size: 3,
      seats: [{ nodeId: id(10), name: 'eu-1', seatId: '0'.repeat(32) }],
      ballot: 0,
      leaderId: '',
    },
  },
  'group-dissolve': { kind: 'group-dissolve', id: id(11), toNodeId: id(10) },
  'group-resize': { kind: 'group-resize', id: id(11), size: 5 },
  'migration-step': step,
  'migration-forget': { kind: 'migration-forget', of: 'kv', prefix: 'moving/', expectStep: 0 },
  'migration-source': { ...source, source: { ...source.source, timeline: 1 } },
  'migration-acl-pause': { kind: 'migration-acl-pause', id: 'pause', isOn: true },
  share: { kind: 'share', stop: false, keys: ['ours/'], services: ['web'], acl: false },
  follow: { ...follow, feeds: [{ of: 'keys', prefix: 'theirs/' }] },
  unfollow: { kind: 'unfollow', home: 'dc2', feeds: [feed] },
  'copy-write': {
    kind: 'copy-write',
    home: 'dc2',
    cluster: 'c',
    feed,
    changes: [{ key: 'shared/gone', value: null }],
  },
  'acl-token-put': { kind: 'acl-token-put', isNew: true, token: { ...token, policies: links } },
  'acl-policy-put': { kind: 'acl-policy-put', isNew: false, policy: { ...policy, description: 'new' } },
  'acl-role-put': {
    kind: 'acl-role-put',
    isNew: true,
    role: { id: id(12), name: 'r', description: 'd', policies: links, ...grants },
  },
  'acl-auth-method-put': { kind: 'acl-auth-method-put', method: { ...method, name: 'other' } },
  'acl-binding-rule-put': { kind: 'acl-binding-rule-put', isNew: true, rule },
  'acl-delete': { kind: 'acl-delete', table: 'policy', id: policy.id },
  'acl-bootstrap': {
    kind: 'acl-bootstrap',
    accessorId: id(13),
    secretId: id(14),
    createTime: token.createTime,
    by: 'request',
    resetIndex: 0,
  },
  'acl-take-over': {
    kind: 'acl-take-over',
    isFirst: true,
    isLast: true,
    policies: [policy],
    roles: [{ id: id(12), name: 'r', description: 'd', policies: [policy.id], ...grants }],
    tokens: [{ ...token, policies: [policy.id] }],
    methods: [method],
    rules: [rule],
  },
  'acl-seal': { kind: 'acl-seal', secrets: [{ table: 'auth-method', id: 'm', text: 'sealed' }] },
};
