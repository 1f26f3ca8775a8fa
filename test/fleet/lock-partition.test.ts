import { expect, test } from '@jest/globals';
import { setTimeout as delay } from 'node:timers/promises';
import { FleetProcess } from '../support/fleet-process.ts';

const testMsMax = 180_000;

test(
  'a lock has one holder in a partition: it is free for others only after its holder could not renew for a TTL',
  async () => {
    const fleet = await FleetProcess.start({
      detectsFailures: true,
      regions: ['eu', 'us'],
      links: { delayMs: () => 1 },
      config: { session_ttl_min: '2s' },
    });
    try {
      const [g1, g2] = [fleet.gateways[0]!, fleet.gateways[1]!];
      const create = { TTL: '4s', LockDelay: '1ms' };
      const { ID: holder } = await g2.json<{ ID: string }>('/v1/session/create', create);
      expect((await g2.put(`/v1/kv/lock?acquire=${holder}`, 'x')).text).toBe('true');
      const { ID: next } = await g1.json<{ ID: string }>('/v1/session/create', { LockDelay: '1ms' });
      let renewedMs = performance.now();
      let takenMs = 0;
      fleet.links!.cut('g1', 'g2');
      const renewing = (async () => {
        for (; takenMs === 0; await delay(500)) {
          const askedMs = performance.now();
          const { status } = await g2.put(`/v1/session/renew/${holder}`);
          if (status === 200) renewedMs = askedMs;
        }
      })();
      await fleet.until('the lock is free', async () => {
        return (await g1.put(`/v1/kv/lock?acquire=${next}`, 'y')).text === 'true';
      });
      takenMs = performance.now();
      await renewing;
      expect(takenMs - renewedMs).toBeGreaterThan(4000);
      fleet.links!.heal('g1', 'g2');
      await fleet.untilTogether();
      // Its time ended while it could not be renewed.
      expect((await g2.put(`/v1/session/renew/${holder}`)).status).toBe(404);
    } finally {
      await fleet.close();
    }
  },
  testMsMax,
);
