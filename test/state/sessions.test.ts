import { describe, expect, test } from '@jest/globals';
import { canonicalSessionId, sessionIdProblem } from '../../src/state/sessions/id.ts';
import { checkValue, getCheck } from '../../src/state/catalog/catalog.ts';
import type { Row } from '../../src/state/store.ts';
import { getSession, hasFailedCheck } from '../../src/state/sessions/sessions.ts';
import { decodeKv, type CheckValue, type SessionValue } from '../../src/state/values.ts';
import { StateFixture } from '../support/state.ts';
import { Kind } from '../../src/state/kinds.ts';

const id = 'aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee';

function session(over: Partial<SessionValue> = {}): SessionValue {
  return {
    id,
    name: '',
    node: 'n1',
    lockDelayNs: 0,
    behavior: 'release',
    ttl: '',
    nodeChecks: [],
    serviceChecks: null,
    ...over,
  };
}

function check(checkId: string, status: string): CheckValue {
  return {
    node: 'n1',
    checkId,
    name: checkId,
    status,
    notes: '',
    output: '',
    serviceId: '',
    serviceName: '',
    serviceTags: [],
    type: '',
    definition: '',
  };
}

function withNode(...checks: readonly CheckValue[]): StateFixture {
  const fixture = new StateFixture();
  const node = { id: '', node: 'n1', address: '10.0.0.1', taggedAddresses: null, meta: null };
  fixture.step({ kind: 'catalog-register', node, skipNodeUpdate: false, checks });
  return fixture;
}

function lock(fixture: StateFixture, key: string, holder: string): void {
  const value = new Uint8Array([1]);
  fixture.step({ kind: 'kv-put', key, flags: 0n, value, mode: { kind: 'acquire', session: holder } });
}

function holderOf(fixture: StateFixture, key: string): string | undefined {
  const row = fixture.store.get(Kind.kv, key);
  return row?.value ? decodeKv(row.value).session : undefined;
}

describe('a check of type session', () => {
  test('passes while a session of its name lives on its node, and may be listed by it while critical', () => {
    const alive = {
      ...check('alive', 'critical'),
      type: 'session',
      definition: '{"SessionName":"esm"}',
    };
    const fixture = withNode(alive, { ...alive, checkId: 'other', definition: '{"SessionName":"x"}' });
    const statuses = () =>
      ['alive', 'other'].map((checkId) => {
        const { status, output } = checkValue(getCheck(fixture.store, 'n1', checkId) as Row);
        return [status, output];
      });
    fixture.step({ kind: 'session-create', session: session({ name: 'esm', nodeChecks: ['alive'] }) });
    expect(statuses()).toEqual([
      ['passing', `Session '${id}' in force`],
      ['critical', ''],
    ]);
    fixture.step({ kind: 'session-destroy', id });
    expect(statuses()).toEqual([
      ['critical', `Session '${id}' is invalid`],
      ['critical', ''],
    ]);
  });
});

describe('sessions', () => {
  test('an id is any 36 hexadecimal characters with at most four dashes', () => {
    expect(sessionIdProblem(id)).toBeUndefined();
    expect(sessionIdProblem(id.toUpperCase())).toBeUndefined();
    const prefix = 'failed session lookup: index error: ';
    expect(sessionIdProblem('x')).toBe(`${prefix}UUID must be 36 characters`);
    expect(sessionIdProblem('-'.repeat(36))).toBe(`${prefix}UUID should have maximum of 4 "-"; got 36`);
    expect(sessionIdProblem(id.replace('b', 'z'))).toBe(
      `${prefix}Invalid UUID: encoding/hex: invalid byte: U+007A 'z'`,
    );
    expect(sessionIdProblem(`${'a'.repeat(33)}---`)).toBe(
      `${prefix}Invalid UUID: encoding/hex: odd length hex string`,
    );
    expect(canonicalSessionId('AAAAAAAABBBBCCCCDDDDEEEEEEEEEEEE')).toBe(id);
  });

  test('a lock taken under another spelling of the id is released with its session', () => {
    const fixture = withNode();
    fixture.step({ kind: 'session-create', session: session() });
    lock(fixture, 'k', id.toUpperCase());
    expect(holderOf(fixture, 'k')).toBe(id);
    fixture.step({ kind: 'session-destroy', id });
    expect(holderOf(fixture, 'k')).toBe('');
  });

  test("a session ends when any of its checks becomes critical, whatever the letter case of the check's name", () => {
    for (const named of [
      { checks: ['WEB'] },
      { nodeChecks: ['Web'] },
      { serviceChecks: [{ id: 'web', namespace: '' }] },
    ]) {
      const fixture = withNode(check('web', 'passing'));
      fixture.step({ kind: 'session-create', session: session(named) });
      expect(getSession(fixture.store, id)).toBeDefined();
      fixture.step({
        kind: 'catalog-register',
        node: { id: '', node: 'n1', address: '10.0.0.1', taggedAddresses: null, meta: null },
        skipNodeUpdate: true,
        checks: [check('web', 'critical')],
      });
      expect(getSession(fixture.store, id)).toBeUndefined();
    }
  });

  test('a session ends with its node, and its behavior decides about its keys', () => {
    for (const behavior of ['release', 'delete'] as const) {
      const fixture = withNode();
      fixture.step({ kind: 'session-create', session: session({ behavior }) });
      lock(fixture, 'k', id);
      fixture.step({ kind: 'catalog-deregister', node: 'N1', serviceId: '', checkId: '' });
      expect(getSession(fixture.store, id)).toBeUndefined();
      expect(holderOf(fixture, 'k')).toBe(behavior === 'release' ? '' : undefined);
    }
  });

  test('only a critical check that is not of the type session counts as failed', () => {
    const { store } = withNode(check('ill', 'critical'), check('slow', 'warning'), {
      ...check('own', 'critical'),
      type: 'session',
    });
    const failed = ['ill', 'slow', 'own', 'none'].filter((name) =>
      hasFailedCheck(store, session({ nodeChecks: [name] })),
    );
    expect(failed).toEqual(['ill']);
  });

  test('creating a session needs its node and its checks', () => {
    const fixture = withNode(check('ill', 'critical'));
    const refusal = (over: Partial<SessionValue>): unknown => {
      const { outcome } = fixture.step({ kind: 'session-create', session: session(over) });
      return outcome.kind === 'refused' ? outcome.message : outcome.kind;
    };
    expect(refusal({ node: 'nobody' })).toBe('Missing node registration');
    expect(refusal({ nodeChecks: ['none'] })).toBe("Missing check 'none' registration");
    expect(refusal({ checks: ['ill'] })).toBe("Check 'ill' is in critical state");
    expect(refusal({})).toBe('session');
  });
});
