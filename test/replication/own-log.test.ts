import { expect, test } from '@jest/globals';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { OriginTable } from '../../src/replication/origin-table.ts';
import { Outbox } from '../../src/replication/outbox.ts';
import { OwnLog } from '../../src/replication/own-log.ts';
import { instantAt } from '../support/instant-at.ts';
import { FakeLog } from './fake-log.ts';

test.each([
  [100, [1, 2, 3, 4, 5, 6]],
  [400_000, [4, 5, 6]],
])('of six entries of %i bytes the newest megabyte is broadcast', (bytes, seqs) => {
  const log = new FakeLog('1'.repeat(32) as OriginId, '00000000-0000-4000-8000-000000000001');
  for (let at = 1; at <= 6; at++)
    log.write([{ key: `k${at}`, value: new Uint8Array(bytes) }], instantAt(at * 1000));
  const own = new OwnLog(log, new OriginTable(log), new Outbox(0), 0);
  expect(own.read({ from: 1, to: 6 }).map(({ seq }) => seq)).toEqual(seqs);
});
