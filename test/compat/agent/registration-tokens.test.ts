import { beforeEach, describe, expect, test } from '@jest/globals';
import type { Registered, Standing } from '../../../compat/acl/registration-permissions.ts';
import { validateCheckBody, validateService } from '../../../compat/agent/registration.ts';
import { AgentFixture, type FixtureConfig } from './agent-fixture.ts';

const policy = { remoteScripts: false };
const done = { kind: 'done' };

describe('what was registered with a token', () => {
  /** By secret. */
  let standings: Map<string, Standing>;
  let asked: Registered[];
  let fixture: AgentFixture;
  const config: FixtureConfig = {
    standingOf: (registered) => {
      asked.push(registered);
      return Promise.resolve(standings.get(registered.token) ?? 'denied');
    },
  };

  beforeEach(async () => {
    standings = new Map([['s', 'allowed']]);
    asked = [];
    fixture = await AgentFixture.start(config);
    const service = validateService(
      { Name: 'web', Check: { CheckID: 'c', TTL: '60m', Status: 'passing' } },
      'api',
      policy,
    );
    const check = validateCheckBody({ Name: 'of-node', TTL: '60m', Status: 'passing' }, 'api', policy);
    if (!service.ok || !check.ok) throw new Error('invalid');
    await fixture.agent.registerService({ ...service.value, replaceChecks: false }, 's');
    await fixture.agent.registerCheck(check.value, 's');
  });

  const published = (of = fixture): Record<string, string> =>
    Object.fromEntries(of.catalogChecks().map(({ checkId, status }) => [checkId, status]));

  test('is published as long as the token may write it, and deregistered at any time', async () => {
    expect(await fixture.agent.updateCheck('c', 'warning', '')).toEqual(done);
    expect(published()).toMatchObject({ c: 'warning', 'of-node': 'passing' });
    expect(asked.at(-1)).toEqual({ token: 's', resource: 'service', name: 'web' });
    await fixture.agent.updateCheck('of-node', 'warning', '');
    expect(asked.at(-1)).toEqual({ token: 's', resource: 'node', name: 'n1' });

    standings.set('s', 'denied');
    expect(await fixture.agent.updateCheck('c', 'critical', '')).toEqual(done);
    expect(published()).toMatchObject({ c: 'warning' });
    expect(fixture.agent.checks().get('c')?.status).toBe('critical');
    expect(fixture.logged).toContain('Check registration blocked by ACLs');
    await fixture.advance(60_000);
    expect(published()).toMatchObject({ c: 'warning' });

    standings.set('s', 'allowed');
    await fixture.advance(60_000);
    expect(published()).toMatchObject({ c: 'critical' });
    standings.set('s', 'denied');
    await fixture.agent.deregisterService('web');
    expect(fixture.catalogServices().map(({ id }) => id)).toEqual(['consul']);
  });

  test('keeps its token over a restart', async () => {
    standings.set('s', 'denied');
    const next = await fixture.restart(config);
    await next.agent.updateCheck('c', 'critical', '');
    expect(published(next)).toMatchObject({ c: 'passing' });
  });

  test('is published soon after it is known again what the token may do', async () => {
    standings.set('s', 'unknown');
    await fixture.agent.updateCheck('c', 'critical', '');
    expect(published()).toMatchObject({ c: 'passing' });
    standings.set('s', 'allowed');
    await fixture.advance(2000);
    expect(published()).toMatchObject({ c: 'critical' });
  });

  test('is in a configuration file with a token of its own, or with the one for such files', async () => {
    standings.set('own', 'allowed');
    const services = [{ name: 'a', token: 'own' }, { name: 'b', token: 'other' }, { name: 'c' }];
    const next = await fixture.restart({ ...config, services });
    const names = (): readonly string[] => next.catalogServices().map(({ id }) => id);
    expect(names()).toEqual(['a', 'consul', 'web']);
    standings.set('of files', 'allowed');
    await next.advance(60_000);
    expect(names()).toEqual(['a', 'c', 'consul', 'web']);
  });
});
