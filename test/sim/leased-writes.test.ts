import { describe, expect, test } from '@jest/globals';
import type { Method } from '../../compat/wire/http.ts';
import { must } from '../../src/kernel/assert.ts';
import { readReplica } from './lib/clients.ts';
import { cutOff, play, prefix, type Scene } from './lib/scene.ts';

// Consul cannot refuse the transaction of a token that may not read the term key. So only its lease fences a gateway that is left
// out of a cutover.

const writes: readonly ((key: string) => readonly [Method, string, string])[] = [
  (key) => ['PUT', `/v1/kv/${key}`, 'written'],
  (key) => ['PUT', `/v1/kv/${key}`, 'written'],
  (key) => ['PUT', `/v1/kv/${key}`, 'written'],
  (key) => ['PUT', `/v1/kv/${key}?cas=0`, 'written'],
  (key) => ['PUT', '/v1/txn', JSON.stringify([{ KV: { Verb: 'set', Key: key, Value: btoa('written') } }])],
];

const harms: [string, (scene: Scene) => unknown][] = [
  ['nothing else happens', () => undefined],
  ['it stalls', ({ fleet, other }) => (other.pausedUntilMs = fleet.nowMs + 2500)],
  [
    'its writes reach Consul seconds late',
    ({ fleet, other }) =>
      (fleet.migration.links.proxy = (name, request) =>
        name === other.name && request.startsWith('PUT') ? 2500 : undefined),
  ],
];

describe.each(harms)('a gateway with ordinary tokens that misses a cutover, while %s,', (_, harm) => {
  test.each([0, 170, 340])(
    'acknowledges only writes that the new owner has (%d ms into a lease)',
    async (offsetMs) => {
      await play(async (scene) => {
        const { fleet, owner, other, pass } = scene;
        const { migration } = fleet;
        migration.links.hasOrdinaryTokens = true;
        cutOff(fleet, other);
        await pass(30_000);
        let sharedTxns = 0;
        migration.links.onRequest = (_name, request) => {
          if (!request.includes('_gw/') && request.split('"set"').length > 2) sharedTxns += 1;
        };
        const acknowledged: string[] = [];
        let [sent, refused, afterCutover] = [0, 0, 0];
        const writeFor = async (ms: number): Promise<void> => {
          for (const endMs = fleet.nowMs + ms; fleet.nowMs < endMs; await pass(85)) {
            for (const write of writes) {
              const key = `${prefix}leased/${sent++}`;
              other.whenAwake(() =>
                must(migration.process(other)).request(...write(key), ({ status, text }) => {
                  if (status === 200) acknowledged.push(key);
                  if (status === 200 && migration.phaseOf(owner, prefix) === 'cutover') afterCutover += 1;
                  if (text.includes('made a step')) refused += 1;
                }),
              );
            }
          }
        };
        await writeFor(500 + offsetMs);
        migration.onStage = (_at, { stage }) => stage === 'fence' && harm(scene);
        migration.step(owner, prefix, () => {});
        await writeFor(4000);
        await pass(3000);
        expect([owner, other].map((each) => migration.phaseOf(each, prefix))).toEqual([
          'cutover',
          'local-reads',
        ]);
        expect(acknowledged.filter((key) => readReplica(owner, key).value !== 'written')).toEqual([]);
        expect(afterCutover).toBe(0);
        expect(Math.min(acknowledged.length, refused, sharedTxns)).toBeGreaterThan(0);
        migration.links.proxy = () => undefined;
      });
    },
  );
});
