import { Resolver } from 'node:dns/promises';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Gate } from '../../../../migration/gate.ts';
import { gateTable } from '../../../../migration/gates/table.ts';
import type { StepReport } from '../../../../migration/steps/step-coordinator.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { startConsulHost } from '../../../support/consul-host.ts';
import { FleetClient } from '../../../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../../../support/fleet-process.ts';
import { shortQueries } from '../../../support/patience.ts';
import {
  consulIsAtLeast,
  describeRealConsul,
  startRealConsul,
  type RealConsul,
} from '../../../support/real-consul.ts';
import { fleetFile } from '../../../support/reference/grapevine.ts';
import { until } from '../../../support/until.ts';
import { simulatedCases } from './in-simulator.ts';
import { runCommand } from '../../../support/agent-process.ts';
import { gatewayCommand } from '../../../support/gateway-process.ts';
import { mostGates } from '../../../support/skips.ts';

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const acl = { enabled: true, default_policy: 'deny' };
const rules = fleetFile('policies/migration.hcl');
const catalog = { kind: 'catalog' };

/** These need a second datacenter, or an auth method of a cloud. */
const testedElsewhere = {
  'node-names': 'test/migration/proof/node-names.test.ts',
  'no-other-datacenters': 'test/migration/proof/federation.test.ts',
  'acl-auth-methods': 'test/migration/once/acl-command.test.ts',
  'servers-swapped': 'test/migration/in-place/small-site.test.ts',
};

describeRealConsul('once the cause is gone, the remedy turns the gate green', () => {
  let consul: RealConsul;
  let there: FleetClient;
  let fleet: FleetProcess;
  let g1: FleetGateway;
  let api: FleetClient;
  let policy: string;
  let token: string;

  const start = async (config: object): Promise<void> => {
    fleet = await FleetProcess.start({
      regions: ['eu', 'eu'],
      config: {
        migration: { source: consul.url, token },
        acl: { ...acl, tokens: { default: master } },
        ...config,
      },
    });
    g1 = fleet.gateway('g1');
    api = new FleetClient(g1.agent.url, { token: master });
  };
  const step = (order: object): Promise<StepReport> =>
    api.json('/v1/grapevine/migration/step', { prefix: '', phase: 'cutover', ...order });
  const stepTo = async (...phases: readonly string[]): Promise<void> => {
    for (const phase of phases)
      for (const kind of ['kv', 'catalog'])
        await until(
          async () => (await step({ kind, phase, skip: mostGates, reason: 'test' })).result === 'done',
        );
  };
  const gate = async (name: string, order: object = {}): Promise<Gate> =>
    must((await step({ dryRun: true, ...order })).gates.find((each) => each.name === name));
  const turns = async (name: string, state: string, order: object = {}): Promise<void> => {
    await until(
      async () => (await gate(name, order)).state === state,
      state === 'green' ? 150_000 : 40_000,
    ).catch(() => undefined);
    expect([await gate(name, order)]).toEqual([expect.objectContaining({ state })]);
  };
  const grant = (Rules: string): Promise<unknown> =>
    there.json(`/v1/acl/policy/${policy}`, { Name: 'migration', Rules });
  const setToken = async (kind: string, Token: string): Promise<void> => {
    for (const each of fleet.gateways)
      expect(
        (await each.put(`/v1/agent/token/${kind}?token=${master}`, JSON.stringify({ Token }))).status,
      ).toBe(200);
  };
  const lacking =
    (narrower: string, order: object) =>
    async (name: string): Promise<void> => {
      await grant(narrower);
      await turns(name, 'red', order);
      await grant(rules);
      await turns(name, 'green', order);
    };

  beforeAll(async () => {
    const tokens = { master, default: master, agent: master };
    consul = await startRealConsul({
      config: {
        ...shortQueries,
        acl: { ...acl, tokens },
        connect: { enabled: true },
        translate_wan_addrs: true,
      },
    });
    there = new FleetClient(consul.url, { token: master });
    ({ ID: policy } = await there.json<{ ID: string }>('/v1/acl/policy', {
      Name: 'migration',
      Rules: rules,
    }));
    ({ SecretID: token } = await there.json<{ SecretID: string }>('/v1/acl/token', {
      Policies: [{ ID: policy }],
    }));
  });

  afterAll(async () => {
    api?.close();
    there?.close();
    await fleet?.close();
    await consul?.stop();
  });

  const cases: Readonly<Record<string, (name: string) => Promise<void>>> = {
    'source-datacenter': async (name) => {
      await start({ datacenter: 'other' });
      await turns(name, 'red', { phase: 'mirror' });
      api.close();
      await fleet.close();
      await start({});
      await turns(name, 'green', { phase: 'mirror' });
      await stepTo('mirror', 'dual', 'shadow', 'local-reads');
    },
    'consul-settings': async (name) => {
      await turns(name, 'red');
      for (const each of fleet.gateways) {
        const file = join(dirname(each.agent.dataDir), 'agent.json');
        writeFileSync(
          file,
          JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), translate_wan_addrs: true }),
        );
        await each.kill();
        await each.restart();
      }
      await turns(name, 'green', catalog);
      // The gateways have other ports than Consul.
      await resolveConsul(g1.agent.ports.dns);
      expect(await gate(name, catalog)).toMatchObject({
        state: 'red',
        detail: expect.stringContaining(`ports.http = ${consul.ports.http}`),
      });
      await turns(name, 'green');
    },
    'report-responses': async (name) => {
      const { SecretID } = await there.json<{ SecretID: string }>('/v1/acl/token', {});
      for (const secret of [SecretID, 'unknown'])
        for (let n = 0; n < 12; n++) {
          const path = `/v1/kv/a?token=${secret}`;
          expect([(await g1.get(path)).status, (await g1.put(path, '1')).status]).toEqual([403, 403]);
        }
      // Consul's ACLs refuse these, so they are no cause.
      expect(await gate(name)).toMatchObject({ state: 'green' });
    },
    'way-back-rights': lacking(`${rules}\nkey_prefix "app/" { policy = "read" }`, { prefix: 'app/' }),
    'access-control': lacking(rules.replace(/^acl\s*=.*/m, ''), {}),
    // A newer Consul says that it hides entries, so replication notices it.
    'catalog-readable': async (name) => {
      await there.json('/v1/catalog/register', {
        Node: 'db',
        Address: '127.0.0.9',
        Service: { Service: 'db' },
      });
      await lacking(
        `${rules}\nservice "db" { policy = "deny" }`,
        catalog,
      )(consulIsAtLeast('1.11') ? 'mirror-complete' : name);
    },
    'dns-token': async (name) => {
      await setToken('default', '');
      await setToken('dns', '');
      expect((await gate(name, catalog)).warns).toBe(true);
      await setToken('dns', master);
      expect((await gate(name, catalog)).warns).toBeUndefined();
    },
    'acl-verdicts': async (name) => {
      await g1.get('/v1/kv/a');
      await turns(name, 'red');
      await setToken('default', master);
      await turns(name, 'green');
    },
    'all-keys-copied': async (name) => {
      await there.put('/v1/kv/odd/%FF', '1');
      await turns(name, 'red');
      await there.ask('DELETE', '/v1/kv/odd/?recurse');
      await turns(name, 'green');
    },
    'no-service-mesh': async (name) => {
      const Service = {
        Service: 'web-proxy',
        Kind: 'connect-proxy',
        Port: 1,
        Proxy: { DestinationServiceName: 'web' },
      };
      await there.json('/v1/catalog/register', { Node: 'meshed', Address: '10.0.0.9', Service });
      await turns(name, 'red', catalog);
      await there.json('/v1/catalog/deregister', { Node: 'meshed' });
      await turns(name, 'green', catalog);
    },
    'no-client-agents': async (name) => {
      const host = await startConsulHost(consul, g1.agent.url, {
        acl: { ...acl, tokens: { default: master } },
      });
      try {
        await turns(name, 'red', catalog);
        await host.swap();
        await turns(name, 'green', catalog);
      } finally {
        await host.stop();
      }
    },
    'consul-servers': async (name) => {
      const final = { ...catalog, phase: 'final' };
      await stepTo('cutover');
      await until(async () =>
        resolveConsul(consul.ports.dns).then(async () => (await gate(name, final)).state === 'red'),
      );
      await turns(name, 'green', final);
    },
    'acl-write-pause': async (name) => {
      const dryRun = (): ReturnType<FleetGateway['cli']> => importAcls(consul.url, g1.agent.url);
      await fleet.gateway('g2').kill();
      expect(await dryRun()).toMatchObject({ code: 2, stderr: expect.stringContaining(`${name} is red`) });
      await fleet.gateway('g2').restart();
      await turns('gateways-act-on-this-step', 'green', { phase: 'final' });
      expect(await dryRun()).toMatchObject({ code: 0 });
    },
  };

  test.each(Object.entries(cases))('%s', (name, run) => expect(run(name)).resolves.toBeUndefined(), 300_000);

  test('every row of the table has such a test', () => {
    for (const [name, file] of Object.entries(testedElsewhere))
      expect(readFileSync(file, 'utf8')).toContain(name);
    const tested = [
      ...Object.keys({ ...cases, ...testedElsewhere }),
      ...simulatedCases.flatMap(({ gates }) => gates),
    ];
    expect(new Set(tested)).toEqual(new Set(gateTable.map(({ name }) => name)));
  });
});

function resolveConsul(port: number): Promise<unknown> {
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${port}`]);
  return resolver.resolve4('consul.service.consul');
}

function importAcls(from: string, to: string): ReturnType<typeof runCommand> {
  const [program, ...first] = gatewayCommand();
  return runCommand(program, [
    ...first,
    'migrate',
    'acl',
    '-dry-run',
    `-from=${from}`,
    `-to=${to}`,
    `-token=${master}`,
  ]);
}
