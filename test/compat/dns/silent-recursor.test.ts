import { expect, test } from '@jest/globals';
import type { DnsConfig } from '../../../compat/config/agent-config.ts';
import type { DnsCounters } from '../../../compat/dns/counters.ts';
import { Recursor } from '../../../compat/dns/recursor.ts';
import { startFakeRecursor } from './fake-recursor.ts';

test('once a silent recursor has all the questions that it may have, the next one answers the rest', async () => {
  const servers = [await startFakeRecursor(() => undefined), await startFakeRecursor()];
  const config: Partial<DnsConfig> = {
    recursors: servers.map(({ port }) => `127.0.0.1:${port}`),
    recursorMsMax: 600_000,
  };
  const counters = { recursionOverloads: 0 } as DnsCounters;
  const recursor = new Recursor({
    config: () => config as DnsConfig,
    random: () => 0,
    counters,
    inFlightMax: 8,
  });
  const asked = Array.from({ length: 16 }, () => recursor.addressesOf('foo.example.com'));
  const records = (await Promise.all(asked.slice(8))).flat();
  recursor.close();
  await Promise.all(servers.map((server) => server.close()));
  expect(records).toHaveLength(8);
});
