import { expect, jest, test } from '@jest/globals';
import { renderVerification } from '../../../../cli/migrate/live-text.ts';
import { catalogSide } from '../../../../migration/report/compare/entries.ts';
import { Tally } from '../../../../migration/report/compare/tally.ts';
import type { SweepResult } from '../../../../migration/report/compare/sweep.ts';
import { startRecheck } from '../../../../migration/report/rules/recheck.ts';
import { isEqual } from '../../../../migration/operators/report/verification.ts';
import { verify, type SweepRule } from '../../../../migration/operators/report/verify.ts';
import {
  FakePhases,
  LiveGateway,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../../support/live-gateway.ts';

const none = { node: 0, service: 0, check: 0, kv: 0 };

/** A comparison of the catalog that found one entry of each kind of difference. */
const sweep =
  (failure = ''): SweepRule =>
  (of, prefix, onDone) => {
    const tally = new Tally();
    const side = (port: number) =>
      catalogSide(
        'service',
        'n/web',
        { createIndex: 1, modifyIndex: 1, raw: { ID: 'web', Port: port } },
        false,
      );
    const recheck = startRecheck(0, []);
    tally.matched('node', 'n');
    tally.settled(
      'transient',
      'check',
      'n/c',
      { recheck, kind: 'status', source: undefined, target: undefined },
      1,
    );
    tally.settled(
      'persistent',
      'service',
      'n/web',
      { recheck, kind: 'value', source: side(1), target: side(2) },
      1,
    );
    tally.settled(
      'persistent',
      'node',
      'm',
      { recheck, kind: 'missing', source: side(1), target: undefined },
      1,
    );
    const result: SweepResult = {
      tally,
      seen: { source: none, target: none },
      bytes: { source: 0, target: 0 },
      filtered: { source: false, target: false },
      ignored: {},
      nodesLeftOut: [],
      leaves: 2,
    };
    if (failure === '') onDone?.(result);
    return Promise.resolve({
      of,
      prefix,
      startedMs: 1000,
      finishedMs: 1500,
      throughIndex: 7,
      compared: 4,
      matched: 1,
      transient: 1,
      persistent: 2,
      indeterminate: 0,
      unchecked: 0,
      kinds: {},
      longestOpenMs: 1,
      filtered: false,
      ignored: {},
      failure,
    });
  };

const context = partContext(
  new LiveGateway(),
  new FakePhases(ruleOf('catalog', '', 'local-reads')),
  sourceSettings('http://127.0.0.1:1'),
);

test('a comparison of the catalog counts differences by kind, and names entries and fields', async () => {
  const found = await verify(context, sweep(), { prefix: '', kind: 'catalog' });
  expect(found).toMatchObject({ of: ['catalog'], compared: 0, keys: [] });
  expect(found.catalog).toMatchObject({
    compared: 4,
    equal: 2,
    missing: 1,
    extra: 0,
    different: 1,
    unsettled: 0,
    failure: '',
    kinds: {
      node: { compared: 2, equal: 1, missing: 1 },
      service: { compared: 1, equal: 0, different: 1 },
      check: { compared: 1, equal: 1 },
    },
    entries: ['service n/web: value (Port)', 'node m: missing'],
    tookMs: 500,
  });
  expect(isEqual(found)).toBe(false);
  expect(renderVerification(found).split('\n')).toEqual([
    '2 of 4 entries of the catalog are equal, in 500 ms',
    'nodes: missing at the gateways 1, missing at Consul 0, different 0',
    'services: missing at the gateways 0, missing at Consul 0, different 1',
    '  service n/web: value (Port)',
    '  node m: missing',
  ]);
});

test('a comparison of the catalog that ended early is not taken for equal', async () => {
  const found = await verify(context, sweep('no answer'), { prefix: '', kind: 'catalog' });
  expect(found.catalog).toMatchObject({ compared: 0, equal: 0, failure: 'no answer' });
  expect(isEqual(found)).toBe(false);
  expect(renderVerification(found)).toContain('could not be compared: no answer');
});

test('keys are compared by one sweep, whose differences are the result', async () => {
  const counted = jest.fn(sweep());
  const found = await verify(context, counted, { prefix: 'app/' });
  expect(counted.mock.calls.map(([of, prefix]) => [of, prefix])).toEqual([['kv', 'app/']]);
  expect(found).toMatchObject({
    of: ['kv'],
    compared: 4,
    equal: 2,
    missing: 1,
    different: 1,
    keys: ['n/web', 'm'],
  });
  expect(isEqual(found)).toBe(false);
});

test('a comparison of keys that ended early, or from which ACLs hid some, fails', async () => {
  const filtered: SweepRule = async (...args) => ({ ...(await sweep()(...args)), filtered: true });
  await expect(verify(context, sweep('no answer'), { prefix: 'app/' })).rejects.toThrow('no answer');
  await expect(verify(context, filtered, { prefix: 'app/' })).rejects.toThrow('may not see all keys');
});
