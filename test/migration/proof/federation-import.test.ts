import { generateKeyPairSync, sign } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess, newKey, type FleetGateway } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { releasedProgram } from '../../support/released.ts';
import { runCommand } from '../../support/agent-process.ts';

const root = '11111111-aaaa-bbbb-cccc-222222222222';
const short = [
  ...[
    'window',
    'staleness',
    'non-transient',
    'sessions',
    'tail-lag',
    'persistent',
    'access',
    'dropped',
    'noise',
    'bypass-writes',
  ].map((name) => `-skip=report-${name}`),
  '-reason=a test is short',
  '-hold=10s',
];
const pausePath = '/v1/grapevine/migration/acl-pause';

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

interface Datacenter {
  readonly consul: RealConsul;
  readonly direct: FleetClient;
  readonly fleet: FleetProcess;
  readonly gateway: FleetGateway;
}

describeRealConsul("the import of a federation's ACLs", () => {
  const ends: (() => unknown)[] = [];
  let one: Datacenter;
  let two: Datacenter;
  const importAcls = ({ gateway, consul }: Datacenter, ...flags: string[]) => {
    const [program, ...first] = gatewayCommand();
    const sides = [`-from=${consul.url}`, `-to=${gateway.agent.url}`, `-token=${root}`];
    return runCommand(program, [...first, 'migrate', 'acl', ...sides, ...flags]);
  };
  const untilJoined = async (): Promise<void> => {
    await one.gateway.untilAnswer('/v1/grapevine/migration/status?dc=dc2', ({ status }) => status === 200);
    await two.gateway.untilAnswer('/v1/grapevine/migration/status?dc=dc1', ({ status }) => status === 200);
  };

  beforeAll(async () => {
    const [acl, encrypt] = [{ enabled: true, default_policy: 'deny' }, newKey()];
    const start = async (datacenter: string, primary?: Datacenter): Promise<Datacenter> => {
      const tokens = { agent: root, default: root, ...(primary ? { replication: root } : { master: root }) };
      const consul = await startRealConsul({
        config: {
          datacenter,
          primary_datacenter: 'dc1',
          acl: { ...acl, enable_token_replication: true, tokens },
          retry_join_wan: primary ? [`127.0.0.1:${primary.consul.ports.serfWan}`] : [],
        },
      });
      const direct = new FleetClient(consul.url);
      ends.push(
        () => direct.close(),
        () => consul.stop(),
      );
      const fleet = await FleetProcess.start({
        regions: ['eu'],
        datacenter,
        namePrefix: `${datacenter}-g`,
        encrypt,
        ...(primary && { program: releasedProgram() }),
        config: {
          primary_datacenter: 'dc1',
          acl: { ...acl, tokens: { default: root } },
          migration: { source: consul.url, token: root, limits: { lag: '30s' } },
          retry_interval_wan: '1s',
          retry_join_wan: primary ? [primary.fleet.endpoint('dc1-g1', 'wan')] : [],
        },
      });
      ends.push(() => fleet.close());
      return { consul, direct, fleet, gateway: fleet.gateway(`${datacenter}-g1`) };
    };
    one = await start('dc1');
    two = await start('dc2', one);
    for (const { gateway } of [two, one])
      expect(await gateway.cli('migrate', 'run', '-to=cutover', '-yes', ...short)).toMatchObject({
        code: 0,
        stderr: '',
      });
  }, 400_000);
  afterAll(async () => {
    for (const end of ends.toReversed()) await end();
  }, 120_000);

  test('is confirmed by a secondary of the last release', async () => {
    await untilJoined();
    expect(await importAcls(one, '-dry-run')).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('skipped'),
    });
  });

  test('remembers the cutover of that secondary through a restart', async () => {
    await two.gateway.kill();
    await one.gateway.restart();
    await one.gateway.untilAnswer('/v1/catalog/nodes', ({ status }) => status === 200);
    expect(await one.gateway.put('/v1/kv/lost?dc=dc2')).toMatchObject({
      status: 500,
      text: 'No path to datacenter',
    });
    await two.gateway.restart({ program: gatewayCommand() });
    await untilJoined();
  });

  test('delays a global write at the secondary, and makes it once the import is abandoned', async () => {
    const { id } = await one.gateway.json<{ id: string }>(pausePath, {});
    const held = two.gateway.json('/v1/acl/policy', { Name: 'held' });
    for (let n = 0; n < 5; n++) await two.gateway.json('/v1/acl/token', { Local: true });
    expect((await one.direct.get('/v1/acl/policies')).text).not.toContain('"held"');
    await one.gateway.json(pausePath, { end: id });
    expect(await held).toMatchObject({ Name: 'held' });
  });

  test('stops at a silent secondary. If that is skipped, it refuses every global write on its return, and after a restart in a cut', async () => {
    const { AccessorID, SecretID } = await two.gateway.json<Token>('/v1/acl/token', {});
    const policy = await two.gateway.json<{ ID: string }>('/v1/acl/policy', { Name: 'p' });
    const role = await two.gateway.json<{ ID: string }>('/v1/acl/role', { Name: 'r' });
    await two.gateway.kill();
    expect(await one.gateway.put(pausePath, '{}')).toMatchObject({
      status: 409,
      text: expect.stringContaining('dc2 ('),
    });
    expect((await importAcls(one)).stderr).toMatch(/dc2 \(.*-skip no-other-datacenters/);
    expect((await importAcls(one, '-skip=no-other-datacenters')).stdout).toContain('Imported');
    await two.gateway.restart();
    await untilJoined();
    const writes = [
      ...[
        'token',
        `token/${AccessorID}`,
        `token/${AccessorID}/clone`,
        'policy',
        `policy/${policy.ID}`,
        'role',
      ].map((path) => ['PUT', path] as const),
      ...[`token/${AccessorID}`, `policy/${policy.ID}`, `role/${role.ID}?dc=dc2`].map(
        (path) => ['DELETE', path] as const,
      ),
      ['POST', `logout?token=${SecretID}`] as const,
    ];
    const expectRefused = async (): Promise<void> => {
      const answers = await Promise.all(
        writes.map(([method, path]) =>
          two.gateway.ask(method, `/v1/acl/${path}`, method === 'PUT' ? '{}' : undefined),
        ),
      );
      expect(answers.map(({ status, text }) => `${status} ${text}`)).toEqual(
        writes.map(() => expect.stringMatching(/^500 .*Run "grapevine migrate finish" in dc2/)),
      );
    };
    await expectRefused();
    one.gateway.pause();
    await two.gateway.restart();
    await expectRefused().finally(() => one.gateway.resume());
  }, 400_000);

  test('leaves local tokens and logins working, and global writes work again after the secondary has imported', async () => {
    const { gateway } = two;
    const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    const Config = { JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })] };
    await gateway.json('/v1/acl/auth-method', { Name: 'jobs', Type: 'jwt', Config });
    await gateway.json('/v1/acl/binding-rule', { AuthMethod: 'jobs', BindType: 'service', BindName: 'job' });
    const nowS = Math.floor(Date.now() / 1000);
    const signed = [{ alg: 'RS256' }, { nbf: nowS - 60, exp: nowS + 600 }]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.');
    const BearerToken = `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}`;
    const login = await gateway.ask(
      'POST',
      '/v1/acl/login',
      JSON.stringify({ AuthMethod: 'jobs', BearerToken }),
    );
    expect(login).toMatchObject({ status: 200 });
    const { SecretID } = JSON.parse(login.text) as Token;
    expect(await gateway.ask('POST', `/v1/acl/logout?token=${SecretID}`)).toMatchObject({ status: 200 });
    const local = await gateway.json<Token>('/v1/acl/token', { Local: true });
    expect((await gateway.ask('DELETE', `/v1/acl/token/${local.AccessorID}`)).text).toBe('true');

    await untilJoined();
    const { code, stderr } = await importAcls(two);
    expect(`${code} ${stderr}`).toMatch(/^0 /);
    const global = await gateway.json<Token>('/v1/acl/token', {});
    expect((await one.gateway.get(`/v1/acl/token/self?token=${global.SecretID}`)).status).toBe(200);
  }, 400_000);
});
