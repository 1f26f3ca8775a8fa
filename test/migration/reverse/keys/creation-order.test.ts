import { expect, test } from '@jest/globals';
import { CreationOrder } from '../../../../migration/reverse/keys/creation-order.ts';
import { KeyQueue } from '../../../../migration/reverse/keys/key-queue.ts';
import { transactionsOf } from '../../../../migration/reverse/keys/source-writes.ts';
import { LiveGateway } from '../../../support/live-gateway.ts';

const content = { value: Buffer.from('job'), flags: 0n };

/** Reverse replication that has been behind for so long. */
function backlog(behindMs: number) {
  const flooded: string[] = [];
  const order = new CreationOrder(new LiveGateway().view, 100, (folder) => flooded.push(folder));
  const queue = new KeyQueue(() => 0, 10_000);
  order.noteBatch(behindMs, true);
  let [born, batches] = [0, 0];
  return {
    flooded,
    queue,
    create(count: number, ...folders: string[]): void {
      for (let at = 0; at < count; at++) for (const folder of folders) queue.add(`${folder}/${at}`, ++born);
    },
    batches: () => batches,
    /** The keys that each transaction creates, until the queue is empty. */
    drain(isAwaited = false): (readonly string[])[] {
      const transactions: (readonly string[])[] = [];
      while (queue.queued > 0) {
        const { choose, ranksOf } = order.nextBatch(queue.newKeys());
        const taken = queue.take({ keys: 60, bytes: 1000, choose }, () => 1);
        const ranks = ranksOf(taken.born);
        const writes = taken.keys.map((key) => {
          const rank = ranks.get(key);
          return rank === undefined
            ? { key, content: null, index: 5 }
            : { key, content, index: 0, born: rank };
        });
        transactions.push(...transactionsOf(writes).map((some) => some.map(({ key }) => key)));
        taken.done();
        batches += 1;
        order.noteBatch(0, queue.queued > 0, isAwaited);
      }
      return transactions;
    },
  };
}

const jobsOf = (transactions: (readonly string[])[]): string[] =>
  transactions.map((keys) => keys.filter((key) => key.startsWith('jobs/')).join()).filter(Boolean);
const jobs = (count: number): string[] => Array.from({ length: count }, (_, at) => `jobs/${at}`);

test('without a backlog each new key has a transaction of its own', () => {
  const { create, drain } = backlog(9900);
  create(600, 'jobs', 'logs');
  expect(drain()).toHaveLength(1200);
});

test('during a backlog folders share transactions, and each keeps its order', () => {
  const { create, drain, flooded } = backlog(10_000);
  for (const folder of ['logs', 'jobs', 'mails']) create(499, folder);
  const transactions = drain();
  expect([transactions.length, jobsOf(transactions), flooded]).toEqual([499, jobs(499), []]);
});

test('during a backlog one batch, which reads its keys at Consul once, creates 16 keys of each folder', () => {
  const { create, drain, batches } = backlog(10_000);
  create(160, 'logs', 'jobs');
  expect([drain().length, batches()]).toEqual([160, 10]);
});

test.each([
  [10_000, 5],
  [9900, 10],
])(
  'while a rollback waits after %i ms of backlog, the next ten keys of two folders take %i transactions',
  (ms, count) => {
    const { create, drain } = backlog(ms);
    create(5, 'logs', 'jobs');
    drain(true);
    create(5, 'logs', 'jobs');
    expect(drain(true)).toHaveLength(count);
  },
);

test.each([
  [10_000, 500],
  [60_000, 60],
])(
  'after %i ms of backlog a folder with %i new keys loses its order, but its neighbour does not',
  (ms, count) => {
    const { create, drain, flooded } = backlog(ms);
    create(count, 'logs');
    create(14, 'jobs');
    const transactions = drain();
    expect([jobsOf(transactions), flooded]).toEqual([jobs(14), ['logs/']]);
    expect(transactions.length).toBeLessThan(25);
    create(count, 'logs');
    expect(drain()).toHaveLength(count);
  },
);

test('during a backlog a deletion waits for earlier new keys, and a deleted new key needs no transaction', () => {
  const { create, drain, queue } = backlog(10_000);
  create(20, 'done');
  queue.noteDeleted('done/1');
  queue.add('todo/2');
  const transactions = drain();
  expect([transactions.length, transactions.at(-1)]).toEqual([19, ['done/19', 'done/1', 'todo/2']]);
});

test('during a backlog new keys that were queued as changed keep their order within their folder', () => {
  const order = new CreationOrder(new LiveGateway().view, 100, () => {});
  order.noteBatch(10_000, true);
  const { choose, ranksOf } = order.nextBatch([]);
  expect([choose('jobs/a', 10), choose('jobs/b', 20)]).toEqual(['take', 'take']);
  const born = { 'jobs/a': 10, 'jobs/between': 15, 'jobs/b': 20, 'jobs/c': 30, 'jobs/d': 40 };
  expect([...ranksOf(new Map(Object.entries(born))).values()]).toEqual([1, 2, 3, 4, 5]);
});

test('no key is deleted before the new keys of its batch exist, so Consul never lacks an item that a client has moved', () => {
  const writes = [
    { key: 'todo/1', content: null, index: 5 },
    { key: 'done/1', content, index: 0, born: 20 },
    { key: 'todo/2', content, index: 0, born: 10 },
    { key: 'changed', content, index: 6 },
  ];
  expect(transactionsOf(writes).map((some) => some.map(({ key }) => key))).toEqual([
    ['changed', 'todo/2'],
    ['done/1', 'todo/1'],
  ]);
});
