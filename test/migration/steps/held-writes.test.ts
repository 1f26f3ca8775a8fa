import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { mostGates } from '../../support/skips.ts';

const testMsMax = 240_000;
const keys = 12_000;
const perTxn = 60;
const base = '/v1/grapevine/migration';

describeRealConsul('a prefix of 12,000 keys, with clients at three gateways that write all the time', () => {
  let consul: RealConsul;
  let source: FleetClient;
  let fleet: FleetProcess;
  const answers = new Map<string, number>();
  let isOver = false;
  let clients: readonly Promise<void>[] = [];

  const step = async (phase: string): Promise<StepReport> => {
    const order = { prefix: 'app/', phase, skip: phase === 'cutover' ? mostGates : [], reason: 'a test' };
    for (;;) {
      const answer = await fleet.gateway('g1').put(`${base}/step`, JSON.stringify(order));
      const report = JSON.parse(answer.text) as StepReport;
      if (report.result === 'done') return report;
      if (report.result !== 'blocked') throw new Error(`${phase}: ${report.message}`);
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  };

  beforeAll(async () => {
    consul = await startRealConsul();
    source = new FleetClient(consul.url);
    for (let from = 0; from < keys; from += perTxn) {
      const ops = Array.from({ length: perTxn }, (_, i) => ({
        KV: {
          Verb: 'set',
          Key: `app/${from + i}`,
          Value: Buffer.from(`value ${from + i}`).toString('base64'),
        },
      }));
      await source.put('/v1/txn', JSON.stringify(ops));
    }
    fleet = await FleetProcess.start({
      regions: ['eu', 'eu', 'us'],
      config: { migration: { source: consul.url, limits: { lag: '30s', hold: '10s' } } },
    });
    await fleet.until('rules are written', async () => {
      const { rules } = await fleet.gateway('g1').json<{ rules: unknown[] }>(`${base}/status`);
      return rules.length === 2;
    });
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads']) await step(phase);
    clients = fleet.gateways.map(async (gateway) => {
      for (let n = 0; !isOver; n += 1) {
        const { status, text } = await gateway.put(`/v1/kv/app/${n % 500}/${gateway.name}`, `${n}`);
        const said = `${gateway.name} ${status} ${status === 200 ? text.trim() : text}`;
        answers.set(said, (answers.get(said) ?? 0) + 1);
        await new Promise((resolve) => setTimeout(resolve, 5));
      }
    });
  }, testMsMax);
  afterAll(async () => {
    isOver = true;
    await Promise.allSettled(clients);
    source?.close();
    await fleet?.close();
    await consul?.stop();
  }, testMsMax);

  test(
    'is moved three times each way with a write pause, and no paused write is refused',
    async () => {
      const heldMs: (number | null)[] = [];
      for (const phase of ['cutover', 'local-reads', 'cutover', 'local-reads', 'cutover', 'local-reads'])
        heldMs.push((await step(phase)).heldMs);
      expect([...answers.keys()].toSorted()).toEqual(['g1 200 true', 'g2 200 true', 'g3 200 true']);
      expect(heldMs).not.toContain(null);
    },
    testMsMax,
  );
});
