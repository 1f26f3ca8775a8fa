import { describe, expect, test } from '@jest/globals';
import { sumCells, sumScopes } from '../../../../migration/report/evidence/sums.ts';
import type { EvidenceStore } from '../../../../migration/report/shadow/evidence-store.ts';
import { buildReport } from '../../../../migration/report/build.ts';
import { facts } from '../synthetic.ts';
import { FakeTime } from './fake-time.ts';
import { FakeFleet, Rig } from './rig.ts';
import { SourceDouble } from './source-double.ts';

/** Two gateways of two regions before one source. */
async function pair(
  options: ConstructorParameters<typeof Rig>[0] = {},
): Promise<readonly [Rig, Rig, FakeFleet]> {
  const fleet = new FakeFleet();
  const shared = { ...options, fleet, time: new FakeTime(), source: new SourceDouble() };
  const [a, b] = [new Rig({ ...shared, name: 'gw-a' }), new Rig({ ...shared, name: 'gw-b', region: 'far' })];
  a.shadow.start();
  b.shadow.start();
  await shared.time.advance(1);
  return [a, b, fleet];
}

function acknowledge(rig: Rig, key: string, value: string): ReturnType<SourceDouble['put']> {
  const entry = rig.put(key, value);
  const nowMs = rig.time.nowMs;
  const { modifyIndex: index } = entry;
  rig.shadow.acknowledged({ key, index, deleted: false, sourceMs: nowMs, hereMs: nowMs + 3 });
  return entry;
}

describe('the visibility of writes on other gateways', () => {
  test('is measured by when a write arrived, whatever the round trip', async () => {
    const [a, b, fleet] = await pair();
    fleet.latencyMs = 15;
    for (let at = 0; at < 40; at += 1) {
      const entry = acknowledge(a, `k/${at}`, 'x');
      await a.time.advance(140);
      b.copy(entry);
      await a.time.advance(2_000);
    }
    const { visibility } = sumScopes(a.shadow.ownEvidence().scopes);
    const bin = (where: 'own' | 'all', ms: number): object | undefined =>
      visibility[where].find(({ tMs }) => tMs === ms);
    expect(bin('own', 2)).toEqual({ tMs: 2, fresh: 0, stale: 40, unknown: 0 });
    expect(bin('own', 5)).toEqual({ tMs: 5, fresh: 40, stale: 0, unknown: 0 });
    expect(bin('all', 100)).toEqual({ tMs: 100, fresh: 0, stale: 40, unknown: 0 });
    expect(bin('all', 200)).toEqual({ tMs: 200, fresh: 40, stale: 0, unknown: 0 });
    expect(visibility.zone.every(({ fresh, stale, unknown }) => fresh + stale + unknown === 0)).toBe(true);
    await a.stop();
    await b.stop();
  });

  test('counts a write that never arrives as stale, and says nothing of a silent gateway', async () => {
    const [a, b, fleet] = await pair();
    acknowledge(a, 'lost', 'x');
    await a.time.advance(70_000);
    fleet.silent.add('gw-b');
    acknowledge(a, 'unheard', 'x');
    await a.time.advance(70_000);
    const { all } = sumScopes(a.shadow.ownEvidence().scopes).visibility;
    expect(all.find(({ tMs }) => tMs === 30_000)).toEqual({ tMs: 30_000, fresh: 0, stale: 1, unknown: 0 });
    expect(all.reduce((sum, { fresh }) => sum + fresh, 0)).toBe(0);
    await a.stop();
    await b.stop();
  });
});

describe('the agreement of gateways', () => {
  test('is counted by key, and unknown where a gateway is silent', async () => {
    const [a, b, fleet] = await pair({ agreementPercent: 100 });
    for (let at = 0; at < 10; at += 1) {
      const entry = a.put(`k/${at}`, 'x');
      if (at < 7) b.copy(entry);
    }
    await a.reads(...Array.from({ length: 10 }, (_, at) => `/v1/kv/k/${at}`));
    expect(sumScopes(a.shadow.ownEvidence().scopes).agreement).toEqual({
      all: { asked: 10, agreed: 7, unknown: 0 },
      zone: { asked: 0, agreed: 0, unknown: 0 },
    });
    fleet.silent.add('gw-b');
    await a.reads('/v1/kv/k/0');
    expect(sumScopes(a.shadow.ownEvidence().scopes).agreement.all).toEqual({
      asked: 10,
      agreed: 7,
      unknown: 1,
    });
    await a.stop();
    await b.stop();
  });
});

describe('the evidence of a fleet', () => {
  test('has one secret, so that a key that two gateways saw counts once', async () => {
    const [a, b] = await pair();
    a.source.put('k', 'only at the source');
    await a.reads('/v1/kv/k');
    await b.reads('/v1/kv/k');
    await a.time.advance(40_000);
    const whole = await a.time.until(a.shadow.gatherEvidence());
    expect(whole.absent).toEqual([]);
    expect(new Set(whole.parts.map((part) => part.redaction.secretId)).size).toBe(1);
    const sum = sumCells(whole.parts.flatMap(({ cells }) => cells));
    expect(sum.counts).toMatchObject({ compared: 2, persistent: 2 });
    expect(sum.clusters).toEqual([{ key: sum.clusters[0]?.key, transient: 0, persistent: 2 }]);
    await a.stop();
    await b.stop();
  });

  test('gets the secret of its oldest gateway, also where gateways meet only after their start', async () => {
    const fleet = new FakeFleet();
    const time = new FakeTime();
    fleet.silent.add('old').add('new');
    const old = await new Rig({ fleet, time, name: 'old' }).start();
    const young = await new Rig({ fleet, time, name: 'new' }).start();
    const secretOf = (rig: Rig): string => rig.shadow.ownEvidence().redaction.secretId;
    const first = secretOf(old);
    expect(secretOf(young)).not.toBe(first);
    fleet.silent.clear();
    await time.advance(3_000);
    expect([secretOf(old), secretOf(young)]).toEqual([first, first]);
    await old.stop();
    await young.stop();
  });

  test('names gateways that did not answer, and makes no complete report then', async () => {
    const [a, b, fleet] = await pair();
    fleet.silent.add('gw-b');
    const whole = await a.time.until(a.shadow.gatherEvidence());
    expect(whole.parts.map(({ gateway }) => gateway.name)).toEqual(['gw-a']);
    expect(whole.absent).toEqual(['gw-b']);
    const report = buildReport(whole, facts({ atMs: a.time.clock.fleetMs() }));
    expect(report.gate?.find(({ name }) => name === 'complete')?.state).toBe('unknown');
    await a.stop();
    await b.stop();
  });
});

describe('a gateway that is started again', () => {
  function disk(): EvidenceStore & { text: string | undefined } {
    return {
      text: undefined,
      load(): Promise<string | undefined> {
        return Promise.resolve(this.text);
      },
      save(text): Promise<void> {
        this.text = text;
        return Promise.resolve();
      },
    };
  }

  test('goes on counting under the same secret, and ends open differences as indeterminate', async () => {
    const store = disk();
    const first = await new Rig({ disk: store }).start();
    first.put('k/1', 'x');
    await first.reads('/v1/kv/k/1');
    first.source.put('k/2', 'x');
    await first.reads('/v1/kv/k/2');
    const before = first.shadow.ownEvidence();
    await first.stop();
    const second = await new Rig({ disk: store, source: first.source }).start();
    second.copy(...second.source.entries.values());
    await second.reads('/v1/kv/k/1', '/v1/kv/k/2');
    const after = second.shadow.ownEvidence();
    expect(after).toMatchObject({ restarts: 1, sinceMs: before.sinceMs, redaction: before.redaction });
    expect(after.epoch).toBeGreaterThan(before.epoch);
    expect(sumCells(after.cells).counts).toMatchObject({
      compared: 4,
      matched: 3,
      indeterminate: 1,
      open: 0,
    });
    await second.stop();
  });

  test('keeps what a release without periods had counted, until a window is restarted', async () => {
    const store = disk();
    const time = new FakeTime();
    const first = await new Rig({ disk: store, time }).start();
    first.source.put('k', 'only at Consul');
    await first.reads('/v1/kv/k');
    await time.advance(40_000);
    await first.stop();
    const { secret, part } = JSON.parse(store.text ?? '') as { secret: string; part: object };
    store.text = JSON.stringify({ secret, part: { ...part, differences: undefined, probes: undefined } });
    const { shadow } = await new Rig({ disk: store, time }).start();
    expect(sumCells(shadow.ownEvidence().cells).counts.persistent).toBe(1);
    expect(
      buildReport({ schema: 'evidence/1', parts: [shadow.ownEvidence()], absent: [] }, facts()).differences,
    ).toHaveLength(1);
    const atMs = time.clock.fleetMs() + 5;
    shadow.splitAt([{ rule: null, atMs }]);
    const restarts = [{ rule: null, atMs, reason: 'fixed', by: 'gateway' }];
    expect(shadow.ownEvidence({ fromMs: atMs, toMs: null, restarts }).cells).toEqual([]);
    await time.until(shadow.stop());
  });

  test.each([
    ['is equal', (rig: Rig) => rig.put('k', 'x'), { matched: 1 }],
    ['differs', (rig: Rig) => rig.source.put('k', 'x'), { persistent: 1 }],
  ])(
    'counts a read that %s, and is compared after a restart, in the window of the read',
    async (_, write, outcome) => {
      const rig = await new Rig().start();
      write(rig);
      rig.read('/v1/kv/k');
      const atMs = rig.time.clock.fleetMs() + 1;
      rig.shadow.splitAt([{ rule: null, atMs }]);
      await rig.idle();
      await rig.time.advance(40_000);
      const restarts = [{ rule: null, atMs, reason: 'fixed', by: 'gateway' }];
      const after = rig.shadow.ownEvidence({ fromMs: atMs, toMs: null, restarts });
      expect(sumCells(after.cells).counts).toMatchObject({ compared: 0, persistent: 0, open: 0 });
      expect(sumScopes(after.scopes).coverage).toMatchObject({ reads: 0, sampled: 0 });
      const before = rig.shadow.ownEvidence({ fromMs: 0, toMs: atMs, restarts: [] });
      expect(sumCells(before.cells).counts).toMatchObject({ compared: 1, ...outcome });
      expect(sumScopes(before.scopes).coverage).toMatchObject({ reads: 1, sampled: 1 });
      await rig.stop();
    },
  );

  test('has lost no more than half a minute of evidence after a crash', async () => {
    const store = disk();
    const first = await new Rig({ disk: store }).start();
    first.put('k', 'x');
    await first.reads('/v1/kv/k');
    await first.time.advance(31_000);
    const second = await new Rig({ disk: store }).start();
    expect(sumCells(second.shadow.ownEvidence().cells).counts.compared).toBe(1);
    await first.stop();
    await second.stop();
  });

  test('begins anew where the saved evidence is damaged, and logs it', async () => {
    const store = disk();
    store.text = '{"secret": 5, "part": {"cells": "no"}}';
    const rig = await new Rig({ disk: store }).start();
    expect(rig.shadow.ownEvidence().restarts).toBe(0);
    expect(rig.gateway.base.complaints).toEqual([
      'the stored evidence could not be read: starting with none',
    ]);
    await rig.stop();
  });

  test('does not go on from the evidence of another gateway', async () => {
    const store = disk();
    const other = await new Rig({ disk: store, name: 'other' }).start();
    other.put('k', 'x');
    await other.reads('/v1/kv/k');
    await other.stop();
    const rig = await new Rig({ disk: store }).start();
    expect(rig.shadow.ownEvidence().cells).toEqual([]);
    await rig.stop();
  });
});
