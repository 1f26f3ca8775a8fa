import { expect, test } from '@jest/globals';
import { ClientCounts } from '../../../compat/incident/clients/client-counts.ts';
import { countOutcome, countRequests } from '../../../compat/incident/clients/count-request.ts';
import { rowsMax } from '../../../compat/incident/clients/usage.ts';
import { recentCountsOf } from '../../../compat/incident/top.ts';

function counting() {
  const clock = { nowMs: 0 };
  const counts = new ClientCounts(() => clock.nowMs);
  const ask = (token: string, host: string, prefix: string, outcome = 'ok'): void => {
    const row = counts.of({ token, host, address: '10.0.0.1' }, prefix);
    countRequests(row, 'kv-read', 1);
    countOutcome(row, outcome, 1);
  };
  const rowOf = (name: string) => recentCountsOf(counts).rows.find((row) => row.name === name);
  return { clock, counts, ask, rowOf };
}

test('top has the last one to two minutes without an earlier look, and nothing older', () => {
  const { clock, counts, ask, rowOf } = counting();
  ask('old', 'web-1', 'a/');
  clock.nowMs = 70_000;
  ask('job', 'web-1', 'a/b/', '403');
  clock.nowMs = 150_000;
  ask('job', 'web-1', 'a/c/');
  expect(rowOf('old')).toBeUndefined();
  for (const name of ['job', 'web-1', 'a/'])
    expect(rowOf(name)).toMatchObject({ requests: { 'reads of keys': 2 }, refused: { 403: 1 } });
  expect(recentCountsOf(counts).seconds).toBe(90);
});

test.each<readonly [what: string, name: string, request: (at: number) => readonly [string, string, string]]>([
  ['a token that asks for ever new prefixes', 'flood', (at) => ['flood', 'web-1', `${at}/x/`]],
  ['a host with ever new tokens', 'web-1', (at) => [`job-${at}`, 'web-1', 'a/']],
  ['a prefix that ever new hosts ask for', 'a/', (at) => ['', `host-${at}`, 'a/']],
])('%s keeps all of its requests in top when the rows are full', (_, name, request) => {
  const { counts, ask, rowOf } = counting();
  for (let at = 0; at < 3 * rowsMax; at += 1) ask(...request(at));
  expect(rowOf(name)?.requests).toEqual({ 'reads of keys': 3 * rowsMax });
  expect(counts.recent().rows.length).toBeLessThanOrEqual(rowsMax);
});
