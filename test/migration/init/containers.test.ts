import { spawnSync } from 'node:child_process';
import { describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { inChart, type Release } from '../../../migration/init/chart.ts';
import { inCompose, type ConsulService } from '../../../migration/init/compose.ts';
import type { ContainerBasis, ContainerWay } from '../../../migration/init/container-image.ts';
import { containerProblem } from '../../../migration/init/containers.ts';
import { must } from '../../../src/kernel/assert.ts';

const settings: Readonly<Record<string, unknown>> = {
  DataDir: '/consul/data',
  SerfPortLAN: 8301,
  HTTPPort: -1,
  HTTPSPort: 8501,
};
const basis: ContainerBasis = {
  site: { servers: [{ name: 'one', address: '10.0.0.1', gossipPort: 8301 }], hosts: [], findings: [] },
  farSites: [],
  datacenter: 'dc1',
  fields: (name = '') => settings[name],
  directory: 'files',
  gossipKey: 'SECRET',
  token: 'SECRET',
  grapevineImage: 'grapevine:1',
  flags: [],
  serverFile: () => ['encrypt = "SECRET"'],
};

const service = (name: string, more: Partial<ConsulService> = {}): ConsulService => ({
  name,
  image: 'hashicorp/consul:1.21',
  isServer: false,
  mounts: ['/consul/data'],
  user: '100:1000',
  hostname: 'abc',
  given: {},
  composeFiles: ['/site/compose.yaml'],
  ...more,
});
const services = [
  service('server', { isServer: true }),
  service('web', { user: '0:0', given: { hostname: 'web' } }),
];

const release = (server: Release['values']['server']): Release => ({
  name: 'consul',
  namespace: 'consul',
  version: '1.8.16',
  servers: 'consul-server',
  values: { global: { image: 'hashicorp/consul:1.21.5' }, server, client: {} },
});

const yamlOf = ({ files }: ContainerWay, name: string): unknown =>
  parse(must(files.find(({ path }) => path.endsWith(name))).lines.join('\n'));

describe.each([
  ['Compose', () => must(inCompose(basis, services)), 'files/secret/grapevine-agent.hcl'],
  ['the chart', () => inChart(basis, release({})), 'files/secret.yaml'],
])('the way for %s', (_, wayOf, secretFile) => {
  test('has its secrets in one file, which no build reads', () => {
    const { files } = wayOf();
    expect(files.filter(({ lines }) => lines.join().includes('SECRET')).map(({ path }) => path)).toEqual([
      secretFile,
    ]);
    expect(files.map(({ path }) => path).filter((path) => path.startsWith('files/image/'))).toEqual([
      'files/image/Dockerfile',
    ]);
  });

  test('takes at most six commands after `init`, and neither ssh nor systemctl', () => {
    expect(wayOf().steps.flatMap(({ commands }) => commands).length).toBeLessThanOrEqual(6);
    expect(JSON.stringify(wayOf())).not.toMatch(/ssh|systemctl/);
  });
});

test("the override mounts the gateway's file only at servers, and keeps each agent's user and host name", () => {
  const image = { image: 'consul-with-grapevine', pull_policy: 'never' };
  expect(yamlOf(must(inCompose(basis, services)), 'override.yaml')).toEqual({
    services: {
      server: {
        ...image,
        user: '100:1000',
        hostname: 'abc',
        stop_grace_period: '30s',
        volumes: [expect.stringContaining('grapevine-agent.hcl:ro')],
      },
      web: { ...image, user: '0:0' },
    },
  });
});

test('a Compose project that lacks a server gets no override', () => {
  expect(inCompose(basis, services.slice(1))).toBeUndefined();
});

test('services with their own images get no common image, which would have the files of a server', () => {
  const withImages = (server: string, web: string): ContainerWay | undefined =>
    inCompose(basis, [service('server', { isServer: true, image: server }), service('web', { image: web })]);
  expect(withImages('site-consul-server', 'hashicorp/consul:1.21')).toBeUndefined();
  expect(withImages('hashicorp/consul:1.21', 'hashicorp/consul:1.20')).toBeDefined();
});

test.each([[[]], [['/consul/config', '/consul/dat']]])(
  'a container with the volumes %j is not replaced',
  (mounts) => {
    expect(() => inCompose(basis, [service('server', { isServer: true, mounts })])).toThrow('on no volume');
    expect(
      inCompose(basis, [service('server', { isServer: true, mounts: [...mounts, '/consul'] })]),
    ).toBeDefined();
  },
);

test('the override ends the build of the old image', () => {
  const { files } = must(inCompose(basis, [service('server', { isServer: true, given: { build: '.' } })]));
  expect(files.flatMap(({ lines }) => lines)).toContain('    build: !reset null');
});

test("the chart's values keep the site's volumes, and add to its resources without setting new limits", () => {
  const own = { type: 'secret', name: 'acl', load: true };
  const resources = { requests: { cpu: 0.5, memory: '1.5Gi' }, limits: { memory: '2Gi' } };
  expect(yamlOf(inChart(basis, release({ extraVolumes: [own], resources })), 'server-values.yaml')).toEqual({
    server: {
      extraVolumes: [own, { type: 'secret', name: 'grapevine', load: false }],
      resources: { requests: { cpu: '600m', memory: '1792Mi' }, limits: { memory: '3072Mi' } },
    },
  });
});

describe("the chart's pods", () => {
  const servers = [0, 1, 2].flatMap(() => basis.site.servers);
  const way = inChart({ ...basis, site: { ...basis.site, servers } }, release({}));
  const line = must(way.steps.flatMap(({ commands }) => commands).find((each) => each.includes('helm ')));
  const callsIfHelmReturns = (code: number): readonly string[] => {
    const fakes = `IMAGE=new; helm() { shift 8; echo "$@"; return ${code}; }; sleep() { echo sleep "$@"; }`;
    return spawnSync('sh', ['-c', `${fakes}; ${line}`], { encoding: 'utf8' })
      .stdout.trimEnd()
      .split('\n');
  };
  const ofServer = (at: number): string =>
    `-f files/server-values.yaml --set server.image=new,server.updatePartition=${at} --wait --timeout 15m`;

  test('are replaced one server at a time, with time to become a voter, and the clients last', () => {
    expect(callsIfHelmReturns(0)).toEqual([
      ...[2, 1, 0].flatMap((at) => [ofServer(at), 'sleep 20']),
      '-f files/client-values.yaml --set client.image=new --wait --timeout 15m',
    ]);
    expect(yamlOf(way, 'client-values.yaml')).toEqual({ client: {} });
  });

  test('are left alone after a failed upgrade', () => {
    expect(callsIfHelmReturns(1)).toEqual([ofServer(2)]);
  });
});

test("the chart's way names the catalog sync and the ACL job", () => {
  expect(inChart(basis, release({})).warnings.join()).toMatch(/catalog sync, the ACL job/);
});

test("Bitnami's image and a federation are not swapped", () => {
  expect([
    containerProblem(() => '/bitnami/consul', false),
    containerProblem(basis.fields, true),
    containerProblem(basis.fields, false),
  ]).toEqual([
    expect.stringContaining('hashicorp/consul'),
    expect.stringContaining('several datacenters'),
    undefined,
  ]);
});
