import { aclKey } from '../../../src/state/acl/values.ts';
import type { Command } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Feed } from '../../../src/state/sharing/settings.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import type { Datacenter } from './world.ts';

export const keysOf = (prefix: string): Feed => ({ of: 'keys', prefix });

export function share(home: Datacenter, keys: readonly string[], acl = false): void {
  home.do({ kind: 'share', stop: false, keys, services: ['web'], acl });
}

export function bootstrap(home: Datacenter): void {
  const [accessorId, secretId] = [home.world.newId(), home.world.newId()];
  home.do({ kind: 'acl-bootstrap', by: 'request', accessorId, secretId, createTime: '', resetIndex: 0 });
}

export function addPolicy(home: Datacenter, rules = 'key "secret" { policy = "deny" }'): string {
  const id = home.world.newId();
  home.do({
    kind: 'acl-policy-put',
    isNew: true,
    policy: { id, name: id, description: '', rules, datacenters: [] },
  });
  return id;
}

/** Returns the accessor id. With `id`, that token is changed. */
export function putToken(
  home: Datacenter,
  policies: readonly string[],
  {
    id,
    local = false,
    authMethod = '',
  }: { readonly id?: string; readonly local?: boolean; readonly authMethod?: string } = {},
): string {
  const accessorId = id ?? home.world.newId();
  home.do({
    kind: 'acl-token-put',
    isNew: id === undefined,
    token: {
      accessorId,
      secretId: id === undefined ? `secret-${accessorId}` : '',
      description: '',
      policies: policies.map((each) => ({ id: each, name: '' })),
      roles: [],
      serviceIdentities: [],
      nodeIdentities: [],
      templatedPolicies: [],
      local,
      authMethod,
      createTime: '',
      expirationTime: '',
      expiresMs: 0,
      legacyType: '',
      legacyRules: '',
    },
  });
  return accessorId;
}

export function has(view: ReadView, table: 'token' | 'policy', id: string): boolean {
  return Boolean(view.get(Kind.acl, aclKey(table, id))?.value);
}

export function register(
  home: Datacenter,
  node: string,
  service: string,
  status = 'passing',
  output = '',
): void {
  home.do({
    kind: 'catalog-register',
    skipNodeUpdate: false,
    node: { id: '', node, address: '192.0.2.1', taggedAddresses: null, meta: null },
    service: {
      node,
      id: 'app',
      service,
      tags: [],
      address: '',
      taggedAddresses: null,
      port: 80,
      meta: null,
      weights: { passing: 1, warning: 1 },
      enableTagOverride: false,
      extra: '',
    },
    checks: [
      {
        node,
        checkId: 'up',
        name: 'up',
        status,
        notes: '',
        output,
        serviceId: 'app',
        serviceName: service,
        serviceTags: [],
        type: '',
        definition: '',
      },
    ],
  });
}

/** Returns the command that restores the present state. */
export function backUp({ view }: Datacenter): Extract<Command, { kind: 'restore' }> {
  const archive = new MemoryStore();
  archive.transact(() => {
    for (const kind of view.kinds()) for (const row of view.range(kind, '', undefined)) archive.put(row);
  });
  return { kind: 'restore', archive, ownNode: '', archiveNode: '' };
}
