import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { describeWithTool } from '../../support/tools.ts';
import { InPlaceSite } from './site.ts';

/** Debian's Prometheus is built without the discovery through Consul. */
const program = process.env['PROMETHEUS_BIN'] ?? 'a Prometheus with consul_sd_configs in PROMETHEUS_BIN';
const names = Array.from({ length: 240 }, (_, n) => `job-${n}`);

describeRealConsul('a site with the default limit of 200 connections', () => {
  const ends: (() => unknown)[] = [];
  afterAll(() => Promise.all(ends.map((end) => end())));

  describeWithTool(program, 'and a Prometheus that watches 240 services over HTTPS', () => {
    test('sees every change in every phase, while the clients of its machine keep their locks and writes', async () => {
      const site = await InPlaceSite.start({ serverConfig: { limits: { http_max_conns_per_client: 200 } } });
      ends.push(() => site.close());
      const { machine, api } = site.servers[0];
      let version = 0;
      async function changeAll(): Promise<void> {
        version += 1;
        for (let from = 0; from < names.length; from += 60) {
          const services = names
            .slice(from, from + 60)
            .map((name) => ({ Service: name, ID: name, Tags: [`v${version}`] }));
          const ops = services.map((Service) => ({ Service: { Verb: 'set', Node: 'jobs', Service } }));
          await site.servers[1].machine.client(site.fleet.tokens.root).json('/v1/txn', ops);
        }
      }
      await api.json('/v1/catalog/register', { Node: 'jobs', Address: '192.0.2.1' });

      const tls_config = { ca_file: site.fleet.caFile, server_name: must(machine.servername) };
      const source = {
        server: new URL(machine.url).host,
        scheme: 'https',
        token: site.fleet.tokens.root,
        tls_config,
      };
      const consul_sd_configs = [{ ...source, services: names, refresh_interval: '1s' }];
      // Nothing is scraped.
      const job = { job_name: 'site', consul_sd_configs, relabel_configs: [{ action: 'drop' }] };
      const [cwd, address] = [join(machine.directory, '..'), `${machine.address}:9090`];
      writeFileSync(join(cwd, 'prometheus.yml'), JSON.stringify({ scrape_configs: [job] }));
      const prometheus = spawn(program, [`--web.listen-address=${address}`], { cwd, stdio: 'ignore' });
      ends.push(() => prometheus.kill('SIGKILL'));
      async function expectAllSeen(): Promise<void> {
        await changeAll();
        await eventually(async () => {
          const targets = await (await fetch(`http://${address}/api/v1/targets`)).text();
          return targets.split(`",v${version},"`).length - 1 === names.length;
        });
        await site.expectUnharmed();
      }
      await expectAllSeen();

      await site.run(['migrate', 'init', `-out=${site.out}`]);
      await Promise.all(site.servers.map((server) => server.startGateway()));
      for (const server of site.servers) await server.move('-take-ports');
      await expectAllSeen();
      for (const phase of ['mirror', 'dual', 'shadow', 'local-reads', 'cutover']) {
        await site.migrate(phase);
        await expectAllSeen();
      }
      await site.run(['migrate', 'finish', '-yes']);
      await expectAllSeen();
      expect((await api.put('/v1/kv/app/last', '')).status).toBe(200);
    }, 900_000);
  });
});
