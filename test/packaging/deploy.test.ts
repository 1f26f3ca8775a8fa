import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { ConfigMap, Service } from 'kubernetes-types/core/v1.d.ts';
import type { DaemonSet, StatefulSet } from 'kubernetes-types/apps/v1.d.ts';
import { parse, parseAllDocuments } from 'yaml';
import { buildProgram } from '../../cli/main.ts';
import { metricNames } from '../../compat/agent/metric-texts/all.ts';
import { projectRoot } from '../support/agent-process.ts';
import { describeNeeding } from '../support/tools.ts';
import { gatewayCommand } from '../support/gateway-process.ts';

const root = projectRoot();
const deploy = join(root, 'deploy');
const textOf = (file: string): string => readFileSync(join(deploy, file), 'utf8');

let directory: string;

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'grapevine-deploy-'));
});

afterAll(() => rmSync(directory, { recursive: true }));

describe('the manifests for Kubernetes', () => {
  const documents = parseAllDocuments(
    ['grapevine', 'grapevine-agent', 'migration']
      .map((name) => textOf(`kubernetes/${name}.yaml`))
      .join('---\n'),
  ).map(
    (each) =>
      each.toJS() as {
        readonly apiVersion: string;
        readonly kind: string;
        readonly metadata: { readonly name: string };
      },
  );
  // oxlint-disable-next-line no-unnecessary-type-parameters -- the first test checks that they have these types
  const find = <T>(kind: string, name = 'grapevine'): T =>
    documents.find((each) => each.kind === kind && each.metadata.name === name) as T;
  const gateways = find<StatefulSet>('StatefulSet').spec;
  const pod = gateways?.template.spec;
  const container = pod?.containers[0];

  test('have the fields of the Kubernetes API, and no others', () => {
    const checks = documents.map((document, i) => {
      const file = document.apiVersion.includes('/') ? document.apiVersion : `core/${document.apiVersion}`;
      const types = join(root, 'node_modules/kubernetes-types', file);
      return `import type { ${document.kind} as T${i} } from ${JSON.stringify(types)};\nexport const v${i}: T${i} = ${JSON.stringify(document, null, 2)};`;
    });
    const file = join(directory, 'manifests.ts');
    writeFileSync(file, checks.join('\n'));
    const args = ['--noEmit', '--strict', '--skipLibCheck', '--ignoreConfig', '--module', 'preserve', file];
    const checked = spawnSync(join(root, 'node_modules/.bin/tsc'), args, { encoding: 'utf8' });
    expect(checked.stdout).toBe('');
    expect(checked.status).toBe(0);
  });

  test('start gateways with flags that exist and a configuration that is valid', async () => {
    const agent = (await buildProgram('agent')).commands.find((command) => command.name() === 'agent');
    const known = new Set(agent?.options.map((option) => `-${option.name()}`));
    const [command, ...flags] = container?.args ?? [];
    expect(command).toBe('agent');
    expect(flags.filter((flag) => !known.has(flag.replace(/=.*/, '')))).toEqual([]);

    const config = join(directory, 'config');
    mkdirSync(config);
    for (const [name, text] of Object.entries(find<ConfigMap>('ConfigMap').data ?? {})) {
      writeFileSync(join(config, name), text);
    }
    writeFileSync(
      join(config, 'encrypt.json'),
      JSON.stringify({ encrypt: Buffer.alloc(32).toString('base64') }),
    );
    const [program, ...before] = gatewayCommand();
    expect(execFileSync(program, [...before, 'validate', config], { encoding: 'utf8' })).toMatch(
      /^Configuration is valid!$/m,
    );
  });

  test('start light agents with flags that exist, and with each gateway by its own name', async () => {
    const swap = (await buildProgram('swap')).commands.find((command) => command.name() === 'swap');
    const known = new Set(swap?.options.map((option) => `-${option.name()}`));
    const [command, ...flags] =
      find<DaemonSet>('DaemonSet', 'grapevine-agent').spec?.template.spec?.containers[0]?.args ?? [];
    expect([command, ...flags.filter((flag) => !known.has(flag.replace(/=.*/, '')))]).toEqual(['swap']);
    expect(flags.filter((flag) => flag.includes(`.${gateways?.serviceName}.`))).toHaveLength(
      gateways?.replicas ?? 0,
    );
  });

  test('give the servers ACLs, and a Consul to migrate with files that are mounted', () => {
    const mountOf = (source: string): string | undefined => {
      const volume = pod?.volumes?.find(
        ({ configMap, secret }) => (configMap?.name ?? secret?.secretName) === source,
      );
      return container?.volumeMounts?.find(({ name }) => name === volume?.name)?.mountPath;
    };
    const read = ['grapevine', 'grapevine-migration']
      .filter((name) => container?.args?.includes(`-config-dir=${mountOf(name)}`))
      .flatMap((name) => Object.values(find<ConfigMap>('ConfigMap', name).data ?? {}));
    const secrets = mountOf('grapevine-consul');
    expect(read.map((text) => JSON.parse(text) as object)).toMatchObject([
      { acl: { enabled: true, default_policy: 'deny' } },
      {
        migration: {
          source: expect.any(Array),
          ca_file: `${secrets}/ca.pem`,
          token_file: `${secrets}/migration.token`,
        },
      },
    ]);
  });

  test('give the servers a place for temporary files, and let them find each other soon', () => {
    expect(container?.volumeMounts).toContainEqual({ name: 'tmp', mountPath: '/tmp' });
    expect(pod?.volumes).toContainEqual({ name: 'tmp', emptyDir: {} });
    expect(JSON.parse(find<ConfigMap>('ConfigMap').data?.['grapevine.json'] ?? '')).toMatchObject({
      retry_interval: '2s',
    });
  });

  test('name only ports, volumes and labels that are there', () => {
    const ports = new Set(container?.ports?.map(({ name }) => name));
    for (const name of ['grapevine', 'grapevine-gossip']) {
      const service = find<Service>('Service', name).spec;
      expect(service?.selector).toEqual(gateways?.template.metadata?.labels);
      const targets = service?.ports?.flatMap(({ targetPort }) =>
        targetPort === undefined ? [] : [targetPort],
      );
      expect(targets?.filter((target) => !ports.has(String(target)))).toEqual([]);
    }
    const volumes = [
      ...(pod?.volumes ?? []).map(({ name }) => name),
      ...(gateways?.volumeClaimTemplates ?? []).map(({ metadata }) => metadata?.name),
    ];
    expect(container?.volumeMounts?.map(({ name }) => name).toSorted()).toEqual(volumes.toSorted());
    expect(gateways?.serviceName).toBe('grapevine-gossip');
  });
});

describeNeeding(['systemd-analyze'], 'the unit of systemd', () => {
  test.each(['grapevine.service', 'grapevine-agent.service'])(
    '%s is one that systemd understands',
    (name) => {
      const unit = join(directory, name);
      // The program and its user need not be on this machine.
      const text = textOf(`systemd/${name}`)
        .replace(/^ExecStart=\S+/m, 'ExecStart=/bin/true')
        .replaceAll(/^(User|Group)=.*/gm, '$1=root');
      writeFileSync(unit, text);
      const checked = spawnSync('systemd-analyze', ['verify', '--man=no', unit], { encoding: 'utf8' });
      expect(checked.stderr.split('\n').filter((line) => line.includes(name))).toEqual([]);
    },
  );
});

describeNeeding(['systemd-analyze 250'], 'without a running unit', () => {
  test("systemd rates the exposure of the server's unit below 2 of 10", () => {
    const args = ['security', '--offline=true', '--threshold=20', join(deploy, 'systemd/grapevine.service')];
    const { status, stdout } = spawnSync('systemd-analyze', args, { encoding: 'utf8' });
    expect([status, stdout.trim().split('\n').at(-1)]).toEqual([0, expect.stringContaining('OK')]);
  });
});

interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

/** What dashboards and alerts ask Prometheus, by where it stands. */
function expressionsOf(): ReadonlyMap<string, string> {
  const expressions = new Map<string, string>();
  for (const name of ['fleet', 'migration']) {
    const { panels } = JSON.parse(textOf(`grafana/${name}.json`)) as { readonly panels: readonly Panel[] };
    for (const { title, targets = [] } of panels) {
      for (const [i, { expr }] of targets.entries()) expressions.set(`${name}: ${title} ${i}`, expr);
    }
  }
  const alerts = parse(textOf('prometheus/alerts.yml')) as {
    readonly groups: readonly {
      readonly rules: readonly { readonly alert: string; readonly expr: string }[];
    }[];
  };
  for (const { alert, expr } of alerts.groups.flatMap(({ rules }) => rules)) expressions.set(alert, expr);
  return expressions;
}

describe('dashboards and alerts', () => {
  const expressions = expressionsOf();

  test('ask for metrics that gateways have', () => {
    const known = new Set(
      metricNames().map((name) =>
        (name.startsWith('grapevine.') ? name : `consul.${name}`).replaceAll(/[^a-z0-9]/g, '_'),
      ),
    );
    const unknown = [...expressions].flatMap(([where, expression]) =>
      [...expression.matchAll(/\b(?:grapevine|consul)_\w+/g)]
        .filter(([name]) => !known.has(name))
        .map(([name]) => `${where}: ${name}`),
    );
    expect(expressions.size).toBeGreaterThan(45);
    expect(unknown).toEqual([]);
  });
});

describeNeeding(['promtool'], 'dashboards and alerts', () => {
  test('are understood by Prometheus, and alert when they should', () => {
    const rules = [...expressionsOf().values()].map((expr, i) => ({
      record: `panel:${i}`,
      expr: expr.replaceAll('$__rate_interval', '5m').replaceAll('$instance', '.*'),
    }));
    const file = join(directory, 'panels.json');
    writeFileSync(file, JSON.stringify({ groups: [{ name: 'panels', rules }] }));
    for (const args of [
      ['check', 'rules', file, join(deploy, 'prometheus/alerts.yml')],
      ['test', 'rules', join(deploy, 'prometheus/alerts.test.yml')],
    ]) {
      const ran = spawnSync('promtool', args, { encoding: 'utf8' });
      expect(`${ran.status} ${ran.stderr}`).toBe('0 ');
    }
  });
});
