import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { noOptions } from '../../../compat/config/load-options.ts';
import { migrationRules } from '../../../migration/init/migration-token.ts';
import {
  attachFindings,
  connectionFindings,
  grpcFindings,
  openingFindings,
  openStoreProblem,
  ownFileFindings,
  writeFindings,
} from '../../../migration/swap/server/access-findings.ts';
import { behindHcl, loadServerFiles, type ServerFiles } from '../../../migration/swap/server/server-files.ts';

const place = mkdtempSync(join(tmpdir(), 'grapevine-server-files-'));
afterAll(() => rmSync(place, { recursive: true }));

const [consulKey, ownKey] = [randomBytes(32).toString('base64'), randomBytes(32).toString('base64')];
const mutual = {
  ports: { http: -1, https: 8501 },
  ca_file: 'ca',
  cert_file: 'cert',
  key_file: 'key',
  verify_incoming: true,
};
const unverified = { tls: { https: { verify_incoming: false } } };
const denying = { acl: { enabled: true, default_policy: 'deny' } };

function filesOf(consul: object, own: object = {}): Promise<ServerFiles> {
  const base = {
    server: true,
    data_dir: join(place, 'data'),
    bind_addr: '192.0.2.1',
    client_addr: '0.0.0.0',
    encrypt: consulKey,
  };
  const paths = [
    { ...base, ...consul },
    { encrypt: ownKey, grapevine: {}, ...own },
  ].map((content, at) => {
    writeFileSync(join(place, `${at}.json`), JSON.stringify(content));
    return join(place, `${at}.json`);
  });
  return loadServerFiles({ ...noOptions, paths });
}

test("the gateway has the server's settings, but not those of Consul's cluster and process", async () => {
  const ofCluster = {
    retry_join: ['192.0.2.2'],
    bootstrap: true,
    encrypt_verify_incoming: false,
    leave_on_terminate: true,
  };
  const { gateway } = await filesOf({ ...mutual, ...ofCluster, domain: 'site', pid_file: '/run/consul.pid' });
  expect(gateway).toMatchObject({
    dns: { domain: 'site.' },
    httpsTls: { verifyIncoming: true },
    ports: { https: 8501, serfLan: 8311 },
    join: { retryJoin: [] },
    gossip: { encryptKey: ownKey, encryptVerifyIncoming: true },
    leave: { onTerminate: false },
    bootstrap: false,
    pidFile: undefined,
    migration: { sources: ['https://127.0.0.1:18501'], certFile: 'cert' },
  });
});

test.each([
  [200, 524_288, 32_768],
  [200, 4096, 2048],
  [200, 1024, 512],
  [900, 1024, 900],
  [9000, 16_384, 9000],
  [0, 1024, 0],
])(
  'behind the gateway, a limit of %i connections with %i open files becomes %i',
  async (given, files, limit) => {
    expect(behindHcl(await filesOf({ limits: { http_max_conns_per_client: given } }), files)).toContain(
      `per_client = ${limit} }`,
    );
  },
);

test('a low limit of connections is named, unless HTTP/2 carries the queries', async () => {
  const plain = await filesOf({});
  expect(connectionFindings(plain, 1024)).toEqual([
    { level: 'note', text: expect.stringContaining('only 512 connections') },
  ]);
  expect(connectionFindings(plain, 8192)).toEqual([]);
  expect(connectionFindings(await filesOf({ limits: { http_max_conns_per_client: 0 } }), 1024)).toEqual([]);
  expect(connectionFindings(await filesOf(mutual), 1024)).toEqual([]);
});

test('an API only on a Unix socket is refused', async () => {
  await expect(filesOf({ addresses: { http: 'unix:///run/consul.sock' } })).rejects.toThrow(
    'every local user',
  );
});

test.each([
  ['no gossip key', {}, { encrypt: '' }, /^blocks .*no file with a gossip key/],
  ["Consul's gossip key", {}, { encrypt: consulKey }, /^blocks .*any host could join/],
  ["Consul's data directory", {}, { data_dir: join(place, 'data/own') }, /^blocks .*outside Consul's/],
  [
    'no writes from loopback',
    { http_config: { allow_write_http_from: ['10.0.0.0/8'] } },
    {},
    /^blocks .*add 127.0.0.1/,
  ],
  [
    'no writes from hosts',
    { http_config: { allow_write_http_from: ['127.0.0.0/8'] } },
    {},
    /^blocks hosts such as 10.0.0.9/,
  ],
  ['an API only on loopback', { client_addr: '127.0.0.1' }, {}, /^blocks hosts could not attach/],
  [
    'hosts that insist on TLS',
    { verify_outgoing: true, ca_file: 'ca' },
    {},
    /^blocks .*no HTTPS listener at 192.0.2.1/,
  ],
  [
    'hosts without certificates',
    { ...mutual, auto_encrypt: { allow_tls: true } },
    {},
    /^loses .*auto_encrypt/,
  ],
  ['no certificates and no ACLs', mutual, unverified, /^blocks .*without the certificate/],
  ['no certificates and a default token', { ...mutual, ...denying }, unverified, /^loses .*default token/],
  ['nothing unusual', { ...mutual, ...denying }, {}, /^$/],
])('the swap of a server judges %s', async (_, consul, own, text) => {
  const files = await filesOf(consul, own);
  const findings = [
    ownFileFindings(files),
    writeFindings(files, [{ address: '10.0.0.9' }]),
    attachFindings(files),
    openingFindings(files, true),
  ];
  expect(
    findings
      .flat()
      .map((each) => `${each.level} ${each.text}`)
      .join('\n'),
  ).toMatch(text);
});

const local = { client_addr: '127.0.0.1' };
const certificates = { ca_file: 'ca', cert_file: 'cert', key_file: 'key' };
const https = (host: string, tls: object = {}): object => ({
  ports: { https: 8501 },
  addresses: { https: host },
  tls: { https: tls },
});
const rpcGuards = [
  { verify_incoming_rpc: true },
  { tls: { internal_rpc: { verify_incoming: true } } },
  { tls: { defaults: { verify_incoming: true }, https: { verify_incoming: false } } },
].map((guard) => ({ ...local, ...certificates, ...guard }));
const listening = { grapevine: { listen_for_hosts: true } };
const onlyLocalWrites = { http_config: { allow_write_http_from: ['127.0.0.0/8'] } };

test.each<readonly [object, object]>([
  [local, { addresses: { http: '0.0.0.0' } }],
  [local, { client_addr: '::' }],
  [local, { addresses: { http: '127.0.0.1 198.51.100.1' } }],
  [{ client_addr: '192.0.2.1' }, { addresses: { http: '0.0.0.0' } }],
  [
    { ...rpcGuards[0], client_addr: '0.0.0.0', ...onlyLocalWrites },
    { http_config: { allow_write_http_from: ['10.0.0.0/8'] } },
  ],
  ...rpcGuards.flatMap((consul) =>
    [
      https('192.0.2.1'),
      https('0.0.0.0', { verify_incoming: true }),
      https('192.0.2.1', { verify_incoming: true, ca_file: 'another' }),
      { addresses: { http: '192.0.2.1' } },
      { ...listening, tls: { internal_rpc: { verify_incoming: false } } },
      { ...listening, tls: { internal_rpc: { ca_file: 'another' } } },
      { ...listening, auto_encrypt: { allow_tls: true } },
    ].map((own) => [consul, own] as const),
  ),
])(
  'a file that lets more clients in is refused, or with ACLs needs -force: %j with %j',
  async (consul, own) => {
    const levels = async (acl: object): Promise<readonly string[]> =>
      openingFindings(await filesOf({ ...consul, ...acl }, own), false).map(({ level }) => level);
    expect(await levels({})).toEqual(['blocks']);
    expect(await levels(denying)).toEqual(['loses']);
    expect(openStoreProblem(await filesOf(consul, own), false)).toMatch(
      /opens all keys .*listen_for_hosts = true/,
    );
  },
);

test.each<readonly [object, object]>([
  [local, { addresses: { http: '127.0.0.1 192.0.2.1' } }],
  ...rpcGuards.map((consul) => [consul, https('192.0.2.1', { verify_incoming: true })] as const),
])(
  "an API with the address and the guard of Consul's RPC port is accepted: %j with %j",
  async (consul, own) => {
    const files = await filesOf(consul, own);
    const findings = [...attachFindings(files), ...openingFindings(files, false)];
    expect(findings.map(({ level }) => level)).toEqual(['note']);
    expect(openStoreProblem(files, true)).toBeUndefined();
  },
);

test.each([local, onlyLocalWrites, { ...mutual, auto_encrypt: { allow_tls: true } }, ...rpcGuards])(
  'the listener that a refusal advises leaves no finding: %j',
  async (consul) => {
    const findingsOf = (files: ServerFiles) => [
      ...attachFindings(files),
      ...writeFindings(files, [{ address: '10.0.0.9' }]),
      ...openingFindings(files, true),
    ];
    expect(findingsOf(await filesOf(consul))[0]?.text).toMatch(
      /8310 .*grapevine \{ listen_for_hosts = true \}$/,
    );
    expect(findingsOf(await filesOf(consul, listening))).toEqual([]);
  },
);

test.each([
  [{ https: 8501 }, { GRPCPort: 8502 }, ['blocks']],
  [{ https: 8501 }, { GRPCPort: -1 }, []],
  [{ https: 8501 }, { GRPCPort: 8502, GRPCTLSPort: -1 }, []],
  [{ https: 8501, http: -1 }, { GRPCPort: 8502 }, []],
  [{}, { GRPCPort: 8502 }, []],
])('a swap is refused only if gRPC would lose its TLS: %j with %j', async (ports, running, levels) => {
  expect(grpcFindings(await filesOf({ ...mutual, ports }), running).map(({ level }) => level)).toEqual(
    levels,
  );
});

test('the token of `migrate init` has the policy of deploy/fleet', () => {
  const rules = readFileSync('deploy/fleet/policies/migration.hcl', 'utf8').replaceAll(/^#.*\n/gm, '');
  expect(migrationRules(false).split(/\s+/)).toEqual(rules.trim().split(/\s+/));
});
