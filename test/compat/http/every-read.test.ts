import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Unconfirmed } from '../../../compat/fleet/fleet-port.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import { HttpFixture } from './http-fixture.ts';
import { FleetSnapshots, type FleetSnapshotsOptions } from '../../../compat/snapshot/fleet-snapshots.ts';
import type { RunningFleet } from '../../../compat/fleet/gossip-fleet.ts';

// Every route of the table is read at a gateway whose copy fails the freshness check.

const refused = (): Promise<Unconfirmed> =>
  Promise.resolve({ kind: 'unconfirmed', zone: '', owner: 'eu', reason: 'it is away' });
const id = '11111111-1111-4111-8111-111111111111';

/** These describe this gateway's own view, and must work when nothing else does. */
const diagnostic =
  /^\/v1\/(agent\/|status\/|operator\/(raft|autopilot)|(catalog|coordinate)\/datacenters|grapevine\/(status|why|zones|sharing|agents))/;

let gateway: HttpFixture;
let looks = 0;

beforeAll(async () => {
  const freshness = () => ({ knownLeader: false, lastContactMs: 60_000 });
  gateway = await new HttpFixture({
    routes: routeTable,
    fleet: { freshness, confirm: refused, catchUp: refused },
  }).open();
  const view = new Proxy(gateway.context.view, {
    get: (store, name) => {
      looks += 1;
      const member: unknown = Reflect.get(store, name);
      return typeof member === 'function' ? member.bind(store) : member;
    },
  });
  // A save asks the owners itself.
  const port = {
    freshness,
    confirm: refused,
    zones: () => [{ prefix: '', owner: 'eu', region: 'eu' }],
    self: () => ({ facts: { region: 'eu' } }),
  };
  const options = {
    view,
    directory: mkdtempSync(join(tmpdir(), 'grapevine-test-')),
    mirrored: async () => [],
  };
  const snapshots = new FleetSnapshots(
    { port } as unknown as RunningFleet,
    options as unknown as FleetSnapshotsOptions,
  );
  Object.assign(gateway.context, { view, snapshots });
});

afterAll(() => gateway.close());

test.each(['', 'consistent', 'max_stale=1s'])(
  'no route looks at the copy before the check of "?%s"',
  async (mode) => {
    const unchecked: string[] = [];
    for (const { path, methods, reads } of routeTable) {
      if (methods.GET === undefined || diagnostic.test(path)) continue;
      const rests = path.endsWith('/')
        ? [`${id}?`, `${id}/execute?`, `${id}/explain?`, '?recurse&limit=1&', '?recurse&stream&']
        : ['?'];
      for (const rest of rests) {
        looks = 0;
        const { status, text, headers } = await gateway.request(path + rest + mode);
        const claimsAge = status === 200 && 'x-consul-lastcontact' in headers;
        if (looks > 0 || claimsAge || (reads && !text.includes('it is away')))
          unchecked.push(`${path}${rest}: ${status}`);
      }
    }
    expect(unchecked).toEqual([]);
    const body = JSON.stringify([{ KV: { Verb: 'get', Key: 'k' } }]);
    expect((await gateway.request(`/v1/txn?${mode}`, { method: 'PUT', body })).text).toContain('it is away');
  },
);
