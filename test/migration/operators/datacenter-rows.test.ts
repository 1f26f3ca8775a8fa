import { expect, test } from '@jest/globals';
import { OtherDatacenters } from '../../../migration/fleet/other-datacenters.ts';
import { withDatacenters } from '../../../migration/operators/datacenter-rows.ts';
import { finishAdvice } from '../../../migration/operators/finish-advice.ts';
import type { DatacenterProgress } from '../../../migration/ports/heard-datacenters.ts';
import type { PartContext } from '../../../migration/ports/parts.ts';
import type { StatusBody } from '../../../migration/status.ts';
import { FakePhases, LiveGateway, partContext, sourceSettings } from '../../support/live-gateway.ts';

function finished(overridden: readonly string[] = [], paired = 0): StatusBody {
  const parts = { server: { address: '127.0.0.1' }, sessions: { paired } };
  return {
    source: { acl: 'off' },
    rules: ['kv', 'catalog'].map((kind) => ({ kind, prefix: '', phase: 'final', overridden })),
    gateways: [{ name: 's1', status: { hasSource: true, rules: [], parts } }],
  } as unknown as StatusBody;
}

const heard = (stamp: number, isDone?: boolean): DatacenterProgress => ({
  name: 'dc2',
  cutover: { isMade: true, stamp },
  acls: { state: 'consul', stamp: 0 },
  isGone: true,
  ...(isDone !== undefined && { isDone }),
});

/** What `finish` prints in a finished datacenter. `ofOther`: the status of dc2, if the WAN pool has it. */
async function adviceAfter(news: readonly DatacenterProgress[], ofOther?: StatusBody): Promise<string> {
  const live = new LiveGateway();
  const others = new OtherDatacenters(partContext(live, new FakePhases(), sourceSettings('127.0.0.1:1')));
  for (const each of news) await others.store([each]);
  const { view, clock, datacenter } = live;
  const gateway = { view, clock, datacenter, wan: { datacenters: () => (ofOther ? ['dc2'] : []) } };
  const status = await withDatacenters(
    { gateway } as unknown as PartContext,
    Promise.resolve(finished()),
    () =>
      Promise.resolve({
        kind: 'reply',
        status: 200,
        contentType: 'application/json',
        body: Buffer.from(JSON.stringify(ofOther)),
      }),
  );
  return (await finishAdvice({ ask: <T>() => Promise.resolve(status as T) }, false, finished())).join('\n');
}

test.each([
  ['has left before its finish', [heard(1, false)], undefined, 'has no gateways in the WAN pool'],
  ['has left, and ran 0.7', [heard(1)], undefined, 'has no gateways in the WAN pool'],
  [
    'has begun another migration',
    [heard(1, true), heard(2, false)],
    undefined,
    'has no gateways in the WAN pool',
  ],
  [
    'has skipped a gate that outlives its skip',
    [],
    finished(['no-client-agents']),
    'has skipped no-client-agents',
  ],
  ['has sessions of Consul', [], finished([], 2), 's1 has 2 sessions of Consul'],
])('`finish` keeps Consul for a datacenter that %s, and says how to go on', async (_, news, status, why) => {
  const advice = await adviceAfter(news, status);
  expect(advice).toContain(`- dc2: ${why}\nIf such a datacenter is permanently gone`);
  expect(advice).not.toMatch(/sudo grapevine swap -finish|Consul can be turned off/);
});

test.each([
  ['has left after its finish', [heard(1, false), heard(1, true), heard(1, false)], undefined],
  ['has skipped a gate of the report', [], finished(['report-staleness'])],
])('`finish` turns Consul off although a datacenter %s', async (_, news, status) => {
  expect(await adviceAfter(news, status)).toContain('sudo grapevine swap -finish');
});

test('a lag that is not known yet, as around a cutover, does not fail the status', async () => {
  const { view, clock, datacenter } = new LiveGateway();
  const gateway = { view, clock, datacenter, wan: { datacenters: () => ['dc2'] } };
  const rules = [{ tail: { lagMs: Infinity }, reverse: { lagMs: Infinity } }];
  const own = { ...finished(), gateways: [{ name: 's1', status: { rules } }] } as unknown as StatusBody;
  const status = await withDatacenters({ gateway } as unknown as PartContext, Promise.resolve(own), () =>
    Promise.reject(new Error('unreachable')),
  );
  expect(status.datacenters?.[0]?.state).toMatchObject({ lagMs: null });
});
