import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { type AliasedCheck, evaluateAlias } from '../../../compat/checks/alias.ts';
import { truncateOutput, TailBuffer } from '../../../compat/checks/bounded-output.ts';
import { observeResult, publishDue, startThrottle } from '../../../compat/checks/output-throttle.ts';
import { servicesToDeregister } from '../../../compat/checks/deregister-critical.ts';
import {
  type CheckStatus,
  countResult,
  startThresholds,
  type Thresholds,
} from '../../../compat/checks/thresholds.ts';
import { beatTtl, expireTtl, startTtl } from '../../../compat/checks/ttl.ts';

const statuses = fc.constantFrom<CheckStatus>('passing', 'warning', 'critical');

function shownBy(limits: Thresholds, results: readonly CheckStatus[]): (CheckStatus | undefined)[] {
  let state = startThresholds(limits);
  return results.map((result) => {
    const counted = countResult(limits, state, result);
    state = counted.state;
    return counted.status;
  });
}

describe('thresholds', () => {
  test('the status changes as in a real Consul 1.8.7', () => {
    const limits = { successBeforePassing: 2, failuresBeforeWarning: 0, failuresBeforeCritical: 3 };
    const [p, w, c] = ['passing', 'warning', 'critical'] as const;
    const results = [p, c, c, c, c, p, w, w, p, c, w, c, c, c, p, p];
    const no = undefined;
    const shown = [p, no, no, c, c, no, w, w, p, no, no, no, no, c, no, p];
    expect(shownBy(limits, results)).toEqual(shown);
  });

  test('with failuresBeforeWarning a check is in warning before it is critical', () => {
    const limits = { successBeforePassing: 0, failuresBeforeWarning: 2, failuresBeforeCritical: 4 };
    const results: CheckStatus[] = ['passing', 'critical', 'critical', 'critical', 'critical'];
    expect(shownBy(limits, results)).toEqual(['passing', undefined, 'warning', 'warning', 'critical']);
  });

  test('without thresholds every result is the new status', async () => {
    const limits = { successBeforePassing: 0, failuresBeforeWarning: 0, failuresBeforeCritical: 0 };
    await fc.assert(
      fc.property(fc.array(statuses), (results) => {
        expect(shownBy(limits, results)).toEqual(results);
      }),
    );
  });
});

describe('a TTL check', () => {
  test('a TTL expires once, and the output quotes the last update', () => {
    const silent = startTtl(0, 1000);
    expect(expireTtl(silent, 999)).toBeUndefined();
    expect(expireTtl(silent, 1000)).toMatchObject({ status: 'critical', output: 'TTL expired' });
    const { state } = beatTtl(500, 1000, 'hello', 100);
    const expired = expireTtl(state, 1500);
    expect(expired?.output).toBe('TTL expired (last output before timeout follows): hello');
    expect(expired && expireTtl(expired.state, 99_999)).toBeUndefined();
  });

  test('an output that is too long is cut after a number of bytes, with a note', () => {
    expect(beatTtl(0, 1, '0123456789abcdef', 10).output).toBe('0123456789 ... (captured 10 of 16 bytes)');
    expect(beatTtl(0, 1, 'abcüüüüüüüüüüüüü', 10).output).toBe('abcüüü\ufffd ... (captured 10 of 29 bytes)');
  });
});

function check(fields: Partial<AliasedCheck>): AliasedCheck {
  const plain = { checkId: 'c', serviceId: 's', isAlias: false, name: 'c', output: '' };
  return { ...plain, status: 'passing', ...fields };
}

describe('an alias', () => {
  const target = { node: '', serviceId: 's' };
  const look = (checks: readonly AliasedCheck[], exists = true) =>
    evaluateAlias('me', target, { exists, checks });

  test('an alias has the worst status among the checks of the service and of its node', () => {
    const warning = check({ checkId: 'w', name: 'w', status: 'warning', output: 'hm' });
    const nodeBad = check({ checkId: 'n', serviceId: '', name: 'node', status: 'critical', output: 'bad' });
    expect(look([check({}), warning])).toEqual({
      status: 'warning',
      output: 'Aliased check "w" failing: hm',
    });
    expect(look([warning, nodeBad])).toEqual({
      status: 'critical',
      output: 'Aliased check "node" failing: bad',
    });
    expect(look([check({})])).toEqual({ status: 'passing', output: 'All checks passing.' });
  });

  test('an alias ignores checks of other services, itself and other aliases of the node', () => {
    const passedOver = [
      check({ serviceId: 'other', status: 'critical' }),
      check({ checkId: 'me', serviceId: '', isAlias: true, status: 'critical' }),
      check({ checkId: 'alias', serviceId: '', isAlias: true, status: 'critical' }),
    ];
    expect(look(passedOver)).toEqual({ status: 'passing', output: 'No checks found.' });
  });

  test('an alias of an unknown service is critical, even if the node is healthy', () => {
    expect(look([check({ serviceId: '' })], false)).toEqual({
      status: 'critical',
      output: 'Service s could not be found on node ',
    });
  });
});

describe('the output throttle', () => {
  const intervalMs = 1000;
  const ok = { status: 'passing', output: 'a' } as const;

  test('a changed status is published at once, together with an output that was waiting', () => {
    const kept = observeResult(startThrottle(ok), { status: 'passing', output: 'b' }, 0, 0, intervalMs);
    expect(kept).toMatchObject({ verdict: 'keep', state: { dueMs: 500 } });
    const changed = observeResult(kept.state, { status: 'critical', output: 'c' }, 1, 0, intervalMs);
    expect(changed).toMatchObject({ verdict: 'publish', state: { dueMs: undefined } });
  });

  test('new outputs without a new status are published at most once per half interval', async () => {
    const outputs = fc.constantFrom('a', 'b', 'c', 'd');
    const steps = fc.array(
      fc.tuple(outputs, fc.integer({ min: 0, max: 400 }), fc.double({ min: 0, max: 0.999, noNaN: true })),
    );
    await fc.assert(
      fc.property(steps, (all) => {
        let state = startThrottle(ok);
        let nowMs = 0;
        const publishedMs: number[] = [];
        for (const [output, waitMs, chance] of all) {
          nowMs += waitMs;
          const due = publishDue(state, nowMs);
          if (due !== undefined) publishedMs.push(nowMs);
          state = due ?? state;
          const { verdict, state: next } = observeResult(
            state,
            { status: 'passing', output },
            nowMs,
            chance,
            intervalMs,
          );
          expect(verdict).not.toBe('publish');
          state = next;
          // An output that is not published yet always has a time at which it will be.
          expect(state.dueMs !== undefined).toBe(state.local.output !== state.published.output);
        }
        const gapsMs = publishedMs.slice(1).map((atMs, i) => atMs - (publishedMs[i] ?? 0));
        expect(gapsMs.filter((gapMs) => gapMs < intervalMs / 2)).toEqual([]);
      }),
    );
  });

  test('with an interval of 0 every new output is published at once', () => {
    expect(observeResult(startThrottle(ok), { status: 'passing', output: 'b' }, 0, 0, 0).verdict).toBe(
      'publish',
    );
    expect(observeResult(startThrottle(ok), ok, 0, 0, 0).verdict).toBe('same');
  });
});

describe('deregistering critical services', () => {
  const entry = { checkId: 'c', serviceId: 's', deregisterCriticalServiceAfterNs: 120e9, criticalSinceMs: 0 };

  test('a service is deregistered once after its time, which is at least a minute', () => {
    expect(servicesToDeregister(120_000, [entry])).toEqual([]);
    expect(servicesToDeregister(120_001, [entry, { ...entry, checkId: 'd' }])).toEqual([
      { serviceId: 's', checkId: 'c', criticalMs: 120_001 },
    ]);
    const hasty = { ...entry, deregisterCriticalServiceAfterNs: 1e9 };
    expect(servicesToDeregister(60_000, [hasty])).toEqual([]);
    expect(servicesToDeregister(60_001, [hasty])).toHaveLength(1);
  });

  test.each([
    { ...entry, serviceId: '' },
    { ...entry, deregisterCriticalServiceAfterNs: 0 },
    { ...entry, criticalSinceMs: undefined },
  ])('%j never deregisters a service', (never) => {
    expect(servicesToDeregister(1e12, [never])).toEqual([]);
  });
});

describe('bounded output', () => {
  test('a tail buffer keeps the last bytes of a stream', async () => {
    const chunks = fc.array(fc.uint8Array({ maxLength: 30 }));
    await fc.assert(
      fc.property(chunks, fc.integer({ min: 1, max: 20 }), (all, max) => {
        const tail = new TailBuffer(max);
        const whole = Buffer.concat(all.map((chunk) => Buffer.from(chunk.map((byte) => byte % 128))));
        for (const chunk of all) tail.push(chunk.map((byte) => byte % 128));
        expect(tail.text()).toBe(whole.subarray(Math.max(0, whole.length - max)).toString());
        expect(tail.textWithNote().startsWith('Captured')).toBe(whole.length > max);
      }),
    );
  });

  test('an output is truncated after a number of bytes, not of characters', () => {
    expect(truncateOutput('abc', 3)).toBe('abc');
    expect(truncateOutput('üü', 3)).toBe('ü\ufffd');
  });
});
