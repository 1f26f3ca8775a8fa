import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { lastRelease } from '../../support/released.ts';
import { sessionsProblem } from '../../../migration/operators/finish.ts';
import type { GatewayStatus, StatusBody } from '../../../migration/status.ts';

const problemOf = (status: GatewayStatus | null): string | undefined =>
  sessionsProblem({ name: 'g1', status });

test('finish does not take a missing count of sessions for 0, unless the gateway has no migration.source', () => {
  const status = { known: true, hasSource: true, rules: [] };
  const sessions = { mode: 'here', paired: 2, complete: true, problem: null };
  expect(problemOf(null)).toBe('g1 does not respond');
  expect(problemOf({ ...status, parts: {} })).toBe('g1 does not report its sessions');
  expect(problemOf({ ...status, parts: { sessions } })).toBe('g1 has 2 sessions of Consul');
  expect(problemOf({ ...status, hasSource: false })).toBeUndefined();
});

test.each([lastRelease])('finish finds the count in the status of release %s', (release) => {
  const { gateways } = JSON.parse(
    readFileSync(`test/released/${release}/migration-status.json`, 'utf8'),
  ) as StatusBody;
  expect(gateways.map(sessionsProblem)).toEqual([undefined, undefined]);
});
