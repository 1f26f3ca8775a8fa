// A large Consul, made up but shaped like those that their operators describe. Everything follows from the scale.

import { createHash, hash } from 'node:crypto';
import { someAtOnce } from '../../migration/ports/some-at-once.ts';
import { batchesOf } from '../../src/kernel/batches.ts';
import type { FleetClient } from '../../test/support/fleet-client.ts';

const atScale1 = {
  nodes: 500,
  services: 200,
  instances: 3000,
  /** Instances of the service `big`. */
  big: 300,
  /** Keys in one folder, as Vault has them. */
  flat: 15_000,
  leases: 7000,
  config: 8000,
  tokens: 1000,
  policies: 100,
  locks: 200,
};

export const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
const hex = (seed: string): string => hash('sha256', seed);
const uuid = (seed: string): string =>
  hex(seed).replace(/(.{8})(.{4})(.{4})(.{4})(.{12}).*/, '$1-$2-$3-$4-$5');
const noise = (seed: number, outputLength: number): Buffer =>
  createHash('shake128', { outputLength }).update(String(seed)).digest();

export class LargeData {
  readonly scale: number;
  readonly size: typeof atScale1;
  /** By key, the session that holds its lock. */
  readonly holders = new Map<string, string>();

  constructor(scale: number) {
    this.scale = scale;
    const sizes = Object.entries(atScale1).map(([name, count]) => [name, Math.ceil(count * scale)]);
    this.size = Object.fromEntries(sizes) as typeof atScale1;
  }

  readonly flatKey = (n: number): string => `vault/sys/token/id/h${hex(`token ${n}`)}`;
  readonly leaseKey = (n: number): string =>
    `vault/sys/expire/id/auth/role-${n % 12}/login/h${hex(`lease ${n}`)}`;
  readonly configKey = (n: number): string =>
    `config/svc-${n % this.size.services}/setting-${Math.floor(n / this.size.services)}`;
  readonly secret = (n: number): string => uuid(`secret ${n}`);

  node(n: number) {
    const Address = `10.${n >> 16}.${(n >> 8) & 255}.${n & 255}`;
    const Meta = { zone: `zone-${n % 3}`, rack: `rack-${n % 97}`, class: 'general-16', os: 'linux' };
    return {
      ID: uuid(`node ${n}`),
      Node: `host-${n}`,
      Address,
      TaggedAddresses: { lan: Address, wan: Address },
      Meta,
    };
  }

  nodeCheck(n: number, Status = 'passing', Output = 'alive and reachable') {
    const Node = `host-${n}`;
    return {
      Node,
      SkipNodeUpdate: true,
      Check: { Node, CheckID: 'host-alive', Name: 'Host is alive', Status, Output },
    };
  }

  /** The registration of an instance. Another `release` gives it another id, as a scheduler would. */
  instance(n: number, { release = '', Status = 'passing' } = {}) {
    const { Node, Address } = this.node(n % this.size.nodes);
    const [name, Port] = [this.#serviceOf(n), 20_000 + (n % 10_000)];
    const ID = `task-${uuid(`${n} ${release}`)}-${name}`;
    const Tags = ['http', 'metrics', 'env=prod', `route=${name}.example.test`];
    const commit = hex(name + release).slice(0, 40);
    const Meta = { version: `1.${n % 40}.0`, team: `team-${n % 25}`, commit, metrics_path: '/metrics' };
    const Output = `HTTP GET http://${Address}:${Port}/health: ${Status} `.padEnd(
      200,
      'db=up cache=up queue=up ',
    );
    const Check = {
      Node,
      CheckID: `service:${ID}`,
      Name: `${name} responds`,
      Type: 'http',
      ServiceID: ID,
      Status,
      Output,
    };
    return {
      Node,
      Address,
      SkipNodeUpdate: true,
      Service: { ID, Service: name, Address, Port, Tags, Meta },
      Check,
    };
  }

  /** Each service has one instance. The others go mostly to the first services. */
  #serviceOf(n: number): string {
    const { big, services } = this.size;
    if (n < big) return 'big';
    const skewed = Math.floor(services * (noise(n, 4).readUInt32BE() / 2 ** 32) ** 2);
    return `svc-${n - big < services ? n - big : skewed}`;
  }

  async fill(api: FleetClient): Promise<void> {
    const { size } = this;
    const each = (count: number, work: (n: number) => Promise<unknown>): Promise<void> =>
      someAtOnce(range(count), work, 32);
    const inTransactions = (
      count: number,
      per: number,
      operations: (n: number) => readonly object[],
    ): Promise<void> =>
      someAtOnce(
        [...batchesOf(range(count), per)],
        (some) => api.json('/v1/txn', some.flatMap(operations)),
        4,
      );
    const keys = (count: number, keyOf: (n: number) => string, bytes: number): Promise<void> =>
      inTransactions(count, 64, (n) => [
        { KV: { Verb: 'set', Key: keyOf(n), Value: noise(n, bytes).toString('base64') } },
      ]);
    await inTransactions(size.nodes, 32, (n) => [
      { Node: { Verb: 'set', Node: this.node(n) } },
      { Check: { Verb: 'set', Check: this.nodeCheck(n).Check } },
    ]);
    await each(size.instances, (n) => api.json('/v1/catalog/register', this.instance(n)));
    await keys(size.flat, this.flatKey, 400);
    await keys(size.leases, this.leaseKey, 600);
    await keys(size.config, this.configKey, 60);
    await each(size.policies, (n) =>
      api.json('/v1/acl/policy', {
        Name: `policy-${n}`,
        Rules:
          `service "svc-${n}" { policy = "write" }\nkey_prefix "config/svc-${n}/" { policy = "read" }\n` +
          'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }',
      }),
    );
    await each(size.tokens, (n) =>
      api.json('/v1/acl/token', {
        SecretID: this.secret(n),
        Policies: [{ Name: `policy-${n % size.policies}` }],
      }),
    );
    await each(size.locks, async (n) => {
      const session = {
        Name: `holder-${n}`,
        Node: `host-${n % size.nodes}`,
        TTL: '24h',
        Checks: [],
        NodeChecks: [],
      };
      const { ID } = await api.json<{ ID: string }>('/v1/session/create', session);
      const key = `locks/job-${n}/leader`;
      await api.putKey(`${key}?acquire=${ID}`, `holder-${n}`);
      this.holders.set(key, ID);
    });
  }
}
