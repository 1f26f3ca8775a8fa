import { expect, test } from '@jest/globals';
import type { RequestTiming } from '../../../migration/consul/consul.ts';
import type { GateFacts } from '../../../migration/gates/facts.ts';
import { lagGate } from '../../../migration/gates/judges.ts';
import { LagSamples } from '../../../migration/operators/report/lag-samples.ts';
import { LagMeter } from '../../../migration/replication/lag-meter.ts';

const fast: RequestTiming = { queuedMs: 0, tookMs: 2, outcome: 'answered' };

test.each<[what: string, load: number, timings: readonly Partial<RequestTiming>[], named: string]>([
  ['a full core, which delays everything', 1, [{ queuedMs: 900, tookMs: 400 }], 'the core of the gateway'],
  ['a long queue for the budget', 0.3, [{ queuedMs: 900 }], 'migration.limits.requests_per_second'],
  ['slow reads beside fast ones', 0.3, [{}, { tookMs: 3000 }], 'Consul responds slowly'],
  ["Consul's rate limit", 0.3, [{ queuedMs: 900 }, { outcome: 'limited' }], 'request limits of Consul'],
  ['no fast read at all', 0.3, [{ tookMs: 300 }, { tookMs: 3000 }], 'check the link'],
  ['lost requests', 0.3, [{ outcome: 'unanswered' }], 'check the link'],
])('the gate on lag names the cause of %s', (_, load, timings, named) => {
  let nowMs = 0;
  const meter = new LagMeter(
    () => nowMs,
    () => load,
  );
  for (; nowMs < 8000; nowMs += 500) for (const timing of timings) meter.add({ ...fast, ...timing });
  const progress = { lagMs: 9000, lagCause: meter.cause, throttledBy: [] };
  const { detail } = lagGate({ progress, lagMsMax: 5000 } as unknown as GateFacts);
  expect(detail).toContain(named);
  expect(detail.includes('link')).toBe(named.includes('link'));
});

test('a cause is forgotten once requests are fast again, and a blocking query is never slow', () => {
  let nowMs = 0;
  const meter = new LagMeter(
    () => nowMs,
    () => 0.3,
  );
  meter.add({ ...fast, tookMs: 3000 });
  for (; nowMs < 11_000; nowMs += 500) meter.add({ ...fast, tookMs: undefined });
  expect(meter.cause).toBeUndefined();
});

test('the report names what mostly caused the late samples', () => {
  const [samples, rule] = [new LagSamples(5000), { of: 'kv', prefix: '' } as const];
  for (const lagCause of ['core', 'core', 'link']) samples.add(rule, { atMs: 1, lagMs: 9000, lagCause });
  for (let n = 0; n < 9; n++) samples.add(rule, { atMs: 2, lagMs: 2000, lagCause: 'bound' });
  expect(samples.lagOf(rule, 0, { atMs: 3, lagMs: 0 })?.cause).toBe('core');
});
