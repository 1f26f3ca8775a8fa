import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { play, prefix } from './lib/scene.ts';
import { Site } from './lib/site.ts';

// A client moves an item to another key after a cutover, while reverse replication has more than a batch to write.

const [from, to] = [`${prefix}todo/job`, `${prefix}done/job`];
const set = (Key: string): object => ({ KV: { Verb: 'set', Key, Value: 'am9i' } });
const remove = (Key: string): object => ({ KV: { Verb: 'delete', Key } });
const others = Array.from({ length: 62 }, (_, n) => set(`${prefix}other/${n}`));

test.each([
  ['one transaction', [[remove(from), ...others, set(to)]]],
  ['two requests, after a change of the old key', [[set(from), ...others], [set(to)], [remove(from)]]],
])('Consul always has the old or the new key of an item that is moved by %s', (_, transactions) =>
  play(
    async (scene) => {
      const { fleet, owner, pass } = scene;
      const { source, links } = fleet.migration;
      const send = async (ops: readonly object[]): Promise<void> => {
        must(fleet.migration.process(owner)).request('PUT', '/v1/txn', JSON.stringify(ops), () => {});
        await pass(100);
      };
      source.put(from, 'first');
      await pass(1000);
      await new Site(scene).step('cutover');
      await pass(5000);
      let gaps = 0;
      source.onChange = () => (gaps += Number(!source.entry(from) && !source.entry(to)));
      links.cut(owner, 2000);
      await send([set(`${prefix}under-way`)]);
      for (const ops of transactions) await send(ops);
      await pass(5000);
      expect([gaps, source.get(from), source.get(to)]).toEqual([0, null, 'job']);
    },
    0,
    { links: {}, clientsPerGateway: 0 },
  ),
);
