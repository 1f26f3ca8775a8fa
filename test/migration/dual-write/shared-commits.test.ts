import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { SharedCommits } from '../../../migration/dual-write/shared-commits.ts';
import { getKv } from '../../../src/state/kv/kv.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';
import { systemClock } from '../../../src/io/host/clock.ts';

// In the phase dual writes are stored together after a while. Here that while never ends by itself.

let source: FakeServer;
let migrating: MigratingGateway;
let storeAll: () => Promise<void>;

beforeEach(async () => {
  source = await new FakeServer().open();
  migrating = await new MigratingGateway(source.address, new FakePhases(ruleOf('kv', 'app/', 'dual'))).open();
  // oxlint-disable-next-line typescript/unbound-method -- it is called on its object below
  const { next: original } = SharedCommits.prototype;
  const next = jest.spyOn(SharedCommits.prototype, 'next').mockImplementation(function (this: SharedCommits) {
    // Only the timer that this call starts never fires, however long it is.
    const sleep = jest.spyOn(systemClock, 'sleep').mockReturnValue(new Promise(() => {}));
    const stored = original.call(this);
    sleep.mockRestore();
    return stored;
  });
  storeAll = () => {
    (next.mock.contexts[0] as SharedCommits).now();
    return migrating.settled();
  };
});
afterEach(async () => {
  await storeAll();
  jest.restoreAllMocks();
  await migrating.close();
  await source.close();
});

const put = (key: string) => migrating.http.request(`/v1/kv/${key}`, { method: 'PUT', body: 'x' });
const isStored = (key: string): boolean => Boolean(getKv(migrating.gateway.view, key)?.value);

test('a write is stored at once when the next one of its key waits for it', async () => {
  await put('app/a');
  expect(isStored('app/a')).toBe(false);
  await put('app/a');
  expect(isStored('app/a')).toBe(true);
});

test('a write that is not stored yet counts as under way for a write pause', async () => {
  await put('app/a');
  expect(migrating.requests.interceptor.openWrites('kv', 'app/')).toBe(1);
});

test('the deletion of a tree takes along a key that was not stored yet', async () => {
  await put('app/tree/a');
  await migrating.http.request('/v1/kv/app/tree/?recurse', { method: 'DELETE' });
  await storeAll();
  expect(isStored('app/tree/a')).toBe(false);
});
