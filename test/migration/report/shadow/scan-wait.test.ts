import { expect, test } from '@jest/globals';
import { serve } from '../../../../migration/calls/calls.ts';
import { calls } from '../../../../migration/calls/table.ts';
import { sumCells } from '../../../../migration/report/evidence/sums.ts';
import { Rig } from './rig.ts';

const scanMs = 80_000;

/** Counts the lasting differences that a client's read, its repetition and a sweep find in a key that is new at Consul. */
async function lasting(options: {
  readonly isCopied: boolean;
  readonly problem?: string;
}): Promise<readonly number[]> {
  const rig = await new Rig().start();
  const { clock } = rig.time;
  const startMs = clock.monoMs();
  serve(rig.gateway, calls.gateFacts, () => ({
    repairs: { keys: 0, oldestMs: 0 },
    highestIndex: 0,
    sourceIndex: 0,
    paused: undefined,
    rehearsal: undefined,
    reverse: undefined,
    tail: {
      backfilled: true,
      items: 0,
      bytes: 0,
      itemsTotal: 0,
      itemsPerSecond: 0,
      etaMs: 0,
      throttledBy: [],
      breaker: undefined,
      verifiedThroughIndex: 0,
      lagMs: 300,
      problem: options.problem,
      auditAgeMs: clock.monoMs() - startMs < scanMs ? clock.monoMs() - startMs + 1000 : 0,
    },
  }));
  const entry = rig.source.put('new/key', 'value');
  if (options.isCopied) clock.after(scanMs, () => rig.copy(entry));
  await rig.reads('/v1/kv/new/key');
  const [{ differed }, { persistent }] = await rig.time.until(
    Promise.all([rig.shadow.repeatReads('kv', ''), rig.shadow.verify('kv', '')]),
  );
  await rig.time.advance(scanMs);
  const { counts } = sumCells(rig.shadow.ownEvidence().cells);
  await rig.stop();
  return [counts.persistent, differed, persistent];
}

test('a key that the next scan brings is no lasting difference, however late that scan is', async () => {
  expect(await lasting({ isCopied: true })).toEqual([0, 0, 0]);
});

test('a key that is missing after that scan is a lasting difference', async () => {
  expect(await lasting({ isCopied: false })).toEqual([1, 1, 1]);
});

test('no scan is waited for while replication has a problem', async () => {
  expect(await lasting({ isCopied: true, problem: 'Consul refuses the token' })).toEqual([1, 1, 1]);
});
