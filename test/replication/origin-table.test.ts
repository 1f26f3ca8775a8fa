import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { hashText } from '../../src/replication/hash.ts';
import { OriginTable } from '../../src/replication/origin-table.ts';
import { FakeLog } from './fake-log.ts';

describe('the digest of everything that was seen', () => {
  const originOf = (i: number): OriginId =>
    hashText(`origin ${i}`).toString(16).replace('-', 'f').padStart(32, '0') as OriginId;

  test('depends only on which entries were seen, not on their order', async () => {
    const entries = fc.uniqueArray(fc.tuple(fc.nat(5), fc.integer({ min: 1, max: 8 })), {
      selector: ([origin, seq]) => `${origin} ${seq}`,
    });
    await fc.assert(
      fc.property(entries, fc.func(fc.nat()), (seen, rank) => {
        const digestOf = (order: readonly (readonly [number, number])[]): number => {
          const log = new FakeLog(originOf(99), '00000000-0000-4000-8000-000000000001');
          const table = new OriginTable(log);
          for (const [origin, seq] of order) {
            log.introduce(originOf(origin), `node ${origin}`);
            log.merge({ origin: originOf(origin), seq, records: [] });
            table.refresh(table.row(originOf(origin)));
          }
          expect(new OriginTable(log).digest).toBe(table.digest);
          return table.digest;
        };
        const shuffled = seen.toSorted((a, b) => rank(...a) - rank(...b));
        expect(digestOf(shuffled)).toBe(digestOf(seen));
        expect(digestOf(seen.slice(1)) === digestOf(seen)).toBe(seen.length === 0);
      }),
      { numRuns: 60 },
    );
  });
});
