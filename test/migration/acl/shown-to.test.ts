import { expect, test } from '@jest/globals';
import { callerWith, unrestricted, type Caller } from '../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../compat/acl/rules.ts';
import { judgeCatalogPermissions } from '../../../migration/gates/source-gates.ts';
import { judgeConsulClients } from '../../../migration/gates/consul-clients.ts';
import { judgeClientAgents, judgeMesh, judgeServers } from '../../../migration/gates/left-behind.ts';
import { judgeNodeNames } from '../../../migration/gates/node-names.ts';
import { judgeSwappedServers } from '../../../migration/gates/swapped-servers.ts';
import { err, ok } from '../../../src/kernel/result.ts';
import { lacksForKeys, shownTo } from '../../../migration/acl/shown-to.ts';

function operatorWith(text: string): Caller {
  const rules = parseRules(`operator = "write" ${text}`);
  if (!rules.ok) throw new Error(rules.error);
  return callerWith(authorizerOf([rules.value], 'deny'), 'a1');
}

const ofApp = operatorWith('key_prefix "app/" { policy = "read" }');
const gate = {
  name: 'no-held-locks',
  state: 'red',
  detail: '2 keys: "app/a", "secret/b"',
  keys: ['app/a', 'secret/b'],
};
const noLines = { access: [], needs: [], leftBehind: [] };
const plan = {
  ...noLines,
  redacted: noLines,
  settings: [],
  prefixes: [],
  remarks: [],
  blind: [],
  locks: { count: 0, some: [] },
};
const differences = { compared: 9, equal: 7, missing: 2, extra: 0, different: 0 };

test.each([
  [
    'plan',
    {
      ...plan,
      keys: 9,
      prefixes: [{ prefix: 'app/' }, { prefix: 'secret/' }],
      remarks: [{ what: 'held-lock', count: 2, some: ['app/a', 'secret/b'] }],
      locks: {
        count: 2,
        some: [
          { key: 'app/a', node: 'secret', sessionName: 'secret' },
          { key: 'secret/b', node: 'n', sessionName: '' },
        ],
      },
      blind: ['keys below "secret/": 403'],
    },
  ],
  [
    'verify',
    {
      ...differences,
      keys: ['app/a', 'secret/b'],
      catalog: { ...differences, entries: ['node secret: value'] },
    },
  ],
  ['quarantine', [{ key: 'app/a' }, { key: 'secret/b' }]],
  ['step', { result: 'blocked', gates: [gate] }],
  ['gates', { rules: [{ prefix: '', ways: [{ to: 'cutover', gates: [gate] }] }] }],
  [
    'status',
    {
      gateways: [
        { name: 'g1', status: { parts: { bypass: { some: [{ key: 'app/a' }, { key: 'secret/b' }] } } } },
      ],
    },
  ],
] as const)('an operator is shown of %s the keys that the token may read, and all counts', (what, body) => {
  const shown = JSON.stringify(shownTo(ofApp, what, { status: 200, body }).body);
  expect(shown).toContain('app/');
  expect(shown).not.toContain('secret');
  const counts = (text: string): readonly string[] => text.match(/\b\d\b/g) ?? [];
  expect(counts(shown)).toEqual(counts(JSON.stringify(body).replace('403', '')));
  const whole = JSON.stringify(shownTo(unrestricted, what, { status: 200, body }).body);
  expect(whole).toBe(JSON.stringify(body));
});

test('keys are overwritten at Consul only by order of somebody who may write them there', () => {
  expect(lacksForKeys(operatorWith('key_prefix "app/" { policy = "write" }'), ['app/a'])).toBeUndefined();
  expect(lacksForKeys(ofApp, ['app/a'])).toMatch(/^Permission denied: .*'key:write' on "app\/a"$/);
});

const text = 'anything about secret';
const statusWith = (status: object): object => ({ gateways: [{ name: 'g1', status }] });
const red = { name: 'way-back', state: 'red', detail: text };

test.each<[Parameters<typeof shownTo>[1], object]>([
  ['status', statusWith({ rules: [{ tail: { problem: text } }] })],
  ['status', statusWith({ rules: [{ tail: { breaker: text } }] })],
  [
    'status',
    statusWith({ rules: [{ reverse: { problem: text, cause: { kind: 'refused', names: 'catalog' } } }] }),
  ],
  [
    'status',
    statusWith({
      rules: [{ reverse: { problem: text, cause: { kind: 'refused', names: ['app/a', 'secret'] } } }],
    }),
  ],
  ['status', statusWith({ parts: { catalog: { refused: [{ what: text, why: text }] } } })],
  ['status', statusWith({ parts: { ofLaterRelease: { rules: [{ locks: { remark: text } }] } } })],
  ['status', statusWith({ steps: { lastMove: text } })],
  ['status', { hosts: { left: null, prefixed: { count: 1, names: ['secret'] } } }],
  ['step', { gates: [red] }],
  ['step', { gates: [{ ...red, question: 'Why?', cause: { kind: 'other' } }] }],
  ['step', { result: 'called-off', message: text, gates: [] }],
  ['gates', { rules: [{ ways: [], sweep: { failure: text } }] }],
  ['verify', { keys: [], catalog: { entries: [], failure: text } }],
  ['plan', { ...plan, blind: [text] }],
  ['report', { coverage: { sweeps: [{ failure: text }] }, marks: [{ what: 'fork', detail: text }] }],
])(
  'a problem is hidden whatever its words, unless the token may read all that it can name: %s %j',
  (what, body) => {
    const readsAll = operatorWith(
      ['key', 'node', 'service'].map((of) => `${of}_prefix "" { policy = "read" }`).join(' '),
    );
    const sees = (caller: Caller): boolean =>
      JSON.stringify(shownTo(caller, what, { status: 200, body })).includes('secret');
    expect([sees(ofApp), sees(readsAll)]).toEqual([false, true]);
  },
);

test('a problem is shown to a token that may read the keys that it names, and counted for others', () => {
  const body = statusWith({
    rules: [
      { reverse: { problem: 'app/a is large', cause: { kind: 'refused', names: ['app/a'], count: 1 } } },
    ],
  });
  const shown = (caller: Caller): string => JSON.stringify(shownTo(caller, 'status', { status: 200, body }));
  expect(shown(ofApp)).toContain('app/a is large');
  expect(shown(operatorWith(''))).toContain('Consul refuses writes (1 entry)');
});

const readRules = (...all: readonly string[]): string =>
  all.map((of) => (of === 'acl' ? 'acl = "read"' : `${of}_prefix "" { policy = "read" }`)).join(' ');

test.each([
  ['acl', { access: ['logins with auth method "secret" may fail at the gateways'] }],
  ['query', { leftBehind: ['1 prepared query will lose the field Colour. Check who reads "secret"'] }],
  ['session', { leftBehind: ['1 session will lose the field Colour. Check who reads "secret"'] }],
])('the plan hides the names that need %s:read', (needed, lines) => {
  const all = ['key', 'node', 'service', 'acl', 'query', 'session'];
  const answer = { status: 200, body: { ...plan, ...lines } };
  const sees = (resources: readonly string[]): boolean =>
    JSON.stringify(shownTo(operatorWith(readRules(...resources)), 'plan', answer)).includes('secret');
  expect([sees(all.filter((of) => of !== needed)), sees(all)]).toEqual([false, true]);
});

const left = {
  agents: ok({ servers: ['secret'], clients: ['secret'] }),
  serverServices: ok(['secret']),
  mesh: { found: [{ sort: 'sidecars', names: ['secret'] }], unread: [] },
};
const unread = err('GET /v1/catalog/node/secret: 500');
const seen = { server: 'secret', kind: 'dns', count: 1, agoMs: 0, keptMs: 0 };
const differing = { ok: true, member: { nodeName: 'g1' }, reply: { hasPorts: true, differing: ['secret'] } };

test.each([
  ['"grapevine swap"', judgeClientAgents(left)],
  ['client agents could not be checked', judgeClientAgents({ ...left, agents: unread })],
  ['stay in the catalog', judgeServers(left)],
  ['no service mesh', judgeMesh(left)],
  ['"grapevine force-leave -prune"', judgeNodeNames(ok(['secret']))],
  ['could not be checked', judgeNodeNames(unread)],
  ['give the token read', judgeCatalogPermissions(['node "secret"'])],
  ['clients still ask', judgeConsulClients({ seen: [seen], watched: [], unseen: [] }, 0)],
  ['checked in full', judgeConsulClients({ seen: [], watched: [], unseen: ['secret: 500'] }, 0)],
  ['"consul reload"', judgeSwappedServers([differing as never])],
])('a gate hides its names, quoted or not, and still says %s', (advice, finding) => {
  const answer = { status: 200, body: { gates: [{ name: 'a', question: 'Why?', ...finding }] } };
  const shown = (caller: Caller): string => JSON.stringify(shownTo(caller, 'step', answer));
  expect(shown(ofApp)).not.toContain('secret');
  expect(shown(ofApp)).toContain(JSON.stringify(advice).slice(1, -1));
  expect(shown(operatorWith(readRules('node', 'service')))).toContain('secret');
});
