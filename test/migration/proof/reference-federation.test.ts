import { Resolver } from 'node:dns/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, describe, expect, test } from '@jest/globals';
import type { StatusBody } from '../../../migration/status.ts';
import { must } from '../../../src/kernel/assert.ts';
import { build, buildMsMax, describeBuiltBy, programs } from '../../clients/programs/build.ts';
import { RunningCommand } from '../../clients/support/running-command.ts';
import { describeBrowser, startBrowser } from '../../support/browser.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { describeWithTool } from '../../support/tools.ts';
import { AclLedger } from './acl-ledger.ts';
import { shortQueries } from '../../support/patience.ts';

const names = ['dc1', 'dc2', 'dc3'];
/** Debian's Prometheus is built without the discovery through Consul. */
const prometheusBin =
  process.env['PROMETHEUS_BIN'] ?? 'a Prometheus with consul_sd_configs in PROMETHEUS_BIN';
const stepMsMax = 900_000;
/**
 * The watches of replication go on at Consul for up to 48 s after the cutover. If their gateway restarts, the gate `consul-servers`
 * cannot tell them from a client's. It sees them within an interval of Consul's metrics, and clears a minute later.
 */
const lastWatchesMs = 125_000;

const serversOf = ({ servers }: ReferenceFleet, name: string): readonly Machine[] =>
  servers.filter(({ datacenter }) => datacenter === name);
const firstOf = (fleet: ReferenceFleet, name: string): Machine => must(serversOf(fleet, name)[0]);

// Each datacenter has a key `app/db`, a lock `app/leader` and a service `web` of its own. Host web-N is in datacenter dcN.
describeRealConsul('a federation with a group and a light agent in each of three datacenters', () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  let advice = '';
  const sessions = new Map<string, string>();
  const ledgers = new Map<string, AclLedger>();
  const started: RunningCommand[] = [];
  const hostOf = (name: string): Machine => consul.machine(name.replace('dc', 'web-'));
  const migrate = (name: string, ...args: string[]) => fleet.run(['migrate', ...args], firstOf(fleet, name));
  /** A status shows no figures for a side that has not responded within seconds. */
  const untilStatus = (name: string, rows: RegExp): Promise<void> =>
    eventually(async () => {
      expect(await migrate(name, 'status')).toMatch(rows);
      return true;
    }, 60_000);
  const start = (program: string, args: readonly string[]): RunningCommand => {
    const command = new RunningCommand(program, args, { CONSUL_HTTP_TOKEN: consul.tokens.app }, 120_000);
    started.push(command);
    return command;
  };
  const expectOwnData = async (name: string): Promise<void> => {
    const { api } = hostOf(name);
    expect((await api.get('/v1/kv/app/db?raw')).text).toBe(`db.${name}`);
    expect(await api.json('/v1/kv/app/leader')).toMatchObject([{ Session: sessions.get(name) }]);
  };
  /** Restarts a gateway of dc3 while those of the other datacenters are silent, and runs `work` there. */
  const restartedInCut = async (work: (server: Machine) => Promise<void>): Promise<void> => {
    const server = must(serversOf(fleet, 'dc3')[2]);
    const others = [...serversOf(fleet, 'dc1'), ...serversOf(fleet, 'dc2')];
    await server.terminate();
    for (const each of others) each.signal('SIGSTOP');
    try {
      await server.restart();
      await eventually(async () => (await server.api.get('/v1/kv/app/db')).status === 200);
      await work(server);
    } finally {
      for (const each of others) each.signal('SIGCONT');
    }
    await fleet.untilWhole();
    await eventually(async () => (await server.api.get('/v1/kv/app/db?dc=dc1')).status === 200);
  };
  afterAll(async () => {
    await Promise.all([...ledgers.values()].map((ledger) => ledger.stop()));
    await Promise.all(started.map((command) => command.end()));
    await fleet?.close();
    await consul?.close();
  }, 120_000);

  test(
    'is migrated, and keeps the migration token until the last datacenter has finished',
    async () => {
      const layout = 'three datacenters';
      consul = await ReferenceFleet.start({
        system: 'consul',
        serverConfig: shortQueries,
        layout,
        hosts: ['eu', 'us', 'ap'],
      });
      for (const name of names)
        await eventually(
          async () => (await hostOf('dc1').api.put(`/v1/kv/app/db?dc=${name}`, `db.${name}`)).text === 'true',
        );
      fleet = await ReferenceFleet.start({ source: consul, layout });
      for (const name of names) ledgers.set(name, new AclLedger(must(serversOf(fleet, name)[1]).api, name));
      hostOf('dc1').write('z-stale.json', '{ "discovery_max_stale": "1h" }');
      await Promise.all(names.map((name) => migrate(name, 'run', '-to=local-reads')));
      await untilStatus('dc2', /^dc2 +local-reads .* 1 +no\s+dc1 +local-reads .* 1 +no\s+dc3 +local-reads /m);
      await Promise.all(names.map((name) => fleet.swap(hostOf(name))));
      await Promise.all(names.map((name) => migrate(name, 'run', '-to=cutover', '-evidence=2s', '-yes')));
      const cutoverMs = performance.now();
      for (const name of names) {
        const { api } = hostOf(name);
        const { ID } = await api.json<{ ID: string }>('/v1/session/create', {});
        expect((await api.put(`/v1/kv/app/leader?acquire=${ID}`, name)).text).toBe('true');
        sessions.set(name, ID);
      }
      for (const name of names) {
        if (name === 'dc3') await delay(Math.max(0, cutoverMs + lastWatchesMs - performance.now()));
        advice = await migrate(name, 'finish', '-yes', `-from=${firstOf(consul, name).url}`);
        expect(advice).toContain(
          name === 'dc3' ? 'Delete the migration token now' : 'Keep the migration token',
        );
        if (name !== 'dc1') continue;
        await restartedInCut(async ({ api }) => {
          for (const path of ['kv/lost?dc=dc1', 'kv/lost?dc=dc2', 'acl/token'])
            expect([path, (await api.put(`/v1/${path}`, '{}')).status]).toEqual([path, 500]);
        });
      }
      await Promise.all(consul.servers.map((server) => server.kill()));
      await untilStatus('dc1', /(^dc\d +final .* yes +finished$\n?){3}/m);
    },
    stepMsMax,
  );

  test(
    'has every acknowledged change of tokens and policies in every datacenter, with all Consuls off',
    async () => {
      await restartedInCut(async ({ api }) =>
        expect((await api.json<string[]>('/v1/catalog/datacenters')).toSorted()).toEqual(names),
      );
      await Promise.all([...ledgers.values()].map((ledger) => ledger.stop()));
      for (const [name, ledger] of ledgers) {
        for (const entries of Object.values(ledger.entries))
          expect([...entries.values()]).toEqual(expect.arrayContaining(['changed', null]));
        await eventually(async () => {
          expect(await ledger.broken('local', hostOf(name).api)).toEqual([]);
          for (const other of names) expect(await ledger.broken('global', hostOf(other).api)).toEqual([]);
          return true;
        });
      }
    },
    stepMsMax,
  );

  test(
    'follows the services of all others with the commands and the setting that finish has printed',
    async () => {
      const [share = [], follow = []] = [...advice.matchAll(/^ {2}grapevine (.*)$/gm)].map(([, line]) =>
        must(line).split(' '),
      );
      await fleet.run(share, firstOf(fleet, 'dc1'));
      const early = await fleet.command(follow, firstOf(fleet, 'dc3'));
      expect(early).toMatchObject({
        code: 1,
        stdout: expect.stringMatching(/^services +dc1 /m),
        stderr: expect.stringMatching(/1 of 2 datacenters.*\n {2}dc2: .*"grapevine share -services"/),
      });
      for (const command of [share, follow])
        await Promise.all(names.map((name) => fleet.run(command, firstOf(fleet, name))));
      // Only web-1 has the setting so far. A copy has no check output.
      const isFromCopy = async (name: string): Promise<boolean> => {
        const path = '/v1/health/service/web?dc=dc3';
        const [instance] = await hostOf(name).api.json<{ Checks: { Output: string }[] }[]>(path);
        return must(instance).Checks.every(({ Output }) => Output === '');
      };
      await eventually(() => isFromCopy('dc1'));
      expect(await isFromCopy('dc2')).toBe(false);
      for (const server of serversOf(fleet, 'dc3')) {
        server.write('z-advice.hcl', must(/^ {2}(\w+ = .*)$/m.exec(advice)?.[1]));
        await server.terminate();
        await server.restart();
        await fleet.untilWhole();
      }
      const overwrite = await fleet
        .run(['share', '-keys=app/'])
        .then(() => fleet.command(['follow', 'dc1', '-keys=app/', '-prune'], firstOf(fleet, 'dc3')));
      expect([overwrite.code, overwrite.stderr]).toEqual([1, expect.stringContaining('hold locks')]);
      for (const name of names) await eventually(() => expectOwnData(name).then(() => true));
    },
    stepMsMax,
  );

  test(
    'survives the loss of a server in another datacenter',
    async () => {
      const [near, far] = [hostOf('dc1'), hostOf('dc2')];
      await firstOf(fleet, 'dc2').kill();
      await eventually(async () => (await near.api.put('/v1/kv/after?dc=dc2', 'new')).text === 'true');
      expect((await near.api.get('/v1/kv/app/db?raw&dc=dc2')).text).toBe('db.dc2');
      await eventually(async () => (await far.api.get('/v1/kv/after?raw')).text === 'new');
      await eventually(async () =>
        (await near.api.get('/v1/health/service/web?passing&stale&dc=dc2')).text.includes('"web-2"'),
      );
      expect((await far.api.get('/v1/health/service/web?passing&dc=dc1')).text).toContain('"web-1"');
    },
    stepMsMax,
  );

  test(
    'answers health, DNS and failover queries at a host of a datacenter that is cut off',
    async () => {
      const host = hostOf('dc3');
      const app = host.client(consul.tokens.app);
      await firstOf(fleet, 'dc1').api.json('/v1/catalog/register', {
        Node: 'db-1',
        Address: '192.0.2.1',
        Service: { Service: 'db' },
      });
      const query = { Name: 'db', Service: { Service: 'db', Failover: { Datacenters: ['dc2', 'dc1'] } } };
      await host.api.ask('POST', '/v1/query', JSON.stringify(query));
      await eventually(async () =>
        (await app.get('/v1/catalog/services?dc=dc1&stale')).text.includes('"db"'),
      );
      // To dc3, stopped processes look like a WAN that drops all packets.
      const others = [...serversOf(fleet, 'dc1'), ...serversOf(fleet, 'dc2').slice(1)];
      for (const server of others) server.signal('SIGSTOP');
      await eventually(
        async () =>
          Number((await app.get('/v1/health/service/web?dc=dc1&stale')).headers['x-consul-lastcontact']) >
          8000,
      );

      for (const path of [
        'health/service/web?passing',
        'health/service/web?cached',
        'catalog/service/web?',
      ]) {
        const { text, headers } = await app.get(`/v1/${path}&dc=dc1`);
        expect([text, headers['x-consul-knownleader']]).toEqual([
          expect.stringContaining('"web-1"'),
          'false',
        ]);
      }
      expect(await app.json('/v1/catalog/services?dc=dc1')).toMatchObject({ db: [], web: [] });
      const dns = new Resolver();
      dns.setServers([`${host.address}:8600`]);
      expect(await dns.resolve4('web.service.dc1.consul')).toEqual([hostOf('dc1').address]);
      expect(await dns.resolve4('db.query.consul')).toEqual(['192.0.2.1']);
      expect(await app.json('/v1/query/db/execute')).toMatchObject({
        Datacenter: 'dc1',
        Nodes: [{ Node: { Node: 'db-1' } }],
      });
      // The anonymous token sees nothing at home.
      expect(await firstOf(fleet, 'dc3').client().json('/v1/catalog/services?dc=dc1')).toEqual({});
      const { datacenters = [] } = JSON.parse(await migrate('dc3', 'status', '-json')) as StatusBody;
      expect(datacenters.map(({ name, state }) => [name, state?.phase])).toEqual([
        ['dc3', 'final'],
        ['dc1', undefined],
        ['dc2', undefined],
      ]);
    },
    stepMsMax,
  );

  describeBrowser('the UI there', describe, () => {
    test(
      'shows a row for each datacenter',
      async () => {
        const browser = await startBrowser();
        try {
          const page = await browser.newPage({ ignoreHTTPSErrors: true });
          await page.addInitScript(`sessionStorage.setItem('grapevine-token', '${fleet.tokens.root}')`);
          await page.goto(`${firstOf(fleet, 'dc3').url}/ui/migration`);
          for (const name of [/dc3 final .*yes finished/, /dc1 \? /, /dc2 \? /])
            await page.getByRole('row', { name }).waitFor({ timeout: 120_000 });
          expect(await page.getByRole('row', { name: /^dc\d / }).count()).toBe(3);
        } finally {
          await browser.close();
        }
      },
      stepMsMax,
    );
  });

  describeWithTool(prometheusBin, 'Prometheus at that host', () => {
    test(
      'discovers the instances of another datacenter, also after its restart',
      async () => {
        const host = hostOf('dc3');
        const discovery = { server: `${host.address}:8500`, datacenter: 'dc1', token: consul.tokens.app };
        // It must not scrape what it finds.
        const relabel_configs = [{ action: 'drop', source_labels: ['__address__'], regex: '.*' }];
        const scrape_configs = [{ job_name: 'dc1', consul_sd_configs: [discovery], relabel_configs }];
        host.write('prometheus/config.yml', JSON.stringify({ scrape_configs }));
        const directory = join(host.directory, 'prometheus');
        for (let run = 0; run < 2; run++) {
          const prometheus = start(prometheusBin, [
            `--config.file=${directory}/config.yml`,
            `--storage.tsdb.path=${directory}/data`,
            `--web.listen-address=${host.address}:9090`,
          ]);
          await eventually(async () => {
            const targets = await (await fetch(`http://${host.address}:9090/api/v1/targets`)).text();
            return ['web-1', 'db-1'].every((node) => targets.includes(`"__meta_consul_node":"${node}"`));
          });
          expect(prometheus.stderr).toContain('Server is ready');
          await prometheus.end();
        }
      },
      stepMsMax,
    );
  });

  describeBuiltBy('go', 'consul-template at that host', (directory) => {
    test(
      'renders the instances of another datacenter, also after its restart',
      async () => {
        await build(
          join(programs, 'go'),
          'go',
          'build',
          '-o',
          directory,
          'github.com/hashicorp/consul-template',
        );
        const host = hostOf('dc3');
        host.write(
          'templates/web',
          '{{ range services "@dc1" }}{{ .Name }},{{ end }}{{ range service "web@dc1" }}{{ .Node }};{{ end }}',
        );
        const template = `-template=${host.directory}/templates/web:${directory}/web.conf`;
        for (let run = 0; run < 2; run++) {
          const command = start(join(directory, 'consul-template'), [
            '-dry',
            `-consul-addr=${host.url}`,
            template,
          ]);
          await command.untilPrinted('web-1;');
          expect(command.stdout).toContain('db,web,web-1;');
          await command.end();
        }
      },
      buildMsMax,
    );
  });

  test('still has its own key and its lock there', async () => {
    await expectOwnData('dc3');
    expect((await hostOf('dc3').api.get('/v1/kv/app/leader?raw')).text).toBe('dc3');
  });

  test(
    'shows the instances of a datacenter as critical once its last server has left',
    async () => {
      const { api } = hostOf('dc3');
      for (const server of [...serversOf(fleet, 'dc1'), ...serversOf(fleet, 'dc2').slice(1)])
        server.signal('SIGCONT');
      await eventually(async () => {
        const members = await firstOf(fleet, 'dc3').api.json<{ Name: string; Status: number }[]>(
          '/v1/agent/members?wan=1',
        );
        return members.filter(({ Name, Status }) => Name.endsWith('.dc1') && Status === 1).length === 3;
      });
      for (const server of serversOf(fleet, 'dc1')) await fleet.run(['leave', '-force'], server);
      await eventually(async () => (await api.get('/v1/health/service/db?passing&dc=dc1')).text === '[]');
      expect(await api.json('/v1/query/db/execute')).toMatchObject({ Nodes: [] });
    },
    stepMsMax,
  );
});
