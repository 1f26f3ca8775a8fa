import { describe, expect, test } from '@jest/globals';
import { validateService } from '../../../compat/agent/registration.ts';
import type { JsonValue } from '../../../compat/wire/go-json.ts';
import { must } from '../../../src/kernel/assert.ts';
import { getNode, nodeValue } from '../../../src/state/catalog/catalog.ts';
import { serfHealth } from '../../../src/state/catalog/find-check.ts';
import { coordinateOrigin, coordinateSet } from '../../../src/state/catalog/coordinates.ts';
import { AgentFixture } from './agent-fixture.ts';

async function register(fixture: AgentFixture, body: JsonValue) {
  const admitted = validateService(body, 'api', { remoteScripts: false });
  if (!admitted.ok) throw new Error(admitted.error.body);
  return await fixture.agent.registerService({ ...admitted.value, replaceChecks: false });
}

describe("the agent's own node in the catalog", () => {
  test('every minute the agent restores its own entries and removes those of others on its node', async () => {
    const fixture = await AgentFixture.start();
    await register(fixture, { Name: 'web', Check: { TTL: '10m' } });
    await fixture.commit({
      kind: 'catalog-register',
      node: { id: '', node: 'N1', address: '1.2.3.4', taggedAddresses: null, meta: null },
      skipNodeUpdate: false,
      service: { ...must(fixture.catalogServices()[0]), id: 'stranger', service: 'stranger' },
      checks: [{ ...must(fixture.catalogChecks()[0]), checkId: 'odd', serviceId: 'stranger' }],
    });
    await fixture.commit({ kind: 'catalog-deregister', node: 'n1', serviceId: 'web', checkId: '' });
    expect(fixture.catalogIds()).toEqual(['consul', 'stranger', 'odd']);
    await fixture.advance(60_000);
    expect(fixture.catalogIds()).toEqual(['consul', 'web', 'service:web']);
    const node = getNode(fixture.store, 'n1');
    expect(node && nodeValue(node)).toMatchObject({ node: 'n1', address: '10.1.1.1' });
  });

  test('a gateway that is leaving does not register its node again', async () => {
    let leaving = false;
    const fixture = await AgentFixture.start({ leaving: () => leaving });
    leaving = true;
    await fixture.commit({ kind: 'catalog-deregister', node: 'N1', serviceId: '', checkId: '' });
    await fixture.advance(60_000);
    expect(getNode(fixture.store, 'n1')).toBeUndefined();
  });

  test('a node that was deregistered is registered again at once, with its services, checks and coordinate', async () => {
    const fixture = await AgentFixture.start();
    await register(fixture, { Name: 'web', Check: { TTL: '10m' } });
    const { ports } = fixture;
    const startedMs = ports.monoMs();
    for (let round = 0; round < 2; round++) {
      await fixture.commit({ kind: 'catalog-deregister', node: 'N1', serviceId: '', checkId: '' });
      expect(getNode(fixture.store, 'n1')).toBeUndefined();
      await fixture.advance(0);
      expect(getNode(fixture.store, 'n1')).toBeDefined();
      expect(serfHealth(fixture.store, 'n1')?.status).toBe('passing');
      expect(fixture.catalogIds()).toEqual(['consul', 'web', 'service:web']);
      expect(coordinateSet(fixture.store, 'n1').size).toBe(1);
    }
    expect(ports.monoMs()).toBe(startedMs);
  });

  test('the node gets a coordinate unless coordinates are off, and a measured coordinate is kept', async () => {
    const fixture = await AgentFixture.start();
    expect(coordinateSet(fixture.store, 'n1').get('')).toMatchObject(coordinateOrigin);
    const measured = { ...coordinateOrigin, height: 0.5 };
    await fixture.commit({
      kind: 'coordinate-update',
      coordinate: { node: 'n1', segment: '', ...measured },
    });
    await fixture.agent.sync();
    expect(coordinateSet(fixture.store, 'n1').get('')).toMatchObject(measured);
    const without = await AgentFixture.start({ coordinates: false });
    expect(coordinateSet(without.store, 'n1').size).toBe(0);
  });

  test('the agent proposes no command while the catalog is correct', async () => {
    const fixture = await AgentFixture.start();
    await register(fixture, { Name: 'web', Check: { TTL: '10m' }, Tags: ['a'] });
    fixture.proposed.length = 0;
    await fixture.advance(300_000);
    expect(fixture.proposed).toEqual([]);
  });

  test('changed tags are kept if the service has EnableTagOverride, and restored otherwise', async () => {
    const fixture = await AgentFixture.start();
    await register(fixture, { Name: 'free', Tags: ['a'], EnableTagOverride: true, Check: { TTL: '10m' } });
    await register(fixture, { Name: 'fixed', Tags: ['a'] });
    const node = getNode(fixture.store, 'n1');
    for (const service of fixture.catalogServices()) {
      if (service.id === 'consul' || node === undefined) continue;
      await fixture.commit({
        kind: 'catalog-register',
        node: nodeValue(node),
        skipNodeUpdate: true,
        service: { ...service, tags: ['b'] },
        checks: [],
      });
    }
    await fixture.agent.sync();
    const tags = new Map(fixture.catalogServices().map(({ id, tags: own }) => [id, own]));
    expect(tags.get('free')).toEqual(['b']);
    expect(tags.get('fixed')).toEqual(['a']);
    expect(fixture.agent.services().get('free')?.tags).toEqual(['b']);
    expect(fixture.catalogChecks()[0]?.serviceTags).toEqual(['b']);
  });
});
