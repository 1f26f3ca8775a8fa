import { callerWith, unrestricted } from '../../../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../../../compat/acl/rules.ts';
import { describe, expect, test } from '@jest/globals';
import { buildReport } from '../../../../../migration/report/build.ts';
import type { Report } from '../../../../../migration/report/model.ts';
import {
  normalizeAnswer,
  type NormalizedAnswer,
  type SideAnswer,
} from '../../../../../migration/report/shadow/answers/normalize.ts';
import { compareAnswers } from '../../../../../migration/report/shadow/answers/compare-answers.ts';
import { asQuestion, readKindOf } from '../../../../../migration/report/shadow/answers/question.ts';
import { atOnce } from '../../../../../src/kernel/steps.ts';
import { apiRequest } from '../../../../support/state.ts';
import { facts } from '../../synthetic.ts';
import { Rig } from '../rig.ts';

const gatewayNodes = new Set(['gw']);

function normalized(url: string, body: unknown, more: Partial<SideAnswer> = {}): NormalizedAnswer {
  const request = apiRequest('GET', url);
  const kind = readKindOf(request, 'dc1');
  const question = kind && asQuestion(request, kind);
  if (question === undefined) throw new Error(`${url} is not compared`);
  const answer = {
    status: 200,
    index: 5,
    body: JSON.stringify(body),
    contentType: 'application/json',
    ...more,
  };
  const found = atOnce(normalizeAnswer(question, answer, { gatewayNodes }));
  if (found === undefined) throw new Error('no such answer');
  return found;
}

const check = (id: string, status: string, more: object = {}): object => ({
  Node: 'n1',
  CheckID: id,
  Name: id,
  Status: status,
  ServiceID: '',
  CreateIndex: 1,
  ModifyIndex: 2,
  ...more,
});

describe('answers of the catalog', () => {
  const url = '/v1/health/state/any';
  test.each<readonly [string, readonly object[], readonly object[], string]>([
    [
      'in another order match',
      [check('a', 'passing'), check('b', 'passing')],
      [check('b', 'passing'), check('a', 'passing')],
      'matched',
    ],
    [
      'with other indexes match',
      [check('a', 'passing')],
      [check('a', 'passing', { ModifyIndex: 900 })],
      'matched',
    ],
    [
      'with another output of a check are ignored',
      [check('a', 'passing')],
      [check('a', 'passing', { Output: 'x' })],
      'ignored',
    ],
    [
      'with a gateway’s own node are ignored',
      [check('a', 'passing')],
      [check('a', 'passing'), check('a', 'passing', { Node: 'GW' })],
      'ignored',
    ],
    [
      'with another status of a check differ by status',
      [check('a', 'passing')],
      [check('a', 'critical')],
      'status',
    ],
    [
      'with another name of a check differ by value',
      [check('a', 'passing')],
      [check('a', 'passing', { Name: 'other' })],
      'value',
    ],
    ['without an entry are missing one', [check('a', 'passing')], [], 'missing'],
    ['with one entry too many have an extra one', [], [check('a', 'passing')], 'extra'],
  ])('%s', (_, source, here, expected) => {
    const [left, right] = [normalized(url, source), normalized(url, here)];
    const verdict = atOnce(compareAnswers(left, right, left));
    expect(verdict.kind === 'differs' ? verdict.difference : verdict.kind).toBe(expected);
  });

  test('are undecided where Consul changed in between, unless the gateway agrees with one of its answers', () => {
    const [a, b, c] = ['passing', 'warning', 'critical'].map((status) =>
      normalized(url, [check('a', status)]),
    );
    if (a === undefined || b === undefined || c === undefined) throw new Error('no answer');
    expect(atOnce(compareAnswers(a, c, b)).kind).toBe('undecided');
    expect(atOnce(compareAnswers(a, a, b)).kind).toBe('matched');
    expect(atOnce(compareAnswers(a, b, b)).kind).toBe('matched');
  });

  test('differ by status from an error', () => {
    const source = normalized(url, [], {});
    const here = normalized(url, 'x', { status: 400 });
    expect(atOnce(compareAnswers(source, here, source))).toMatchObject({
      kind: 'differs',
      difference: 'status',
    });
  });
});

test.each([
  ['/v1/kv/?recurse', (Key: string): unknown => ({ Key })],
  ['/v1/kv/_?keys', (key: string): unknown => key],
])('%s with only keys of the migration is the 404 of an empty store', (url, entryOf) => {
  const here = normalized(url, '', { status: 404 });
  const verdictOf = (...keys: string[]): string => {
    const source = normalized(url, keys.map(entryOf));
    return atOnce(compareAnswers(source, here, source)).kind;
  };
  expect([verdictOf('_gw/fence'), verdictOf('_gw/fence', '_other')]).toEqual(['ignored', 'differs']);
});

describe('what a token may not see', () => {
  const denying = parseRules('key_prefix "" { policy = "read" } key "k/secret" { policy = "deny" }');
  if (!denying.ok) throw new Error(denying.error);
  const weak = callerWith(authorizerOf([denying.value], 'deny'), 'weak');
  const withoutSecret = (body: Uint8Array | string): Buffer => {
    const list = JSON.parse(body.toString()) as readonly { readonly Key: string }[];
    return Buffer.from(JSON.stringify(list.filter(({ Key }) => Key !== 'k/secret')));
  };

  /** Compares one read by a token that Consul and the gateway each take for weak, or not. */
  async function compared(path: string, atSource: boolean, here: boolean): Promise<Report> {
    const rig: Rig = new Rig({
      recheckDelaysMs: [10],
      callerOf: () => (here ? weak : unrestricted),
      ask: {
        ask: async (question) => {
          const answer = await rig.source.ask(question);
          if (question.token !== 'weak' || answer.kind !== 'answer' || !atSource) return answer;
          return question.path.includes('recurse')
            ? { ...answer, body: withoutSecret(answer.body) }
            : { ...answer, status: 403, body: Buffer.from('Permission denied') };
        },
      },
    });
    await rig.start();
    rig.put('k/open', 'x');
    rig.put('k/secret', 'x');
    const answered = await rig.source.ask({ method: 'GET', path, token: '' });
    if (answered.kind !== 'answer') throw new Error(answered.why);
    const isList = path.includes('recurse');
    const body = !here ? answered.body : isList ? withoutSecret(answered.body) : 'Permission denied';
    rig.read(path, { body, status: here && !isList ? 403 : 200, request: rig.request(path, 'weak') });
    await rig.idle();
    await rig.time.advance(1_000);
    const report = buildReport(rig.snapshot, facts({ atMs: rig.time.clock.fleetMs() }));
    await rig.stop();
    return report;
  }

  test.each([
    ['/v1/kv/k/?recurse', true, true],
    ['/v1/kv/k/secret', true, true],
    ['/v1/kv/k/?recurse', true, false],
    ['/v1/kv/k/secret', true, false],
    ['/v1/kv/k/?recurse', false, true],
    ['/v1/kv/k/secret', false, true],
  ])('%s, hidden at Consul: %s, here: %s', async (path, atSource, here) => {
    const { totals, samples, gate } = await compared(path, atSource, here);
    const isSame = atSource === here;
    expect([totals.compared, totals.byKind]).toEqual([1, isSame ? {} : { access: 1 }]);
    expect(samples.map(({ mismatch }) => mismatch)).toEqual(isSame ? [] : ['access']);
    expect(gate?.find(({ name }) => name === 'access')?.state).toBe(isSame ? 'green' : 'red');
  });
});
