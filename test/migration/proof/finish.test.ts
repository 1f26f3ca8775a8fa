import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { reportGateNames } from '../../../migration/measure/report/gate-names.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

const root = '11111111-aaaa-bbbb-cccc-222222222222';
const short = [
  ...reportGateNames.map((name) => `-skip=report-${name}`),
  '-reason=a test is short',
  '-hold=10s',
];

describeRealConsul('migrate finish', () => {
  let consul: RealConsul;
  let fleet: FleetProcess;
  let url = '';

  const migrate = (...args: readonly string[]): Promise<CommandResult> => {
    const [program, ...first] = gatewayCommand();
    return runCommand(program, [...first, 'migrate', ...args], {
      env: { CONSUL_HTTP_ADDR: url, CONSUL_HTTP_TOKEN: root },
    });
  };
  const ask = async (method: string, path: string, body?: string): Promise<string> =>
    (
      await fetch(`${url}/v1/${path}`, { method, headers: { 'x-consul-token': root }, ...(body && { body }) })
    ).text();

  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'deny' };
    consul = await startRealConsul({
      config: { acl: { ...acl, tokens: { master: root, agent: root, default: root } } },
    });
    fleet = await FleetProcess.start({
      regions: ['eu'],
      config: {
        acl: { tokens: { default: root } },
        migration: { source: consul.url, token: root, limits: { lag: '30s' } },
      },
    });
    ({ url } = fleet.gateway('g1').agent);
  });
  afterAll(async () => {
    await fleet.close();
    await consul.stop();
  });

  test('changes nothing until all checks pass, and then leaves nothing that needs Consul', async () => {
    expect(await migrate('finish', '-yes')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('Not cut over yet'),
    });
    expect(await migrate('run', '-to=cutover', '-yes', ...short)).toMatchObject({ code: 0 });
    const { ID } = JSON.parse(await ask('PUT', 'session/create', '{"TTL":"600s"}')) as { ID: string };
    expect(await ask('PUT', `kv/leader?acquire=${ID}`, 'me')).toBe('true');

    expect(await migrate('finish', '-yes')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('-from'),
    });
    expect(await migrate('finish', `-from=${consul.url}`)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('Stopped before final'),
    });
    expect((await migrate('status')).stdout).not.toMatch(/ final, step/);

    const done = { code: 0, stdout: expect.stringMatching(/Consul can be turned off\.\n$/) };
    expect(await migrate('finish', `-from=${consul.url}`, '-yes')).toMatchObject(done);
    await consul.stop();
    expect(await migrate('finish')).toMatchObject(done);
    expect(await ask('PUT', `session/renew/${ID}`)).toContain('"Node":"g1"');
    expect(await ask('GET', 'kv/leader')).toContain(ID);
    expect(await ask('GET', 'catalog/nodes')).not.toContain(consul.nodeName);
    expect(await ask('GET', 'grapevine/migration/status')).not.toMatch(/"problem":"|"running":true/);

    // The configuration has neither `acl.enabled` nor a default policy. Consul's stays, also after a restart.
    const { SecretID } = JSON.parse(await ask('PUT', 'acl/token', '{}')) as { SecretID: string };
    const g1 = fleet.gateway('g1');
    expect((await g1.get(`/v1/kv/leader?token=${SecretID}`)).status).toBe(403);
    await g1.restart();
    expect((await g1.get(`/v1/kv/leader?token=${SecretID}`)).status).toBe(403);
  });
});
