import { expect, test } from '@jest/globals';
import type { Method } from '../../compat/wire/http.ts';
import { must } from '../../src/kernel/assert.ts';
import { mostGates } from '../support/skips.ts';
import type { SimGateway } from './lib/gateway.ts';
import { orderStep } from './lib/roam.ts';
import { cutOff, loseEntries, play, prefix, type Scene } from './lib/scene.ts';

// What clients of one region read, after the cutover and across the steps.

const url = `/v1/kv/${prefix}primary`;

async function send(
  scene: Scene,
  at: SimGateway,
  method: Method,
  path: string,
  body?: string,
): Promise<string> {
  const texts: string[] = [];
  must(scene.fleet.migration.process(at)).request(method, path, body, ({ text }) => texts.push(text));
  for (let ms = 0; texts.length === 0 && ms < 120_000; ms += 20) await scene.pass(20);
  return must(texts[0]);
}

const readers: [string, groupSize: number, gateways: number, reader: (scene: Scene) => SimGateway][] = [
  ['a standby', 3, 3, ({ fleet }) => must(fleet.gateways.findLast((each) => each !== fleet.group.leader))],
  ['the leader', 3, 3, ({ fleet }) => must(fleet.group.leader)],
  ['a spare', 3, 4, ({ fleet }) => must(fleet.gateways[3])],
  ['a gateway beside a single owner', 0, 3, ({ other }) => other],
];

test.each(readers)(
  '%s that is cut off refuses default reads for as long as the cut lasts, and serves stale ones',
  async (_, groupSize, gateways, readerOf) => {
    const script = async (scene: Scene): Promise<void> => {
      const { fleet, pass } = scene;
      await scene.cutOver();
      const reader = readerOf(scene);
      const writer = must(fleet.gateways.find((each) => each !== reader));
      await send(scene, writer, 'PUT', url, 'old');
      await pass(1000);
      cutOff(fleet, reader);
      await pass(5000);
      expect(await send(scene, writer, 'PUT', url, 'new')).toContain('true');
      const txn = JSON.stringify([{ KV: { Verb: 'get', Key: `${prefix}primary` } }]);
      // The others count as failed by the second round.
      for (const waitMs of [0, 40_000]) {
        await pass(waitMs);
        expect(await send(scene, reader, 'GET', url)).toContain('No cluster leader');
        expect(await send(scene, reader, 'GET', `/v1/kv/${prefix}?keys`)).toContain('No cluster leader');
        expect(await send(scene, reader, 'PUT', '/v1/txn', txn)).toContain('No cluster leader');
        expect(await send(scene, reader, 'GET', `${url}?raw&stale`)).toBe('old');
      }
    };
    await play(script, groupSize, { gateways });
  },
);

test('a gateway beside a single owner waits for a write whose entry was lost on the way', async () => {
  await play(async (scene) => {
    await scene.cutOver();
    loseEntries(scene.fleet, scene.other, 1000);
    await send(scene, scene.owner, 'PUT', url, 'new');
    expect(await send(scene, scene.other, 'GET', `${url}?raw`)).toBe('new');
  });
});

test('keys keep their CreateIndex, and so their order, at every server through the cutover and final', async () => {
  await play(async (scene) => {
    const { fleet, pass } = scene;
    const queue = `/v1/kv/${prefix}queue/`;
    const created = async (at: SimGateway, mode: string): Promise<readonly string[]> => {
      const entries = JSON.parse(await send(scene, at, 'GET', `${queue}?recurse&${mode}`)) as {
        Key: string;
        CreateIndex: number;
      }[];
      return entries
        .toSorted((a, b) => a.CreateIndex - b.CreateIndex)
        .map(({ Key, CreateIndex }) => `${Key.at(-1)} ${CreateIndex}`);
    };
    const expectEverywhere = async (wanted: readonly string[]): Promise<void> => {
      await pass(3000);
      for (const gateway of fleet.gateways) expect(await created(gateway, 'stale')).toEqual(wanted);
    };
    for (const job of 'ebd') fleet.migration.source.ask('PUT', queue + job, 'x');
    await pass(100);
    const atConsul = await created(scene.owner, 'consistent');
    await expectEverywhere(atConsul);
    await scene.cutOver();
    for (const job of 'cab') await send(scene, scene.other, 'PUT', queue + job, 'y');
    const all = await created(scene.owner, 'consistent');
    expect([all.slice(0, 3), all.map((each) => each[0]).join('')]).toEqual([atConsul, 'ebdca']);
    await expectEverywhere(all);
    const order = { kind: 'kv', prefix, phase: 'final', reason: 'a test', skip: mostGates } as const;
    expect(await orderStep(fleet, pass, order)).toMatchObject({ result: 'done' });
    await expectEverywhere(all);
  }, 3);
});
