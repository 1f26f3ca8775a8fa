import { describe, expect, test } from '@jest/globals';
import { type CheckDefinition, emptyCheck } from '../../../compat/checks/definition.ts';
import { validateCheck, validateServiceChecks, checkProblem } from '../../../compat/checks/validate.ts';

const named: CheckDefinition = { ...emptyCheck, name: 'a' };
const open = { remoteScripts: true };

describe('a single check', () => {
  test.each<[Partial<CheckDefinition>, string]>([
    [{ name: '' }, 'Missing check name'],
    [{ name: '', status: 'foo' }, 'Missing check name'],
    [{ status: 'foo' }, 'Bad check status'],
    [{}, 'Invalid check: TTL must be > 0 for TTL checks'],
    [{ intervalNs: 1e9 }, 'Invalid check: TTL must be > 0 for TTL checks'],
    [{ ttlNs: -1 }, 'Invalid check: TTL must be > 0 for TTL checks'],
    [{ ttlNs: 1e9, intervalNs: 1e9 }, 'Invalid check: Interval and TTL cannot both be specified'],
    [
      { http: 'x' },
      'Invalid check: Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks',
    ],
    [
      { http: 'x', ttlNs: 1 },
      'Invalid check: Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks',
    ],
    [
      { args: ['x'], intervalNs: -1 },
      'Invalid check: Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks',
    ],
    [
      { aliasService: 'x', http: 'x', intervalNs: 1 },
      'Invalid check: Interval cannot be set for Alias checks',
    ],
    [{ aliasService: 'x', ttlNs: 1 }, 'Invalid check: TTL must be not be set for Alias checks'],
    [{ ttlNs: 1, outputMaxSize: -1 }, 'Invalid check: MaxOutputMaxSize must be positive'],
    [{ dockerContainerId: 'x', intervalNs: 1e9 }, 'Invalid check: TTL must be > 0 for TTL checks'],
  ])('%j is refused in the words of Consul', (fields, body) => {
    expect(validateCheck({ ...named, ...fields }, open)).toEqual({ ok: false, error: { status: 400, body } });
  });

  test('a script check that is registered over HTTP needs enable_script_checks', () => {
    const script = { ...named, args: ['true'], intervalNs: 1e9 };
    expect(validateCheck(script, { remoteScripts: false })).toEqual({
      ok: false,
      error: {
        status: 500,
        body: "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true",
      },
    });
    expect(validateCheck(script, open).ok).toBe(true);
  });

  test('a check without an id gets its name as id', () => {
    const ttl = { ...named, ttlNs: 1e9 };
    expect(validateCheck(ttl, open)).toEqual({
      ok: true,
      value: { ...ttl, checkId: 'a', isStandalone: true },
    });
    expect(validateCheck({ ...ttl, checkId: 'i' }, open)).toEqual({
      ok: true,
      value: { ...ttl, checkId: 'i', isStandalone: true },
    });
  });

  test('an alias may have an interval, which has no effect', () => {
    expect(checkProblem({ ...named, aliasService: 's', intervalNs: 1e9 })).toBeUndefined();
  });
});

describe('checks of a service', () => {
  const service = { id: 's1', name: 'web' };
  const ttl = { ...emptyCheck, ttlNs: 1e9 };

  test('the ids of several checks are numbered from 1, and given ids and names are kept', () => {
    const admitted = validateServiceChecks(
      service,
      { ...ttl, name: 'my' },
      [{ ...ttl, checkId: 'c2' }, ttl],
      open,
    );
    expect(
      admitted.ok && admitted.value.map(({ checkId, name, serviceId }) => [checkId, name, serviceId]),
    ).toEqual([
      ['service:s1:1', 'my', 's1'],
      ['c2', "Service 'web' check", 's1'],
      ['service:s1:3', "Service 'web' check", 's1'],
    ]);
  });

  test('the id of a single check has no number', () => {
    const admitted = validateServiceChecks(service, undefined, [ttl], open);
    expect(admitted.ok && admitted.value.map(({ checkId }) => checkId)).toEqual(['service:s1']);
  });

  test('an empty Check is ignored, an empty item of Checks is refused', () => {
    expect(validateServiceChecks(service, emptyCheck, [], open)).toEqual({ ok: true, value: [] });
    expect(validateServiceChecks(service, undefined, [emptyCheck], open)).toEqual({
      ok: false,
      error: { status: 400, body: 'Invalid check: TTL must be > 0 for TTL checks' },
    });
  });

  test('a wrong status in a service registration is refused with its own message', () => {
    expect(validateServiceChecks(service, { ...ttl, status: 'x' }, [], open)).toEqual({
      ok: false,
      error: { status: 400, body: "Status for checks must 'passing', 'warning', 'critical'" },
    });
  });
});
