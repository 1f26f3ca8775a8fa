import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { claimCutover, restoreTermKey } from '../../../migration/steps/term-key-restore.ts';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import { TermKeys } from '../../../migration/consul/write/term-keys.ts';
import { consulOver, LiveGateway, sourceSettings } from '../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

describeRealConsul('a term key that was raised for a cutover that never came', () => {
  let consul: RealConsul;
  let proxy: SourceProxy;
  let run = 0;
  let prefix = '';
  const rule = { term: 5 };
  /** The terms of the zone: the later owner has taken it over. */
  const [earlier, later] = [100, 200];

  const termAtSource = async (): Promise<string> =>
    (await fetch(`${consul.url}/v1/kv/_gw/term/${prefix}?raw`)).text();
  const begin = async (zoneTerm: number, ballot = 0): Promise<void> => {
    await claimCutover(consulOver(proxy), { prefix, zoneTerm, ballot });
    await new TermKeys(consulOver(proxy)).set({ prefix, term: rule.term + 1 });
  };

  beforeAll(async () => {
    consul = await startRealConsul();
    proxy = new SourceProxy(new LiveGateway(), sourceSettings(consul.url));
  });
  afterAll(async () => {
    proxy?.close();
    await consul?.stop();
  });
  beforeEach(async () => {
    prefix = `run${++run}/`;
    await new TermKeys(consulOver(proxy)).set({ prefix, term: rule.term });
  });

  test('is set back by the gateway that raised it, and by one that took its zone over', async () => {
    for (const owner of [earlier, later]) {
      await begin(earlier);
      expect(await termAtSource()).toBe('6');
      expect(
        await restoreTermKey(consulOver(proxy), { prefix, ...rule }, { zoneTerm: owner, ballot: 0 }),
      ).toBe('restored');
      expect(await termAtSource()).toBe('5');
    }
  });

  test('is left alone by an earlier owner of the zone, which cannot begin a cutover either', async () => {
    await begin(earlier);
    await begin(later);
    expect(
      await restoreTermKey(consulOver(proxy), { prefix, ...rule }, { zoneTerm: earlier, ballot: 0 }),
    ).toBe('as-it-was');
    expect(await termAtSource()).toBe('6');
    await expect(begin(earlier)).rejects.toThrow('another gateway has taken the zone over');
  });

  test('is left alone by a deposed leader of the same group, and by a leader whose step may still come', async () => {
    const restore = (ballot: number, isCalledOff: boolean): Promise<string> =>
      restoreTermKey(
        consulOver(proxy),
        { prefix, ...rule },
        { zoneTerm: earlier, ballot },
        async () => isCalledOff,
      );
    await begin(earlier, 9);
    await begin(earlier, 10);
    await expect(begin(earlier, 9)).rejects.toThrow('another gateway has taken the zone over');
    expect([await restore(9, true), await restore(10, false), await termAtSource()]).toEqual([
      'as-it-was',
      'as-it-was',
      '6',
    ]);
    expect([await restore(11, true), await termAtSource()]).toEqual(['restored', '5']);
  });

  test('is not set back by a reset that arrives after the same owner has repeated the cutover', async () => {
    await begin(earlier);
    let isRepeated = false;
    const isCalledOff = async (): Promise<boolean> => {
      if (isRepeated) return false;
      isRepeated = true;
      await begin(earlier);
      return true;
    };
    await restoreTermKey(
      consulOver(proxy),
      { prefix, ...rule },
      { zoneTerm: earlier, ballot: 0 },
      isCalledOff,
    );
    expect(await termAtSource()).toBe('6');
  });

  test('is as it was where no cutover had begun', async () => {
    expect(
      await restoreTermKey(consulOver(proxy), { prefix, ...rule }, { zoneTerm: earlier, ballot: 0 }),
    ).toBe('as-it-was');
    expect(await termAtSource()).toBe('5');
  });
});
