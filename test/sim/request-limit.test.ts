import { expect, test } from '@jest/globals';
import type { Phase } from '../../src/state/migration/phases.ts';
import { play, prefix, type Scene } from './lib/scene.ts';
import { mostGates } from '../support/skips.ts';

/** Below the pace at which replication lists a prefix that changes all the time. */
const limit = 16;
/** The budget saves unused requests for a twentieth of a second, and a window may begin with a request. */
const allowed = limit + limit / 20 + 1;

test('in every phase, a gateway sends Consul no more requests of its own than migration.limits allows', async () => {
  const peaks = new Map<Phase, number>();
  // Paused writes wait while a cutover raises the term key, so these requests count as the clients' (rule C1 of consul.ts).
  const raising: string[] = [];
  const script = async ({ fleet, owner, pass }: Scene): Promise<void> => {
    const { migration } = fleet;
    const sentMs = new Map<string, readonly number[]>();
    let stage = '';
    migration.onStage = (_, begun) => (stage = begun.stage);
    migration.links.onRequest = (gateway, request) => {
      if (stage === 'fence' && /_gw\/term\/|catalog\/service\/consul/.test(request)) {
        raising.push(request);
        return;
      }
      const lastSecond = [
        ...(sentMs.get(gateway) ?? []).filter((ms) => ms > fleet.nowMs - 1000),
        fleet.nowMs,
      ];
      sentMs.set(gateway, lastSecond);
      const phase = migration.phaseOf(owner, prefix);
      peaks.set(phase, Math.max(peaks.get(phase) ?? 0, lastSecond.length));
    };
    const stepTo = async (phase: Phase): Promise<void> => {
      const order = { prefix, phase, skip: mostGates, reason: 'a test', hold: '10s' };
      let isDone = false;
      migration.process(owner)?.order('step', order, () => (isDone = true));
      const dueMs = fleet.nowMs + 30_000;
      const isWaiting = (): boolean => !isDone && fleet.nowMs < dueMs;
      while (isWaiting()) await pass(100);
      expect(migration.phaseOf(owner, prefix)).toBe(phase);
    };
    // Clients write 100 keys a second on the authoritative side. None of them waits for a request of a gateway to Consul.
    const load = async (): Promise<void> => {
      const isCutOver = ['cutover', 'final'].includes(migration.phaseOf(owner, prefix));
      for (let i = 0; i < 150; i++) {
        const [key, value] = [`${prefix}load/${i % 50}`, migration.clients.value()];
        if (isCutOver) migration.process(owner)?.request('PUT', `/v1/kv/${key}`, value, () => {});
        else migration.source.put(key, value);
        await pass(10);
      }
    };
    const back = ['shadow', 'dual', 'mirror', 'passthrough'] as const;
    for (const phase of [...back, 'mirror', 'dual', 'shadow', 'local-reads', 'cutover', 'final'] as const) {
      await stepTo(phase);
      await load();
    }
  };
  await play(script, 0, { requestsPerSecondMax: limit });
  expect([...peaks].filter(([, peak]) => peak > allowed)).toEqual([]);
  expect(raising.length).toBeLessThanOrEqual(3);
  // The load did reach the limit in both directions.
  expect(Math.min(peaks.get('mirror') ?? 0, peaks.get('cutover') ?? 0)).toBeGreaterThanOrEqual(limit - 2);
});
