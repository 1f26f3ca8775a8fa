import { expect, test } from '@jest/globals';
import type { HttpRequest } from '../../../compat/http/exchange.ts';
import { RequestScheduler } from '../../../compat/http/request/request-scheduler.ts';
import { ownReadHeader } from '../../../compat/light/protocol.ts';
import { AcceptingLoop } from '../../../src/kernel/accepting-loop.ts';
import { Scheduler, type EventLoop } from '../../../src/kernel/scheduler.ts';

/** A loop in which each request takes a millisecond, and a job has sent a thousand. */
function busyLoop() {
  const deferred: (() => void)[] = [];
  const begun: string[] = [];
  const loop: EventLoop = { monoMs: () => begun.length, defer: (callback) => deferred.push(callback) };
  const accepting = new AcceptingLoop(loop);
  const requestScheduler = new RequestScheduler(loop, accepting);
  const send = (line: string, token = 'job', headers = {}): void => {
    const [method, url] = line.split(' ');
    requestScheduler.run({ method, url, headers, socket: {} } as HttpRequest, token, () => begun.push(line));
  };
  /** Returns how many requests it has begun. */
  const round = (): number => {
    const before = begun.length;
    for (const callback of deferred.splice(0)) callback();
    return begun.length - before;
  };
  for (let n = 0; n < 1000; n++) send('PUT /v1/txn');
  return { requestScheduler, accepting, begun, deferred, send, round };
}

test('a round begins only a slice of the requests, and the loop rests after the last', () => {
  const { begun, deferred, round } = busyLoop();
  expect(Math.max(begun.length, ...Array.from({ length: 300 }, round))).toBe(4);
  expect([begun.length, deferred.length]).toEqual([1000, 0]);
});

test.each([
  'PUT /v1/session/renew/id',
  'PUT /v1/agent/check/update/beat',
  'GET /v1/kv/lock?consistent=&index=7',
  'GET /v1/status/leader',
  'PUT /v1/grapevine/agents/heartbeat',
  'GET /v1/grapevine/agents/rights',
])('%s does not wait behind other requests, even of its own client', (line) => {
  const { begun, send } = busyLoop();
  send(line);
  expect(begun.at(-1)).toBe(line);
});

test("the reads for a host's DNS do not wait for its other reads, and leave most rounds to new connections", () => {
  const { requestScheduler, begun, send, round } = busyLoop();
  const forDns = 'GET /v1/health/service/web?stale';
  for (let n = 0; n < 100; n++) send('GET /v1/kv/a');
  for (let n = 0; n < 100; n++) send(forDns, 'job', { [ownReadHeader]: '1' });
  send('PUT /v1/session/renew/id');
  expect(begun.slice(-2)).toEqual([forDns, 'PUT /v1/session/renew/id']);
  const counts = Array.from({ length: 60 }, () => {
    requestScheduler.accepted();
    const before = begun.length;
    round();
    return begun.slice(before).filter((line) => line === forDns).length;
  });
  expect(counts.filter((count) => count > 0)).toHaveLength(7);
});

test.each([
  ['quiet', {}],
  ['job', { 'x-forwarded-for': '192.0.2.1' }],
])('another client (%s, %j) is served in the next slice', (token, headers) => {
  const { begun, send, round } = busyLoop();
  round();
  send('PUT /v1/kv/a', token, headers);
  round();
  expect(begun).toContain('PUT /v1/kv/a');
});

test('a crowd of connections is accepted in rounds that do little else, but starves nobody', () => {
  const { requestScheduler, round } = busyLoop();
  const counts = Array.from({ length: 900 }, () => {
    requestScheduler.accepted();
    return round();
  });
  expect(counts.filter((count) => count > 0)).toHaveLength(14);
});

test('long tasks wait for such a crowd too, while a renewal does not', async () => {
  const { requestScheduler, accepting, begun, send, round } = busyLoop();
  const scheduler = new Scheduler(accepting, { sliceSteps: 1 });
  let slices = 0;
  function* longTask(): Generator<void, void> {
    for (; slices < 100; slices++) yield;
  }
  const task = scheduler.run('comparing', longTask());
  const run = async (rounds: number, arrive: () => void): Promise<void> => {
    for (let n = 0; n < rounds; n++) {
      arrive();
      round();
      await new Promise(setImmediate);
    }
  };
  await run(900, () => {
    requestScheduler.accepted();
    send('PUT /v1/session/renew/id');
  });
  expect(begun.filter((line) => line.includes('renew'))).toHaveLength(900);
  expect(slices).toBe(15);
  await run(100, () => undefined);
  await task;
});
