import assert from 'node:assert/strict';
import { Resolver } from 'node:dns/promises';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../src/kernel/assert.ts';
import { MachineClients } from '../../../test/migration/in-place/machine-clients.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import type { Machine, Site } from '../../../test/site/site.ts';
import { Observations, placeAt, type Place } from '../clients/observations.ts';
import { SharedKeys } from '../clients/shared-keys.ts';
import { electionsIn } from './losses.ts';

export const datacenters = ['dc1', 'dc2', 'dc3'];

const nextOf = (name: string): string =>
  must(datacenters[(datacenters.indexOf(name) + 1) % datacenters.length]);

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
  readonly CreateIndex: number;
}

/**
 * What uses a federation. Each machine has a writer and a lock. Each datacenter has the service `only-NAME`, and the prepared query
 * `next`, which fails over to the next datacenter. The machines of dc1 also have the clients that share keys. Requests may fail, but
 * must not get wrong responses.
 */
export class FederationClients {
  readonly #site: Site;
  readonly #local: readonly (readonly [Machine, MachineClients])[];
  readonly #crossed: (readonly [key: string, datacenter: string])[] = [];
  readonly #revoked: string[] = [];
  readonly #seen = new Observations();
  readonly #places: readonly Place[];
  readonly #shared = new SharedKeys(this.#seen, () => this.#places);

  constructor(site: Site) {
    this.#site = site;
    this.#local = site.machines.map((each) => [each, new MachineClients(each.name, each.api, 1000)]);
    this.#places = site.machines
      .filter(({ datacenter }) => datacenter === 'dc1')
      .map((machine) => placeAt(machine, site.tokens.app));
  }

  async start(): Promise<void> {
    // As in Consul's guide for DNS with ACLs.
    const Rules = ['node', 'service'].map((each) => `${each}_prefix "" { policy = "read" }`).join('\n');
    const primary = this.#first('dc1').api;
    await primary.json('/v1/acl/policy', { Name: 'dns', Rules });
    await primary.json('/v1/acl/token/00000000-0000-0000-0000-000000000002', { Policies: [{ Name: 'dns' }] });
    for (const name of datacenters) {
      const { api, address } = this.#first(name);
      await eventually(async () => (await api.json<string[]>('/v1/catalog/datacenters')).length === 3);
      await api.json('/v1/catalog/register', {
        Node: 'outside',
        Address: address,
        Service: { Service: `only-${name}` },
      });
      const Service = { Service: `only-${nextOf(name)}`, Failover: { Datacenters: [nextOf(name)] } };
      await api.ask('POST', '/v1/query', JSON.stringify({ Name: 'next', Service }));
    }
    await Promise.all(this.#local.map(([, clients]) => clients.start()));
    const home = must(this.#places.find(({ kind }) => kind === 'host'));
    await this.#shared.start(home, 400, this.#site.tokens.root);
  }

  /** `work` changes the indexes of dc1, so a `?cas=` with an earlier index may get `false`. */
  async whileIndexesChange(work: () => Promise<unknown>): Promise<void> {
    this.#shared.history.indexesMayChange = true;
    await work();
    this.#shared.history.indexesMayChange = false;
  }

  /** Stops the clients that share keys, and has Porcupine check their history. */
  async audit(checker: string): Promise<void> {
    await this.#seen.stop();
    writeFileSync(join(this.#site.logs, 'history.json'), await this.#shared.history.check(checker));
    await this.#expectNothingWrong('in the history of dc1');
  }

  async #expectNothingWrong(when: string): Promise<void> {
    this.#seen.allowElections(await electionsIn(this.#site.serversOf('dc1')));
    const { wrong, lostLocks, doubledLocks } = this.#seen;
    assert.deepEqual(
      [...wrong, ...lostLocks, ...doubledLocks],
      [],
      `what the clients that share keys got ${when}`,
    );
  }

  /** Between all datacenters: writes and reads with `?dc=`, the failover query, and a new global token, which is then revoked. */
  async expectFederated(when: string, { afterLoneRestart = false } = {}): Promise<void> {
    // The swap of a lone server has named this loss: for up to 3 minutes, another Consul may count its datacenter as offline.
    const writeMsMax = afterLoneRestart ? 200_000 : 60_000;
    const token = await this.createToken();
    for (const from of datacenters) {
      const { api } = this.#first(from);
      for (const to of datacenters) {
        const key = `crossed/${this.#crossed.length}`;
        await eventually(async () => (await api.json(`/v1/kv/${key}?dc=${to}`, key)) === true, writeMsMax);
        this.#crossed.push([key, to]);
      }
      const lost = await Promise.all(
        this.#crossed.map(async ([key, to]) => {
          const { text } = await api.get(`/v1/kv/${key}?raw&consistent&dc=${to}`);
          return text === JSON.stringify(key) ? [] : `${key} in ${to}: ${text}`;
        }),
      );
      assert.deepEqual(lost.flat(), [], `writes with ?dc=, as ${from} reads them ${when}`);
      await this.#expectFailover(from);
    }
    await this.revoke(token);
    for (const name of datacenters) {
      // A Consul that does not replicate tokens keeps this one for its `token_ttl` of 30 s.
      await eventually(async () => !(await this.#isValid(name, token.SecretID)), 60_000);
      await this.expectRevoked(name);
    }
    for (const [{ api, name }, clients] of this.#local)
      assert.deepEqual(
        [await clients.holdsLock(api), await clients.lostWrites(api)],
        [true, []],
        `the lock and the writes of ${name} ${when}`,
      );
    await this.#shared.untilRounds(2);
    await this.#expectNothingWrong(when);
    console.log(`No write or lock is lost, and no revocation undone, ${when}.`);
  }

  /** Returns a global token that every datacenter accepts. */
  async createToken(): Promise<Token> {
    const token = await this.#first('dc3').api.json<Token>('/v1/acl/token', { Policies: [{ Name: 'app' }] });
    for (const name of datacenters)
      await eventually(async () => {
        await this.#repairConsulReplication(name, token);
        return this.#isValid(name, token.SecretID);
      }, 60_000);
    return token;
  }

  /**
   * A secondary Consul lists the tokens at one server of the primary, and may fetch a new one from another server that lags. It then
   * reports the token as replicated, and lacks it until the next change of a token. That also happens without any gateway.
   */
  async #repairConsulReplication(datacenter: string, { AccessorID, CreateIndex }: Token): Promise<void> {
    const { api, system } = this.#first(datacenter);
    // The datacenter has no Consul any more.
    if (existsSync(system.path('etc/grapevine-finished'))) return;
    const { ReplicatedTokenIndex } = await api.json<{ ReplicatedTokenIndex: number }>('/v1/acl/replication');
    if (ReplicatedTokenIndex < CreateIndex) return;
    if (!(await api.get(`/v1/acl/token/${AccessorID}`)).text.includes('ACL not found')) return;
    console.log(`The Consul of ${datacenter} has skipped a token. Another token makes it replicate again.`);
    await this.#first('dc1').api.json('/v1/acl/token', {});
  }

  async revoke({ AccessorID, SecretID }: Token): Promise<void> {
    assert.equal((await this.#first('dc1').api.ask('DELETE', `/v1/acl/token/${AccessorID}`)).status, 200);
    this.#revoked.push(SecretID);
  }

  async expectRevoked(datacenter: string): Promise<void> {
    for (const secret of this.#revoked)
      assert.equal(await this.#isValid(datacenter, secret), false, `a revoked token in ${datacenter}`);
  }

  async expectDiscovery(from: string): Promise<void> {
    const { api, address } = this.#first(from);
    const resolver = new Resolver({ timeout: 3000, tries: 1 });
    resolver.setServers([`${address}:8600`]);
    for (const name of datacenters) {
      assert.equal((await api.json<unknown[]>(`/v1/health/service/only-${name}?dc=${name}&stale`)).length, 1);
      assert.deepEqual(await resolver.resolve4(`only-${name}.service.${name}.consul`), [
        this.#first(name).address,
      ]);
    }
    await this.#expectFailover(from);
  }

  async #expectFailover(from: string): Promise<void> {
    const found = await this.#first(from).api.json<{ Datacenter: string; Nodes: unknown[] }>(
      '/v1/query/next/execute',
    );
    assert.deepEqual([found.Datacenter, found.Nodes.length], [nextOf(from), 1]);
  }

  async #isValid(datacenter: string, secret: string): Promise<boolean> {
    const { status, text } = await this.#first(datacenter).api.get(`/v1/kv/app/none?token=${secret}`);
    assert.ok(status === 403 || status === 404, `${status} ${text}`);
    return status === 404;
  }

  #first(datacenter: string): Machine {
    return must(this.#site.serversOf(datacenter)[0]);
  }
}
