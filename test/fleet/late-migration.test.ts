import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AgentProcess } from '../support/agent-process.ts';
import { type FleetGateway, FleetProcess } from '../support/fleet-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';

interface Status {
  readonly rules: readonly { readonly kind: string; readonly prefix: string; readonly phase: string }[];
}

describeRealConsul('a gateway that runs before anything is migrated', () => {
  let consul: AgentProcess;
  let fleet: FleetProcess;
  let first: FleetGateway;

  beforeAll(async () => {
    consul = await startRealConsul();
    await fetch(`${consul.url}/v1/kv/app/greeting`, { method: 'PUT', body: 'hello' });
    fleet = await FleetProcess.start({ regions: ['eu'] });
    first = fleet.gateway('g1');
  }, 120_000);
  afterAll(async () => {
    await Promise.all([fleet.close(), consul.stop()]);
  });

  test('acts on the rules of a migration that another gateway brings', async () => {
    const put = await first.put('/v1/kv/own/key', 'decided here');
    expect(put.text).toBe('true');
    const second = await fleet.add({
      name: 'g2',
      region: 'eu',
      config: { migration: { source: consul.url } },
    });
    await fleet.until('both act on the first rules', async () => {
      const { stdout, stderr } = await second.cli('migrate', 'phase', 'app/', 'mirror', '-dry-run');
      if (/gateways-act-on-this-step: all 2/.test(stdout)) return true;
      throw new Error(stdout + stderr);
    });
    const { rules } = await first.json<Status>('/v1/grapevine/migration/status');
    expect(rules).toContainEqual(expect.objectContaining({ kind: 'kv', prefix: '', phase: 'passthrough' }));
    // Consul is authoritative now, and this gateway has none to ask: it does not answer with what it holds itself.
    const answer = await first.get('/v1/kv/own/key');
    expect([answer.status, answer.text]).toEqual([500, expect.stringContaining('source')]);
  }, 180_000);
});
