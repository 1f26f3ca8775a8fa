import { setTimeout as sleep } from 'node:timers/promises';
import { instance, range, sets, type Site, valueOf } from './site.ts';

export interface Operation {
  /** `n` is new with each call. `client` counts from 0. */
  (site: Site, n: number, client: number): Promise<unknown>;
  /** One client makes it, in place of four. */
  readonly isAlone?: true;
}

export type Operations = Readonly<Record<string, Operation>>;

const alone = (operation: Operation): Operation => Object.assign(operation, { isAlone: true as const });
const filtered = (path: string, filter: string): string => `${path}?filter=${encodeURIComponent(filter)}`;
const token = { Policies: [{ Name: 'breadth' }] };

function reads(verb: string): Operation {
  return (site, _, client) =>
    site.put(
      'txn',
      range(64).map((at) => ({ KV: { Verb: verb, Key: `few/${(at + client) % 10}` } })),
    );
}

function ofCatalog(size: 'small' | 'large', nodes: number, changed: number): Operations {
  const count = nodes.toLocaleString('en');
  const service = `health/service/${size}0`;
  // A gateway keeps its last response, so each list is also timed after a change.
  const list = (name: string, path: string): Operations => ({
    [name]: (site) => site.get(path),
    [`${name}, after a change`]: alone(async (site, n) => {
      await site.put('catalog/register', instance(changed, n));
      await site.get(path);
    }),
  });
  return {
    ...list(`${count} nodes`, 'catalog/nodes'),
    ...list(`${count} checks`, 'health/state/any'),
    ...list(`services of ${count} nodes`, 'catalog/services'),
    ...list(`health of a ${size} service`, service),
    [`a new filter on ${count} nodes`]: (site, n) =>
      site.get(filtered('catalog/nodes', `Meta.rack == "r3" and Node != "x${n}"`)),
    [`a new filter on a ${size} service`]: (site, n) =>
      site.get(filtered(service, `Service.Meta.shard == "s3" and Node.Node != "x${n}"`)),
    [`one of ${count} nodes`]: (site, n) => site.get(`catalog/node/host${n % nodes}`),
    [`prepared query of a ${size} service`]: (site) => site.get(`query/${size}/execute`),
    [`DNS, A of a ${size} service`]: (site) => site.resolver.resolve4(`${size}0.service.consul`),
    [`register one of ${count} nodes`]: (site, n) => site.put('catalog/register', instance(n % nodes, n)),
  };
}

/** With 50 nodes and a few keys. */
export const onSmallSite: Operations = {
  'command: members': alone((site) => site.command('members')),
  'command: kv get': alone((site) => site.command('kv', 'get', 'few/1')),
  'command: kv import, 10 keys': alone((site, n) => site.importKeys(10, n)),
  'GET of 100 B': (site, n) => site.get(`kv/few/${n % 10}`),
  'GET of 256 KiB': (site) => site.get('kv/wide/0'),
  'PUT of 100 B': (site, n, client) => site.put(`kv/put/${client}`, valueOf(n)),
  'PUT of 256 KiB': (site, n, client) => site.put(`kv/put/${client}`, valueOf(n, 256 * 1024)),
  'transaction, 64 sets of 100 B': (site, n, client) => site.put('txn', sets(`txn/${client}/`, 64, n)),
  'transaction, 64 sets of 4 KiB': (site, n, client) => site.put('txn', sets(`txn/${client}/`, 64, n, 4096)),
  'transaction, 64 gets': reads('get'),
  'transaction, 64 get-trees': reads('get-tree'),
  'acquire and release a lock': async (site, n, client) => {
    for (const verb of ['acquire', 'release'])
      await site.put(`kv/locks/${client}?${verb}=${site.sessions[client]}`, `${n}`);
  },
  'create and destroy a session': async (site) =>
    site.put(`session/destroy/${(await site.create('session/create', { TTL: '60s' })).ID}`),
  'renew a session': (site, _, client) => site.put(`session/renew/${site.sessions[client]}`),
  'TTL check, same status': (site, _, client) => site.put(`agent/check/pass/beat${client}`),
  'TTL check, new status': alone((site, n) => site.put(`agent/check/${n % 2 ? 'pass' : 'warn'}/beat0`)),
  'create a token': (site) => site.put('acl/token', token),
  'read a token': (site) => site.get(`acl/token/${site.accessorId}`),
  'metrics for Prometheus': (site) => site.get('agent/metrics?format=prometheus'),
  'agent/self': (site) => site.get('agent/self'),
  'DNS, SRV of a small service': (site) => site.resolver.resolveSrv('small0.service.consul'),
  ...ofCatalog('small', 50, 0),
};

/** With 5,000 nodes and 5,000 keys. */
export const onLargeSite: Operations = {
  'command: kv import, 1,000 keys': alone((site, n) => site.importKeys(1000, n)),
  'command: kv export, 5,000 keys': alone((site) => site.command('kv', 'export', 'many/')),
  '5,000 keys, after a change': alone(async (site, n) => {
    await site.put('kv/many/0/0', valueOf(n));
    await site.get('kv/many/?recurse');
  }),
  ...ofCatalog('large', 5000, 50),
  // An event goes on spreading after its response, so it is paced, and comes last.
  'fire an event': alone((site, n) => site.put('event/fire/deploy', `${n}`).then(() => sleep(50))),
};
