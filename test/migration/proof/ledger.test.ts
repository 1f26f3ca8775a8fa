import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import type { StatusBody } from '../../../migration/status.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Rng } from '../../sim/lib/rng.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { LedgerWriters } from './ledger-writers.ts';

/** A relayed key is read again after two seconds, in case its relay came after its deletion. */
const relayedMs = 3000;

describeRealConsul('a group of gateways beside a real Consul that has more parts than watches', () => {
  const writers = new LedgerWriters(new Rng('ledger'));
  let source: ReferenceFleet | undefined;
  let fleet: ReferenceFleet | undefined;
  afterAll(async () => {
    await fleet?.close();
    await source?.close();
  }, 120_000);

  async function differences({ name, api }: Machine, isCutOver = false): Promise<readonly string[]> {
    const { ledger } = writers;
    const shown = new Map(await writers.shownBy(api));
    // Until the rollback, the keeper holds at Consul every lock that was held in the cutover.
    if (isCutOver && name === source?.servers[0]?.name)
      for (const key of shown.keys()) if (key.endsWith('/held')) shown.delete(key);
    return [...new Set([...ledger.keys(), ...shown.keys()])]
      .filter((key) => ledger.get(key) !== shown.get(key))
      .map(
        (key) =>
          `${name}: ${key} is ${shown.has(key) ? (ledger.has(key) ? 'outdated' : 'extra') : 'missing'}`,
      );
  }

  async function untilEqual(isCutOver = false): Promise<void> {
    for (const server of [...must(source).servers, ...must(fleet).servers])
      await eventually(async () => (await differences(server, isCutOver)).length === 0, 30_000).catch(
        async () => expect(await differences(server, isCutOver)).toEqual([]),
      );
  }

  /** Once the lag says that the copier has everything, it may lack only new keys, which the audit finds. */
  async function expectHonestLag(): Promise<void> {
    const pausedMs = performance.now();
    let copier = '';
    await eventually(async () => {
      const sinceMs = performance.now() - pausedMs - relayedMs;
      const { runner, gateways } = await must(fleet?.servers[0]).api.json<StatusBody>(
        '/v1/grapevine/migration/status',
      );
      const tails = gateways.flatMap(({ status }) => status?.rules.flatMap(({ tail }) => tail ?? []) ?? []);
      copier = runner ?? '';
      const isCurrent = tails.length === 2 && tails.every(({ lagMs }) => (lagMs ?? Infinity) < sinceMs);
      return isCurrent && tails.every(({ parts }) => (parts?.polled ?? 0) > 0);
    }, 120_000);
    const found = await differences(must(fleet).machine(copier));
    expect(found.filter((each) => !/: data.* is missing$/.test(each))).toEqual([]);
  }

  test("both sides equal the writers' ledger at each pause, through cutovers and rollbacks, without an operator", async () => {
    const plain = { ports: { http: 8500 }, performance: { raft_multiplier: 1 } };
    source = await ReferenceFleet.start({
      system: 'consul',
      layout: 'one region',
      serversMax: 1,
      serverConfig: plain,
    });
    const consul = must(source.servers[0]);
    await writers.fill(consul.api);
    const group = (fleet = await ReferenceFleet.start({
      source,
      layout: 'one region',
      serverConfig: { migration: { limits: { connections: 16, lag: '30s', hold: '10s' } } },
      // Over plain HTTP every watch takes a connection.
      prepare: (server) => {
        const site = readFileSync(join(server.directory, 'x-site.json'), 'utf8');
        server.write('x-site.json', site.replace(consul.url, `http://${consul.address}:8500`));
      },
    }));
    const gateways = group.servers.map(({ api }) => api);
    const run = (phase: string): Promise<string> =>
      group.run(['migrate', 'run', `-to=${phase}`, '-evidence=2s', '-yes']);
    await group.run(['acl', 'set-agent-token', 'dns', source.tokens.dns]);
    await run('local-reads');

    for (let round = 0; round < 2; round++) {
      await writers.work([...gateways, consul.api, consul.api], Promise.resolve(), gateways);
      await expectHonestLag();
      await untilEqual();
      await group.run(['migrate', 'report', '-restart', '-reason=no more direct writes']);
      await writers.work(gateways, run('cutover'));
      await untilEqual(true);
      await writers.work(gateways, run('local-reads'));
      await expectHonestLag();
      await untilEqual();
    }
    expect(writers.refusalsMax).toBeLessThan(10);
  }, 900_000);
});
