import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, test } from '@jest/globals';
import { aclCommand } from '../../../cli/migrate/once/acl-command.ts';
import { jumpingClock, testHost } from '../support.ts';

const servers: Server[] = [];
afterEach(async () => {
  for (const server of servers.splice(0)) {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  }
});

/** `answer`: the body of the 200 to a request; undefined: the connection ends without an answer. */
async function serve(answer: (path: string, body: string) => string | undefined): Promise<string> {
  const server = createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      const text = answer(request.url ?? '', Buffer.concat(chunks).toString());
      if (text === undefined) response.destroy();
      else response.end(text);
    });
  });
  servers.push(server);
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Runs the command against a source without any ACLs, and a gateway that answers until a request that has `word`. */
async function complaintsWhenLost(word: string): Promise<string> {
  const from = await serve((path) => (path.endsWith('/replication') ? '{"Enabled":false}' : '[]'));
  const to = await serve((_, body) => (body.includes(word) ? undefined : '{"id":null}'));
  const host = testHost(jumpingClock());
  expect(await aclCommand({ from, to }, host)).toBe(2);
  return host.complained.join('\n');
}

test('the end of the command says that nothing was taken over only where that is sure', async () => {
  expect(await complaintsWhenLost('"First"')).toMatch(/Nothing was imported\.$/);
  const unsure = await complaintsWhenLost('"Last"');
  expect(unsure).not.toMatch(/Nothing was imported/);
  expect(unsure).toMatch(/did not confirm it\. Run the command again/);
}, 20_000);

/** Runs the command against a source with these answers, by path, and a gateway in datacenter `eu`. */
async function takeOver(
  answers: Readonly<Record<string, unknown>>,
  dryRun = false,
  { check = {}, skip = [] }: { readonly check?: object; readonly skip?: readonly string[] } = {},
): Promise<{ code: number; said: string; sent: string }> {
  const from = await serve((path) => JSON.stringify(answers[path] ?? []));
  let sent = '';
  const to = await serve((path, body) => {
    if (path.endsWith('/acl-check')) return JSON.stringify(check);
    if (path.endsWith('/acl-pause')) return '{"id":null}';
    sent += body;
    return '{"Datacenter":"eu","KeyListPolicy":false}';
  });
  const host = testHost(jumpingClock());
  const code = await aclCommand({ from, to, dryRun, skip }, host);
  return { code, said: [...host.printed, ...host.complained].join('\n'), sent };
}

const federated = {
  '/v1/catalog/datacenters': ['us', 'eu'],
  '/v1/acl/tokens': [{ AccessorID: 'a' }, { AccessorID: 'b' }],
  '/v1/acl/token/a': { AccessorID: 'a', SecretID: 'local-secret', Local: true },
  '/v1/acl/token/b': { AccessorID: 'b', SecretID: 'global-secret', AuthMethod: 'cloud' },
  '/v1/acl/auth-methods': [{ Name: 'cloud' }, { Name: 'sso' }],
  '/v1/acl/auth-method/cloud': { Name: 'cloud', Type: 'aws-iam' },
  '/v1/acl/auth-method/sso': { Name: 'sso', Type: 'oidc' },
};

const lossAccepted = { skip: ['acl-auth-methods'] };

test('an auth method that the gateways lack refuses the import only if it has tokens', async () => {
  const { code, said, sent } = await takeOver(federated);
  expect([code, sent]).toEqual([2, '{"DryRun":true}']);
  expect(said).toMatch(/acl-auth-methods is red: clients have logged in with "cloud" \(aws-iam\), and/);
  const unused = { ...federated, '/v1/acl/tokens': [] };
  expect(await takeOver(unused)).toMatchObject({ code: 1, sent: expect.stringContaining('"Last"') });
});

test('a dry run names what cannot be taken over and what could not return, and sends nothing', async () => {
  const { code, said, sent } = await takeOver(federated, true, lossAccepted);
  expect([code, sent]).toEqual([1, '{"DryRun":true}']);
  expect(said.split('\n').slice(1)).toEqual([
    'Not imported:',
    '  token a: it is local to datacenter us',
    '  tokens that are local to eu: Consul does not have them',
    '  auth method cloud: gateways have no aws-iam',
    '  auth method sso: gateways have no oidc',
    'The import cannot be rolled back: Consul could not recreate the policies (0) with their IDs, nor the tokens of auth methods (1).',
  ]);
});

test('a local token is taken over into its own datacenter only', async () => {
  expect((await takeOver(federated, false, lossAccepted)).sent.match(/\w+-secret/g)).toEqual([
    'global-secret',
  ]);
  const { sent } = await takeOver(
    { ...federated, '/v1/catalog/datacenters': ['eu', 'us'] },
    false,
    lossAccepted,
  );
  expect(sent.match(/\w+-secret/g)).toEqual(['local-secret', 'global-secret']);
});

test.each([
  ['is a secondary', { '/v1/acl/replication': { Enabled: true, SourceDatacenter: 'us' } }, /datacenter us/],
  ['hides secrets', { ...federated, '/v1/acl/token/a': { SecretID: '<hidden>' } }, /acl:write/],
  [
    'guards lists of keys, unlike the gateways',
    { '/v1/agent/self': { DebugConfig: { ACLEnableKeyListPolicy: true } } },
    /enable_key_list_policy/,
  ],
  ['has namespaces', { '/v1/namespaces': [{ Name: 'team' }] }, /namespace "team"/],
])('nothing is taken over from a source that %s', async (_, answers, why) => {
  expect(await takeOver(answers)).toEqual({
    code: 2,
    said: expect.stringMatching(why),
    sent: '{"DryRun":true}',
  });
});

const gate = (name: string, state: string): object => ({ gates: [{ name, state, detail: 'the reason' }] });

test.each([
  ['a disagreement', gate('acl-verdicts', 'red'), [], /acl-verdicts is red: the reason.*-skip acl-verdicts/],
  ['a comparison that failed', gate('acl-verdicts', 'unknown'), [], /acl-verdicts is unknown/],
  ['another datacenter', gate('source-datacenter', 'red'), ['acl-verdicts'], /source-datacenter is red/],
  ['an attempt to skip that', gate('source-datacenter', 'red'), ['source-datacenter'], /cannot skip/],
  [
    "a list policy of the agent's servers",
    { keyListPolicy: true },
    ['acl-verdicts'],
    /enable_key_list_policy/,
  ],
])('nothing is taken over after %s', async (_, check, skip, why) => {
  const { code, said, sent } = await takeOver({}, false, { check, skip });
  expect([code, said]).toEqual([2, expect.stringMatching(why)]);
  expect(sent).not.toMatch('First');
});

test('-skip acl-verdicts takes the ACLs over despite a disagreement', async () => {
  const { code, sent } = await takeOver({}, false, {
    check: gate('acl-verdicts', 'red'),
    skip: ['acl-verdicts'],
  });
  expect([code, sent]).toEqual([0, expect.stringContaining('"Last":true')]);
});

test('names invalid policies and unknown templates before it takes them over', async () => {
  const { said } = await takeOver(
    {
      '/v1/acl/policies': [{ ID: 'a' }],
      '/v1/acl/policy/a': { ID: 'a', Name: 'twice', Rules: 'acl = "read" acl = "write"' },
      '/v1/acl/roles': [{ ID: 'r', TemplatedPolicies: [{ TemplateName: 'builtin/future' }] }],
    },
    true,
  );
  expect(said).toContain('Warning: policy "twice" is invalid and takes its strictest reading');
  expect(said).toContain('Warning: templated policy "builtin/future" is unknown');
});
