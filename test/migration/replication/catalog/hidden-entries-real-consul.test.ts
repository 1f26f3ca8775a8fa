import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { Kind } from '../../../../src/state/kinds.ts';
import { mirrorName } from '../../../../src/state/migration/mirror.ts';
import { sourceSettings } from '../../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../../support/real-consul.ts';
import { deregister, register } from '../../support.ts';
import { ReplicationFixture, until } from '../fixture.ts';

// A real process on a busy machine.
jest.setTimeout(60_000);

describeRealConsul('the replication of the catalog of a Consul that does not say what it hides', () => {
  let consul: RealConsul;
  let fixture: ReplicationFixture;

  beforeAll(async () => {
    const root = '11111111-aaaa-bbbb-cccc-222222222222';
    const acl = { enabled: true, default_policy: 'deny', tokens: { master: root, default: root } };
    consul = await startRealConsul({ config: { acl } });
  });
  afterEach(() => fixture.replication.stop());
  afterAll(() => consul.stop());

  /** With all permissions, since requests without a token have those of the agent's default token. */
  async function order<T>(path: string, body: object): Promise<T> {
    const answer = await fetch(`${consul.url}${path}`, { method: 'PUT', body: JSON.stringify(body) });
    return (await answer.json()) as T;
  }

  test('an instance that the token may read goes when it is deregistered; one that is hidden from then on stays', async () => {
    const rules = (more: string): object => ({
      Name: 'gateways',
      Rules: `key_prefix "" { policy = "write" } node_prefix "" { policy = "read" } service_prefix "" { policy = "read" } ${more}`,
    });
    const { ID } = await order<{ ID: string }>('/v1/acl/policy', rules(''));
    const { SecretID: token } = await order<{ SecretID: string }>('/v1/acl/token', { Policies: [{ ID }] });
    for (const Service of ['gone', 'hidden', 'stays'])
      await register(consul.url, { Node: 'host', Address: '192.0.2.1', Service: { Service } });
    fixture = new ReplicationFixture(undefined, { source: sourceSettings(consul.url, { token }) });
    fixture.replication.start();
    fixture.step('catalog', '', 'mirror');
    const services = (): string =>
      [...fixture.state.store.range(Kind.service, '', undefined)]
        .filter(({ value }) => value !== null)
        .map(mirrorName)
        .join();
    const shown = (): unknown => [services(), fixture.replication.status()];
    await until(() => services() === 'host/gone,host/hidden,host/stays', shown);

    await deregister(consul.url, { Node: 'host', ServiceID: 'gone' });
    await until(() => services() === 'host/hidden,host/stays', shown);
    const problem = (): string | undefined => fixture.replication.progress('catalog', '')?.problem;
    await until(() => problem() === undefined, shown);

    await order(`/v1/acl/policy/${ID}`, { ...rules('service "hidden" { policy = "deny" }'), ID });
    await register(consul.url, { Node: 'other', Address: '192.0.2.2' });
    await until(() => problem()?.startsWith('1 entry of the catalog') === true, shown);
    expect(services()).toBe('host/hidden,host/stays');
  });
});
