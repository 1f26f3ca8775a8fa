import { gzipSync } from 'node:zlib';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { sumCells } from '../../../../migration/report/evidence/sums.ts';
import { MissedWakes } from '../../../../migration/report/shadow/guarantees/missed-wakes.ts';
import type { KvEntry } from '../../../../migration/consul/read/consul-reader.ts';
import { atOnce } from '../../../../src/kernel/steps.ts';
import { withShortSlices } from '../../../support/counting-scheduler.ts';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { Rig } from './rig.ts';

const list = '/v1/kv/app/?recurse';

let rig: Rig;
let entries: readonly KvEntry[];

beforeEach(async () => {
  rig = await new Rig({ phases: new FakePhases(ruleOf('kv', '', 'shadow')) }).start();
  entries = Array.from({ length: 3_000 }, (_, at) => rig.source.put(`app/${10_000 + at}`, 'x'.repeat(200)));
});
afterEach(async () => {
  jest.restoreAllMocks();
  await rig.stop();
});

/** Clients get the list from Consul, compressed. */
function read(url: string, clients = 1): void {
  const answer = rig.source.answer(url);
  if ('kind' in answer) throw new Error(answer.why);
  const got = { request: rig.request(url), status: 200, index: answer.index, body: gzipSync(answer.body) };
  for (let at = 0; at < clients; at++)
    rig.shadow.observed({ ...got, answeredBy: 'source', tookMs: 0, encoding: 'gzip' });
}

function counts(): ReturnType<typeof sumCells>['counts'] {
  return sumCells(rig.shadow.ownEvidence().cells).counts;
}

/** Moves time on by seconds, and ends the looks that were due in each. */
async function looksOf(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    await rig.time.advance(1_000);
    await rig.idle();
  }
}

describe('a shadow read of a long list', () => {
  test('decodes a small part of the answers in each turn of the event loop', async () => {
    rig.copy(...entries);
    read(list);
    const parse = jest.spyOn(JSON, 'parse');
    const decoded: number[] = [];
    await withShortSlices(async () => {
      while (counts().matched === 0) {
        await new Promise((resolve) => setImmediate(resolve));
        decoded.push(parse.mock.calls.reduce((sum, [text]) => sum + text.length, 0));
        parse.mockClear();
      }
    });
    expect(decoded.reduce((sum, length) => sum + length)).toBeGreaterThan(2_000_000);
    expect(Math.max(...decoded)).toBeLessThan(220_000);
  });

  test.each([list, '/v1/kv/app/?keys'])('finds the one key that is missing at the end of %s', async (url) => {
    rig.copy(...entries.slice(0, -1));
    read(url);
    await looksOf(32);
    expect(counts()).toMatchObject({ compared: 1, persistent: 1 });
    expect(rig.shadow.ownEvidence().samples).toMatchObject([{ kind: 'missing', source: { status: 200 } }]);
  });

  test('is not called transient where the first entries arrive and the last ones never do', async () => {
    read(list);
    await rig.idle();
    expect(counts()).toMatchObject({ open: 1 });
    rig.copy(...entries.slice(0, 2_990));
    await looksOf(34);
    expect(counts()).toMatchObject({ transient: 0, persistent: 1 });
  });

  test('is not called transient either where those first entries arrive in two parts', async () => {
    read(list);
    await rig.idle();
    rig.copy(...entries.slice(10, -1));
    await looksOf(2);
    rig.copy(...entries.slice(0, 10));
    await looksOf(36);
    expect(counts()).toMatchObject({ transient: 0, persistent: 1 });
  });

  test('is transient where all entries arrive', async () => {
    read(list);
    await rig.idle();
    rig.copy(...entries);
    await looksOf(2);
    expect(counts()).toMatchObject({ transient: 1, open: 0 });
  });

  test('is dropped when those that wait fill the memory for them, which leaves room for short reads', async () => {
    rig.copy(...entries, rig.source.put('app/large', 'x'.repeat(400_000)));
    read(list, 100);
    rig.read('/v1/kv/app/10000');
    await rig.idle();
    const { matched, dropped } = counts();
    expect([matched + dropped, dropped > 80]).toEqual([101, true]);
    expect(rig.shadow.ownEvidence().cells.find(({ endpoint }) => endpoint === 'kv-get')?.counts.matched).toBe(
      1,
    );
    read(list);
    await rig.idle();
    expect(counts().matched).toBe(matched + 1);
  }, 60_000);
});

test('an answer whose comparison was overtaken by that of a newer one is no missed wake-up', () => {
  const wakes = new MissedWakes();
  const check = (status: number, index: number, readMs: number): boolean | undefined => {
    const answer = {
      status,
      index,
      contentType: undefined,
      entries: new Map(),
      isOrdered: false,
      leftOut: '',
    };
    return atOnce(wakes.check('question', answer, readMs));
  };
  expect([check(200, 9, 20), check(404, 8, 10), check(404, 9, 30)]).toEqual([undefined, undefined, true]);
});
