import { describe, expect, test } from '@jest/globals';
import { gatesOf } from '../../../migration/gates/gates.ts';
import type { GateFacts } from '../../../migration/gates/facts.ts';
import type { ReplicationProgress } from '../../../migration/ports/parts.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';

const progress: ReplicationProgress = {
  backfilled: true,
  items: 10,
  bytes: 100,
  itemsTotal: 10,
  itemsPerSecond: 1,
  lagMs: 20,
  etaMs: 0,
  throttledBy: [],
  breaker: undefined,
  verifiedThroughIndex: 5,
  problem: undefined,
};

const allGreen: GateFacts = {
  of: 'kv',
  prefix: 'app/',
  from: 'local-reads',
  to: 'cutover',
  step: 5,
  gateways: [
    { name: 'g1', alive: true, without: false, step: 5, older: 0, problem: undefined },
    { name: 'g2', alive: true, without: false, step: 5, older: 0, problem: undefined },
  ],
  access: { acl: 'deny', policiesReadable: true },
  sourceTraits: { ownDatacenter: 'dc1', datacenter: 'dc1', enterprise: undefined },
  verdicts: { kind: 'no-acls' },
  missingRights: [],
  sourceProblem: undefined,
  progress,
  paused: undefined,
  lagMsMax: 1000,
  settings: { missing: [], unchecked: [], isPending: false, lostDefaultToken: false },
  repairs: { keys: 0, oldestMs: 0 },
  locked: { count: 0, some: [] },
  rehearsal: { atMs: 1, ok: true, current: true },
  reverse: undefined,
  indexes: { source: 100, lowestAtGateways: 200 },
  evidence: [{ name: 'mismatches', state: 'green', detail: 'none' }],
};

const red = (more: Partial<GateFacts>): readonly string[] =>
  gatesOf({ ...allGreen, ...more }).flatMap(({ name, state }) => (state === 'green' ? [] : name));

describe('the gates of a cutover', () => {
  test('are all green if nothing is in the way', () => {
    expect(red({})).toEqual([]);
  });

  test.each<[string, string, Partial<GateFacts>]>([
    [
      'a gateway is away',
      'gateways-act-on-this-step',
      { gateways: [{ ...allGreen.gateways[0]!, alive: false }] },
    ],
    [
      'a gateway is behind',
      'gateways-act-on-this-step',
      { gateways: [{ ...allGreen.gateways[0]!, step: 4 }] },
    ],
    [
      'old requests go on',
      'gateways-act-on-this-step',
      { gateways: [{ ...allGreen.gateways[0]!, older: 2 }] },
    ],
    ['the source does not answer', 'source-reachable', { sourceProblem: 'ECONNREFUSED' }],
    [
      'the gateways cannot read policies',
      'access-control',
      { access: { acl: 'allow', policiesReadable: false } },
    ],
    ["the source's ACLs are not known", 'access-control', { access: undefined }],
    ['not everything is copied', 'mirror-complete', { progress: { ...progress, backfilled: false } }],
    ['copying is too far behind', 'mirror-lag', { progress: { ...progress, lagMs: 5000 } }],
    ['the lag is not known', 'mirror-lag', { progress: { ...progress, lagMs: Infinity } }],
    [
      'the mass-delete breaker waits for an answer',
      'mass-delete-breaker',
      { progress: { ...progress, breaker: '900 deletes?' } },
    ],
    ['copying is paused', 'copying-runs', { paused: 'lunch' }],
    ['keys wait for repair', 'repair-queue-empty', { repairs: { keys: 1, oldestMs: 10 } }],
    ['a lock is held', 'no-held-locks', { locked: { count: 1, some: ['app/lock'] } }],
    ['clients would see indexes fall', 'indexes-grow', { indexes: { source: 300, lowestAtGateways: 200 } }],
    [
      'the index of the source is not known',
      'indexes-grow',
      { indexes: { source: 0, lowestAtGateways: 200 } },
    ],
    ['nothing could be copied back', 'way-back-rights', { missingRights: ['key_prefix'] }],
    ['nobody knows what the token may do', 'way-back-rights', { missingRights: undefined }],
    ['nothing was rehearsed', 'rollback-rehearsed', { rehearsal: undefined }],
    ['a rehearsal failed', 'rollback-rehearsed', { rehearsal: { atMs: 1, ok: false, current: true } }],
    ['a rehearsal is old', 'rollback-rehearsed', { rehearsal: { atMs: 1, ok: true, current: false } }],
    ['there is no report', 'report', { evidence: [] }],
  ])('one is not green if %s', (_, name, more) => {
    expect(red(more)).toEqual([name]);
  });

  test('name a gateway that is left out, and do not wait for it', () => {
    const gateways = [allGreen.gateways[0]!, { ...allGreen.gateways[1]!, alive: false, without: true }];
    const [gate] = gatesOf({ ...allGreen, gateways });
    expect(gate).toMatchObject({ state: 'green', detail: 'all 1 have applied the last step, without g2' });
  });
});

describe('the gates about Consul itself', () => {
  const wrong = {
    sourceTraits: { ownDatacenter: 'dc1', datacenter: 'prod', enterprise: 'a namespace' },
    verdicts: { kind: 'unknown', why: 'no route' },
  } as const;
  const strict = (from: Phase, to: Phase): readonly string[] =>
    gatesOf({ ...allGreen, ...wrong, from, to })
      .filter(({ state, passedBy }) => state !== 'green' && passedBy !== undefined)
      .map(({ name, passedBy }) => `${name} ${passedBy}`);
  const fixed = ['source-datacenter nothing', 'source-edition nothing'];

  test.each<[Phase, Phase, readonly string[]]>([
    ['passthrough', 'mirror', fixed],
    ['dual', 'shadow', fixed],
    ['shadow', 'local-reads', fixed],
    ['local-reads', 'cutover', fixed],
    ['cutover', 'final', ['source-datacenter nothing']],
    ['cutover', 'local-reads', []],
    ['local-reads', 'shadow', []],
    ['local-reads', 'passthrough', []],
  ])('from %s to %s are %j', (from, to, expected) => {
    expect(strict(from, to)).toEqual(expected);
  });
});

describe('the gates of the rollback', () => {
  const back = { from: 'cutover', to: 'local-reads' } as const;
  const reverse = { pending: 0, lagMs: 0, quarantined: 0, lost: false, problem: undefined };

  test('are green if reverse replication works and no client wrote directly at Consul', () => {
    expect(red({ ...back, reverse })).toEqual([]);
    expect(red({ ...back, reverse: { ...reverse, lost: true } })).toEqual(['way-back']);
    expect(red({ ...back, reverse: { ...reverse, quarantined: 3 } })).toEqual([
      'no-writes-past-the-gateways',
    ]);
    expect(red({ ...back, reverse: undefined })).toEqual(['way-back']);
  });

  test('are waited for after a failed request to Consul, but not after keys were lost', () => {
    const awaited = (more: Partial<GateFacts>): readonly string[] =>
      gatesOf({ ...allGreen, ...back, reverse, ...more }).flatMap(({ name, waitMs }) => (waitMs ? name : []));
    expect(awaited({ reverse: { ...reverse, problem: 'ECONNRESET' } })).toEqual(['way-back']);
    expect(awaited({ sourceProblem: 'ECONNRESET' })).toEqual(['source-reachable']);
    expect(awaited({ reverse: { ...reverse, lost: true } })).toEqual([]);
  });

  test('to passthrough from a phase in which Consul is authoritative is only that of the gateways', () => {
    for (const from of ['mirror', 'dual', 'shadow', 'local-reads'] as const) {
      const facts = { ...allGreen, from, to: 'passthrough' as const };
      expect(gatesOf(facts).map(({ name }) => name)).toEqual(['gateways-act-on-this-step']);
    }
  });
});
