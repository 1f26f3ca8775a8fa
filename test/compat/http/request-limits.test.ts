import { expect, test } from '@jest/globals';
import type { RequestLimitsConfig } from '../../../compat/config/agent-config.ts';
import { RequestLimits } from '../../../compat/http/request/request-limits.ts';
import type { Method } from '../../../compat/wire/http.ts';

function limiter(config: RequestLimitsConfig) {
  const state = { nowMs: 0, exceeded: 0 };
  const limits = new RequestLimits({
    config: () => config,
    monoMs: () => state.nowMs,
    limits: {
      kvValueBytesMax: 1000,
      txnBytesMax: 1000,
      txnOpsMax: 128,
      sessionTtlMsMin: 0,
      waits: { defaultMs: 1, maxMs: 1 },
    },
    onExceeded: () => void (state.exceeded += 1),
  });
  const status = (method: Method, path: string, body = ''): number =>
    limits.refusalOf({ method, path, body: Buffer.from(body) })?.status ?? 200;
  const writesOf = (count: number): number =>
    Array.from({ length: count }, () => status('PUT', '/v1/kv/a')).filter((each) => each === 200).length;
  return { state, status, writesOf };
}

test('a burst of ten seconds passes, then the rate, and a pause saves up no more than the burst', () => {
  const { state, writesOf } = limiter({ mode: 'enforcing', readRate: Infinity, writeRate: 2 });
  const passed = [0, 1500, 600_000].map((nowMs) => {
    state.nowMs = nowMs;
    return writesOf(50);
  });
  expect(passed).toEqual([20, 3, 20]);
});

test('in permissive mode requests over the limit pass and are counted', () => {
  const { state, writesOf } = limiter({ mode: 'permissive', readRate: 1, writeRate: 1 });
  expect([writesOf(15), state.exceeded]).toEqual([15, 5]);
});

test.each([
  ['GET', '/v1/health/service/web', '', 429],
  ['DELETE', '/v1/kv/a', '', 503],
  ['PUT', '/v1/txn', '[{"KV": {"Verb": "get", "Key": "a"}}]', 429],
  ['PUT', '/v1/txn', '[{"KV": {"Verb": "delete", "Key": "a"}}]', 503],
  ['PUT', '/v1/agent/check/pass/a', '', 200],
  ['GET', '/v1/status/leader', '', 200],
  ['GET', '/v1/grapevine/members', '', 200],
] as const)('with rates of 0, %s %s %s gets %d', (method, path, body, expected) => {
  expect(limiter({ mode: 'enforcing', readRate: 0, writeRate: 0 }).status(method, path, body)).toBe(expected);
});
