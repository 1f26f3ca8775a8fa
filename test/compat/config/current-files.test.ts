import { mkdir, rename, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { readDefinitions } from '../../../compat/agent/configured-definitions.ts';
import { fingerprint, watchedPaths } from '../../../compat/config/watch-files.ts';
import { directory, errorOf, loadJson } from './loading.ts';

const key = 'aJbSqcumUFUUMnVnY//Ly4EDgz1PUBDJda+Rsx3Qcwg=';
const http = [{ kind: 'tcp', host: '127.0.0.1', port: 8500 }];

describe('files that Consul 1.21 accepts', () => {
  test.each([
    [
      { bind_addr: '[::]', advertise_addr: '::1', client_addr: '[::]' },
      { bindAddr: '::', clientAddrs: ['::'] },
    ],
    [
      { server: true, bootstrap: true, bootstrap_expect: 1 },
      { bootstrap: true, bootstrapExpect: 0 },
    ],
    [{ encrypt: `${key}\r\n` }, { gossip: { encryptKey: key } }],
    [{ addresses: { http: '' }, unix_sockets: { mode: '' } }, { httpListeners: http }],
    [{ advertise_addr_wan: '{{ GetPublicIP }}' }, { advertiseAddrWan: '10.1.2.3' }],
    [{ serf_lan_allowed_cidrs: [' 10.0.0.0/8'] }, { gossip: { lanAllowedCidrs: ['10.0.0.0/8'] } }],
    [{ ports: { serf_wan: -1 }, retry_join_wan: ['a'] }, { join: { retryJoinWan: [] } }],
    [{ check: { id: 'mem', ttl: '5s' } }, { checkDefinitions: [{ id: 'mem', name: 'mem' }] }],
    [{ log_level: 'warning' }, { log: { level: 'warn' } }],
    [{ retry_join: ['provider=hcp', 'a'] }, { join: { retryJoin: ['a'] } }],
  ])('%j is valid', async (given, expected) => {
    expect(await loadJson(given)).toMatchObject(expected);
  });

  test('a service is registered without its sidecar and the checks of that', async () => {
    const config = await loadJson({
      services: [{ name: 'web', connect: { sidecar_service: {} } }, { name: 'plain' }],
      check: { id: 'envoy', name: 'envoy', service_id: 'web-sidecar-proxy', ttl: '10s' },
    });
    expect(readDefinitions(config)).toMatchObject({
      value: { services: [{ service: { id: 'web' } }, { service: { id: 'plain' } }], checks: [] },
    });
    expect(config.warnings).toEqual([
      expect.stringContaining('no sidecar'),
      expect.stringContaining('"envoy"'),
    ]);
  });

  test.each([
    [
      { enable_debug: true, ports: { grpc: 8502 }, discovery_max_stale: '1s' },
      ['enable_debug', 'ports.grpc'],
    ],
    [{ tls: { internal_rpc: { ca_file: 'a', use_auto_cert: true } } }, ['tls.internal_rpc.use_auto_cert']],
    [{ verify_incoming_rpc: true, auto_encrypt: { allow_tls: true, ip_san: [] } }, ['auto_encrypt.ip_san']],
  ])('of %j, %j have no effect', async (given, keys) => {
    expect((await loadJson(given)).ignoredKeys).toEqual(keys);
  });

  test.each([
    ['provider=aws tag_kye=secret', 'tag_kye has no effect'],
    ['provider=aws ecs_cluster=secret', 'ecs_cluster has no effect without service=ecs'],
  ])('%s is warned of, without the value', async (entry, warning) => {
    const { warnings } = await loadJson({ retry_join: [entry] });
    expect(warnings).toEqual([expect.stringContaining(warning)]);
    expect(warnings.join()).not.toMatch(/\bsecret\b/);
  });
});

describe('a client that expects something from the servers', () => {
  const [encrypt, auto] = [{ auto_encrypt: { tls: true } }, { auto_config: { enabled: true } }];
  const onlyHttps = { ports: { http: -1, https: 8501 } };

  test.each([
    [{ ...encrypt, ...onlyHttps }, 'no API would listen. Set ports.http, or set tls.https.cert_file'],
    [{ ...auto, ...onlyHttps, acl: { enabled: true } }, 'no API would listen'],
    [auto, 'ACLs off. Remove auto_config'],
  ])('%j is refused: %s', async (given, reason) => {
    expect(await errorOf(given)).toContain(reason);
  });

  test.each([
    encrypt,
    { ...encrypt, ...onlyHttps, cert_file: 'a', key_file: 'b' },
    { ...auto, acl: { enabled: true } },
  ])('%j is warned of', async (given) => {
    expect((await loadJson(given)).warnings).toEqual([expect.stringContaining('is not supported')]);
  });
});

test.each(['ca_file', 'ca_path'])('auto_reload_config follows %s', async (name) => {
  expect(watchedPaths(await loadJson({ [name]: '/authorities' }))).toContain('/authorities');
});

test('auto_reload_config notices a new file, and a link that is replaced as in Kubernetes', async () => {
  const at = (...names: string[]): string => join(directory, 'watched', ...names);
  for (const version of ['v1', 'v2']) {
    await mkdir(at(version), { recursive: true });
    await writeFile(at(version, 'a.json'), '{}');
    await symlink(version, at(`link-${version}`));
  }
  await symlink(join('link-v1', 'a.json'), at('a.json'));
  const seen = [await fingerprint([at()]), await fingerprint([at()])];
  await rename(at('link-v2'), at('link-v1'));
  seen.push(await fingerprint([at()]));
  await writeFile(at('b.json'), '{}');
  seen.push(await fingerprint([at()]));
  expect(seen.map((each) => seen.indexOf(each))).toEqual([0, 0, 2, 3]);
});

describe('keys of Consul after 1.22', () => {
  test.each([
    { limits: { grpc_max_conns_per_client: 500, rpc_max_header_bytes: 1024 } },
    { connect: { virtual_ip_cidr_v4: '240.0.0.0/8', virtual_ip_cidr_v6: '2001:db8::/64' } },
    { federation_state_anti_entropy_sync_interval: '10s' },
  ])('%j loads', async (given) => {
    expect((await loadJson(given)).warnings).toEqual([]);
  });

  test('token_dirs loads with a warning, because it concerns tokens', async () => {
    expect((await loadJson({ token_dirs: '/run/tokens' })).warnings).toEqual([
      expect.stringContaining('token_dirs has no effect'),
    ]);
  });
});
