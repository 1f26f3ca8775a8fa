import { expect, test } from '@jest/globals';
import { json, type Reply } from '../../../compat/wire/http.ts';
import type { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import { worseHealth } from '../../../migration/hosts/autopilot-health.ts';
import { apiRequest } from '../../support/state.ts';

/** A tolerance of a healthy side; `lost`: it has lost one of three servers; `down`: it does not respond. */
type Side = number | 'lost' | 'down';

function replyOf(side: Side, name: string): Reply {
  const reply = json({
    Healthy: side !== 'lost',
    FailureTolerance: typeof side === 'number' ? side : 0,
    Servers: [name],
  });
  return { ...reply, status: side === 'lost' ? 429 : 200 };
}

test.each<[Side, Side, 'Consul' | 'the gateways', unknown]>([
  [1, 1, 'the gateways', [200, 1, 'gateway']],
  ['lost', 1, 'the gateways', [429, 0, 'consul']],
  [1, 'lost', 'the gateways', [429, 0, 'gateway']],
  ['down', 1, 'the gateways', [429, 0, 'gateway']],
  [1, 0, 'the gateways', [200, 0, 'gateway']],
  [1, 'lost', 'Consul', [429, 0, 'gateway']],
  ['lost', 1, 'Consul', [429, 0, 'consul']],
  [1, 0, 'Consul', [200, 1, 'consul']],
])(
  'with %s at Consul and %s at the gateways, and data owned by %s, the health is %j',
  async (there, here, owner, expected) => {
    const { status: code, body: text } = replyOf(there, 'consul');
    const passWhole: SourceProxy['passWhole'] = () =>
      Promise.resolve(
        there === 'down'
          ? { kind: 'unsent', why: 'ECONNREFUSED' }
          : { kind: 'answer', status: code, body: Buffer.from(text), header: () => undefined },
      );
    const request = apiRequest('GET', '/v1/operator/autopilot/health');
    const own = Promise.resolve(replyOf(here, 'gateway'));
    const { status, body } = await worseHealth(request, { passWhole }, own, owner === 'Consul');
    const shown = JSON.parse(Buffer.from(body).toString()) as { FailureTolerance: number; Servers: string[] };
    expect([status, shown.FailureTolerance, ...shown.Servers]).toEqual(expected);
  },
);
