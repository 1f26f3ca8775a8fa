import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const anonymous = '00000000-0000-0000-0000-000000000002';

let gateway: AgentProcess;
let directory: string;
let made = 0;

type Entry = Readonly<Record<string, unknown>>;

async function api(path: string, body?: object): Promise<Entry> {
  const request = body === undefined ? {} : { method: 'PUT', body: JSON.stringify(body) };
  const response = await fetch(`${gateway.url}/v1/acl/${path}`, {
    ...request,
    headers: { 'X-Consul-Token': master },
  });
  if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
  const { Hash: _, ModifyIndex: __, ...entry } = (await response.json()) as Entry;
  return entry;
}

function acl(line: string) {
  const [node, ...before] = gatewayCommand();
  const env = { CONSUL_HTTP_ADDR: gateway.url, CONSUL_HTTP_TOKEN: master };
  return runCommand(node, [...before, 'acl', ...line.split(' ')], { cwd: directory, env });
}

const Config = {
  JWTValidationPubKeys: [
    generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'pem' }),
  ],
};

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'grapevine-acl-'));
  await writeFile(
    join(directory, 'nodes.hcl'),
    'TemplatedPolicy "builtin/node" { Name = "a" }\nTemplatedPolicy "builtin/node" { Name = "b" }',
  );
  await writeFile(join(directory, 'node.json'), '{"TemplatedPolicy": {"builtin/node": [{"Name": "a"}]}}');
  await writeFile(join(directory, 'secret'), `${master}\n`);
  gateway = await startGateway({ config: { acl: { enabled: true } } });
  expect((await acl('bootstrap secret')).stdout).toContain(master);
  for (const Name of ['p', 'q']) await api('policy', { Name, Rules: `key "${Name}" { policy = "read" }` });
  for (const Name of ['r', 's']) await api('role', { Name });
  await api('auth-method', { Name: 'idp', Type: 'jwt', Config });
}, 90_000);
afterAll(async () => {
  await gateway.stop();
  await rm(directory, { recursive: true, force: true });
}, 60_000);

const links = {
  Description: 'old',
  Policies: [{ Name: 'p' }],
  ServiceIdentities: [{ ServiceName: 'web', Datacenters: ['dc2'] }],
  NodeIdentities: [{ NodeName: 'n', Datacenter: 'dc1' }],
  TemplatedPolicies: [{ TemplateName: 'builtin/service', TemplateVariables: { name: 'db' } }],
};

/** For each `update` command: an entry with every field set, and the flag that names it. */
const kinds = {
  token: () => ({
    flag: 'accessor-id',
    key: 'AccessorID',
    body: { ...links, Roles: [{ Name: 'r' }], ExpirationTTL: '48h' },
  }),
  role: () => ({ flag: 'id', key: 'ID', body: { ...links, Name: `n${++made}` } }),
  policy: () => ({
    flag: 'id',
    key: 'ID',
    body: { Name: `n${++made}`, Description: 'old', Rules: 'acl = "read"', Datacenters: ['dc2'] },
  }),
  'auth-method': () => ({
    flag: 'name',
    key: 'Name',
    body: {
      Name: `n${++made}`,
      Type: 'jwt',
      DisplayName: 'd',
      Description: 'old',
      MaxTokenTTL: '72h',
      TokenLocality: 'global',
      Config,
    },
  }),
  'binding-rule': () => ({
    flag: 'id',
    key: 'ID',
    body: {
      AuthMethod: 'idp',
      Description: 'old',
      Selector: 'value.a == b',
      BindType: 'templated-policy',
      BindName: 'builtin/node',
      BindVars: { name: 'n' },
    },
  }),
};

const named = (...names: readonly string[]) => names.map((Name) => expect.objectContaining({ Name }));
const templated = (...names: readonly string[]) =>
  names.map((name) => expect.objectContaining({ TemplateVariables: { name } }));

describe('an update changes what its flags name, and nothing else', () => {
  test.each<[keyof typeof kinds, string, object]>([
    ['token', '-description=new', { Description: 'new' }],
    ['token', '-policy-name=q -append-role-name=s', { Policies: named('q'), Roles: named('r', 's') }],
    [
      'token',
      '-merge-policies -policy-name=q -role-name=s',
      { Policies: named('p', 'q'), Roles: named('s') },
    ],
    ['token', '-append-service-identity=web', { ServiceIdentities: [{ ServiceName: 'web' }] }],
    ['token', '-append-templated-policy-file=nodes.hcl', { TemplatedPolicies: templated('db', 'a', 'b') }],
    ['token', '-replace-templated-policy=builtin/node -var=name:a', { TemplatedPolicies: templated('a') }],
    ['role', '-description=new -policy-name=q', { Description: 'new', Policies: named('p', 'q') }],
    ['role', '-replace-templated-policy-file=node.json', { TemplatedPolicies: templated('a') }],
    ['policy', '-description=new', { Description: 'new' }],
    ['auth-method', '-description=new', { Description: 'new' }],
    ['binding-rule', '-description=new', { Description: 'new' }],
    ['binding-rule', '-bind-vars=name=m', { BindVars: { name: 'm' } }],
    [
      'binding-rule',
      '-bind-type=role -bind-name=r',
      { BindType: 'role', BindName: 'r', BindVars: undefined },
    ],
  ])('%s update %s', async (kind, flags, changed) => {
    const { flag, key, body } = kinds[kind]();
    const before = await api(kind, body);
    const id = String(before[key]);
    expect(await acl(`${kind} update -${flag}=${id} ${flags}`)).toMatchObject({ code: 0, stderr: '' });
    expect(await api(`${kind}/${id}`)).toEqual({ ...before, ...changed });
  });
});

test('flags that replace and append the same kind are refused', async () => {
  const { code, stderr } = await acl('token update -id=anonymous -policy-name=p -append-policy-name=q');
  expect([code === 0, stderr]).toEqual([false, expect.stringContaining('Cannot combine')]);
  expect(await api(`token/${anonymous}`)).not.toHaveProperty('Policies');
});

test('read -expanded shows the rules of policies, identities and templates, also through a role', async () => {
  await api('role', { Name: 'whole', ...links });
  const AccessorID = randomUUID();
  await api('token', { AccessorID, Policies: [{ Name: 'q' }], Roles: [{ Name: 'whole' }] });
  const { stdout } = await acl(`token read -expanded -accessor-id=${AccessorID}`);
  for (const rule of [
    'key "q"',
    'key "p"',
    'service "web"',
    'node "n"',
    'service "db"',
    'Default Policy: allow',
  ]) {
    expect(stdout).toContain(rule);
  }
});

test.each(['recovery', 'master', 'config_file_service_registration'])(
  'set-agent-token takes the type %s',
  async (type) => {
    expect(await acl(`set-agent-token ${type} ${randomUUID()}`)).toMatchObject({ code: 0 });
  },
);
