import { describe, expect, jest, test } from '@jest/globals';
import type { LogEntry } from '../../src/crdt/log-entry.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { sourceIndexOf } from '../../src/state/migration/source-index.ts';
import { migrationSource, phaseRules } from '../../src/state/migration/rules.ts';
import { phases, type MigrationStep, type Phase, type PhaseRule } from '../../src/state/migration/phases.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import { topic } from '../../src/state/topics.ts';
import { encodeKv } from '../../src/state/values.ts';
import { externalNodes, readGrants, Zones } from '../../src/state/zones/zones.ts';
import { converge, Gateway } from './fleet.ts';
import { bytes, kvOp, put } from './machine.ts';

function fleet(...names: readonly string[]): readonly Gateway[] {
  const gateways = names.map((name) => new Gateway(name));
  gateways[0]?.found();
  converge(gateways);
  return gateways;
}

function ruleOf(at: Gateway, prefix: string, of: PhaseRule['of'] = 'kv'): PhaseRule | undefined {
  return phaseRules(at.store).find((rule) => rule.of === of && rule.prefix === prefix);
}

function step(at: Gateway, phase: Phase, told: readonly Gateway[], change: Partial<MigrationStep> = {}) {
  const { of = 'kv', prefix = 'a/' } = change;
  const command: MigrationStep = {
    kind: 'migration-step',
    of,
    prefix,
    phase,
    reason: 'test',
    overridden: [],
    expectStep: ruleOf(at, prefix, of)?.step ?? 0,
    fences: told.map(({ replica }) => ({ origin: replica.origin, seq: replica.headSeq })),
    ...change,
  };
  return at.do(command);
}

/** Takes one step after the other, with all of these gateways told. */
function walk(at: Gateway, to: Phase, told: readonly Gateway[], change: Partial<MigrationStep> = {}): void {
  for (;;) {
    converge(told);
    const from = ruleOf(at, change.prefix ?? 'a/', change.of)?.phase ?? 'passthrough';
    if (from === to) return;
    const way = Math.sign(phases.indexOf(to) - phases.indexOf(from));
    const phase = phases[phases.indexOf(from) + way] as Phase;
    expect(step(at, phase, told, change)).toMatchObject({ kind: 'migration', rule: { phase } });
  }
}

function record(key: string, stamp: number, text: string | null): MirrorRecord {
  const value = text === null ? null : encodeKv({ flags: 0n, lockIndex: 0, session: '', value: bytes(text) });
  return { kind: Kind.kv, key, stamp, born: 1, value, ix: null };
}

function relay(at: Gateway, ...records: readonly MirrorRecord[]): CommandOutcome {
  return at.do({ kind: 'mirror-apply', source: 's', timeline: 1, records, cursors: {} });
}

function zonesOf(at: Gateway): Zones {
  return new Zones(readGrants(at.store));
}

function conflictsOf(at: Gateway): readonly string[] {
  return at.store.setAside('conflicts', 0, 99).map(({ key }) => key);
}

describe('a zone that is lent to Consul', () => {
  test('accepts what any gateway relays, and refuses other writes with the phase', () => {
    const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
    walk(p, 'dual', [p, q]);
    converge([p, q]);
    expect(relay(q, record('a/x', 7, 'source'))).toMatchObject({ applied: 1, conflicts: [] });
    converge([p, q]);
    const row = p.store.get(Kind.kv, 'a/x');
    expect(row).toMatchObject({ stamp: 7, timeline: 1, term: zonesOf(p).lentTerm(Kind.kv, 'a/x') });
    expect(p.text('a/x')).toBe(q.text('a/x'));
    expect(row && sourceIndexOf(zonesOf(p), row)).toBe(7);
    for (const command of [
      put('a/x', '1'),
      { kind: 'kv-delete', key: 'a/x' },
      { kind: 'kv-delete-tree', prefix: '' },
    ] as const) {
      for (const at of [p, q]) {
        expect(at.do(command)).toMatchObject({
          kind: 'refused',
          status: 500,
          message: expect.stringContaining('phase dual: Consul owns it'),
        });
      }
    }
    expect(p.do({ kind: 'txn', ops: [kvOp('set', 'b', '1'), kvOp('set', 'a/x', '1')] })).toMatchObject({
      errors: [{ opIndex: 1, what: expect.stringContaining('"a/x" is migrating') }],
    });
    expect(p.do({ kind: 'txn', ops: [kvOp('get', 'a/x', '')] })).toMatchObject({ errors: [] });
    expect(p.do(put('b', '1'))).toMatchObject({ applied: true });
  });

  test('is taken back and lent again without a search of its keys, also below a zone that was lent later', () => {
    const [p] = fleet('p') as [Gateway];
    walk(p, 'local-reads', [p]);
    const range = jest.spyOn(p.store, 'range');
    walk(p, 'mirror', [p], { prefix: '' });
    walk(p, 'cutover', [p]);
    walk(p, 'local-reads', [p]);
    expect(range.mock.calls.filter(([kind]) => kind === Kind.kv)).toEqual([]);
  });

  test('is searched when a grant comes whose rows came before it, with whole state', () => {
    const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
    q.do({ kind: 'zone-takeover', prefix: 'a/', reason: 'test' });
    walk(p, 'mirror', [p], { prefix: '' });
    relay(p, record('a/x', 3, 'source'));
    const r = new Gateway('r');
    r.pull(q);
    r.join(p, 1);
    expect(conflictsOf(r)).toEqual(['a/x']);
  });

  test('gives relayed values a version above earlier ones; outside of the zone they have term 0', () => {
    const [p] = fleet('p') as [Gateway];
    p.do(put('a/x', 'local'));
    p.do(put('b', 'local'));
    walk(p, 'mirror', [p]);
    const outcome = relay(p, record('a/x', 3, 'source'), record('b', 9, 'source'), record('c', 4, 'source'));
    expect(outcome).toMatchObject({ applied: 2, conflicts: [{ key: 'b' }] });
    expect(p.text('a/x')).toBe('e');
    expect(p.store.get(Kind.kv, 'c')).toMatchObject({ term: 0, stamp: 4 });
    expect(p.store.get(Kind.kv, 'b')?.term).toBeGreaterThan(0);
  });

  test('accepts no late relays once it is taken back, not even of keys that it lacks', () => {
    const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
    walk(p, 'local-reads', [p, q]);
    converge([p, q]);
    relay(q, record('a/x', 7, 'source'));
    walk(p, 'cutover', [p, q]);
    expect(relay(p, record('a/x', 8, 'late'), record('a/new', 9, 'late'))).toMatchObject({
      applied: 0,
      conflicts: [{ key: 'a/x' }, { key: 'a/new', held: { term: 0 } }],
    });
    expect(p.do(put('a/x', '1'))).toMatchObject({ applied: true });
    expect(p.store.get(Kind.kv, 'a/new')).toBeUndefined();
  });

  test('makes late relays conflicts once it is taken back, also where a gateway had applied them', () => {
    const [p, q, r] = fleet('p', 'q', 'r') as [Gateway, Gateway, Gateway];
    walk(p, 'local-reads', [p, q, r]);
    converge([p, q, r]);
    relay(q, record('a/x', 7, 'source'));
    converge([p, q, r]);
    walk(p, 'cutover', [p]);
    // Neither q nor r knows of the cutover.
    relay(q, record('a/x', 8, 'straggler'), record('a/new', 9, 'straggler'));
    r.pull(q);
    expect(r.text('a/x')).toBe('r');
    p.do(put('a/y', '1'));
    converge([p, q, r]);
    for (const at of [p, q, r]) {
      expect(at.text('a/x')).toBe('e');
      expect(at.text('a/new')).toBeUndefined();
      expect(conflictsOf(at).toSorted()).toEqual(['a/new', 'a/x']);
      expect(at.state()).toEqual(p.state());
    }
  });

  test("lets Consul's values win over those written here once it is lent again", () => {
    const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
    walk(p, 'cutover', [p, q]);
    p.do(put('a/x', 'local'));
    converge([p, q]);
    walk(p, 'local-reads', [p, q]);
    converge([p, q]);
    expect(relay(q, record('a/x', 5, 'source'))).toMatchObject({ applied: 1 });
    converge([p, q]);
    expect(p.text('a/x')).toBe('e');
    expect(p.do(put('a/x', 'local'))).toMatchObject({ kind: 'refused' });
  });

  test('stays lent when it is delegated or taken over, and so does a zone that is split off it', () => {
    const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
    walk(p, 'mirror', [p, q]);
    relay(p, record('a/x', 5, 'source'));
    converge([p, q]);
    p.do({ kind: 'zone-delegate', prefix: 'a/', toNodeId: q.nodeId });
    converge([p, q]);
    q.do({ kind: 'zone-delegate', prefix: 'a/b/', toNodeId: p.nodeId });
    q.do({ kind: 'zone-takeover', prefix: '', reason: 'test' });
    converge([p, q]);
    const zones = zonesOf(p);
    for (const key of ['a/x', 'a/b/x']) expect(zones.lentTerm(Kind.kv, key)).toBeDefined();
    expect(zones.lentTerm(Kind.kv, 'x')).toBeUndefined();
    // What was relayed before is still valid.
    expect(conflictsOf(q)).toEqual([]);
    const row = q.store.get(Kind.kv, 'a/x');
    expect(row && sourceIndexOf(zones, row)).toBe(5);
    expect(step(p, 'dual', [p, q])).toMatchObject({ kind: 'not-owned', owner: q.nodeId });
    expect(step(q, 'dual', [p, q])).toMatchObject({ kind: 'migration' });
  });

  describe.each([
    ['delegated', (q: Gateway): Command => ({ kind: 'zone-delegate', prefix: 'a/', toNodeId: q.nodeId })],
    ['split', (q: Gateway): Command => ({ kind: 'zone-delegate', prefix: 'a/b/', toNodeId: q.nodeId })],
    [
      'placed by a rule',
      (q: Gateway): Command => ({ kind: 'zone-place', prefix: 'a/b/', toNodeId: q.nodeId }),
    ],
  ] as const)('when it is %s while a gateway is cut off', (_how, grant) => {
    function apart(): readonly [Gateway, Gateway] {
      const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
      walk(p, 'local-reads', [p, q]);
      expect(p.do(grant(q))).toMatchObject({ kind: 'zone' });
      relay(q, record('a/b/x', 9, 'newer'), record('a/b/gone', 9, null));
      return [p, q];
    }
    const older = [record('a/b/x', 5, 'older'), record('a/b/gone', 5, 'older')];
    const shown = (at: Gateway): readonly unknown[] =>
      ['a/b/x', 'a/b/gone'].map((key) => at.store.get(Kind.kv, key)?.stamp);

    test("keeps that gateway's newer values over older ones that others relayed under the new term", () => {
      const [p, q] = apart();
      relay(p, ...older);
      converge([p, q]);
      expect([shown(p), shown(q)]).toEqual([
        [9, 9],
        [9, 9],
      ]);
    });

    test('keeps them over a late answer of Consul', () => {
      const [p, q] = apart();
      converge([p, q]);
      expect(relay(q, ...older)).toMatchObject({ applied: 0, older: 2 });
      expect(shown(q)).toEqual([9, 9]);
    });
  });

  test('may get the same value from two gateways, and all replicas keep the same of the two entries', () => {
    const [p, q, r] = fleet('p', 'q', 'r') as [Gateway, Gateway, Gateway];
    walk(p, 'mirror', [p, q, r]);
    converge([p, q, r]);
    for (const at of [p, q]) relay(at, record('a/x', 5, 'source'));
    converge([p, q, r]);
    const writers = [p, q, r].map(
      (at) => at.replica.writer(at.store.get(Kind.kv, 'a/x')?.origin ?? 0)?.origin,
    );
    expect(new Set(writers).size).toBe(1);
    expect(p.replica.overwriters(p.replica.origin)).toContain(q.replica.origin);
  });
});

describe('a step of a migration', () => {
  test('goes one phase forward or back, or to passthrough while Consul is authoritative', () => {
    const [p] = fleet('p') as [Gateway];
    expect(step(p, 'dual', [p])).toMatchObject({ kind: 'refused', status: 409 });
    walk(p, 'shadow', [p]);
    expect(step(p, 'shadow', [p])).toMatchObject({ kind: 'refused', message: /already/ });
    expect(step(p, 'cutover', [p])).toMatchObject({ kind: 'refused', status: 409 });
    expect(step(p, 'passthrough', [p])).toMatchObject({ rule: { phase: 'passthrough', step: 4 } });
    expect(zonesOf(p).get('a/')?.value.lent).toBe(true);
    walk(p, 'cutover', [p]);
    expect(step(p, 'passthrough', [p])).toMatchObject({ kind: 'refused' });
    walk(p, 'final', [p]);
    expect(step(p, 'cutover', [])).toMatchObject({ kind: 'migration' });
    expect(
      ruleOf(p, 'a/')
        ?.history.map(({ phase }) => phase)
        .slice(0, 3),
    ).toEqual(['final', 'cutover', 'local-reads']);
  });

  test('is refused when another step was faster, and touches the topic of migrations', () => {
    const [p] = fleet('p') as [Gateway];
    walk(p, 'mirror', [p]);
    expect(step(p, 'dual', [p], { expectStep: 0 })).toMatchObject({ kind: 'refused', status: 409 });
    p.replica.takeTouched();
    step(p, 'dual', [p]);
    expect([...p.replica.takeTouched()]).toContain(topic.migration);
  });

  test.each<[PhaseRule['of'], string, readonly Phase[], string]>([
    ['kv', '', ['passthrough'], 'migration'],
    ['catalog', '', ['passthrough'], 'migration'],
    ['kv', '', ['passthrough', 'mirror', 'passthrough'], 'refused'],
    ['kv', '', ['mirror', 'passthrough'], 'refused'],
    ['kv', 'a/', ['passthrough'], 'refused'],
  ])(
    'that saw no rule is overtaken by any step but the first rule of a fleet: %s "%s" after %j',
    (of, prefix, meanwhile, kind) => {
      const [p] = fleet('p') as [Gateway];
      for (const phase of meanwhile)
        expect(step(p, phase, [p], { of, prefix })).toMatchObject({ kind: 'migration' });
      expect(step(p, 'mirror', [p], { of, prefix, expectStep: 0 })).toMatchObject({ kind });
    },
  );

  test("that moves authority needs the heads of all gateways that were told, the owner's included, and their logs", () => {
    const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
    walk(p, 'local-reads', [p, q]);
    converge([p, q]);
    relay(q, record('a/x', 7, 'source'));
    expect(step(p, 'cutover', [q])).toMatchObject({ kind: 'refused', status: 409 });
    expect(step(p, 'cutover', [p, q])).toMatchObject({ kind: 'refused', status: 409 });
    p.pull(q);
    expect(step(p, 'cutover', [p, q])).toMatchObject({ kind: 'migration' });
    // The owner writes at once.
    expect(p.do(put('a/x', '1'))).toMatchObject({ applied: true });
    expect(step(p, 'local-reads', [])).toMatchObject({ kind: 'refused', status: 409 });
    expect(step(p, 'local-reads', [p, q])).toMatchObject({ kind: 'migration' });
  });

  test('includes zones below the prefix, unless they have another owner or a rule of their own', () => {
    const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
    p.do({ kind: 'zone-delegate', prefix: 'a/b/', toNodeId: q.nodeId });
    converge([p, q]);
    expect(step(p, 'mirror', [p, q])).toMatchObject({ kind: 'refused', message: /a\/b\// });
    expect(step(q, 'passthrough', [p, q], { prefix: 'a/b/' })).toMatchObject({ kind: 'migration' });
    converge([p, q]);
    walk(p, 'mirror', [p, q]);
    converge([p, q]);
    expect(zonesOf(q).lentTerm(Kind.kv, 'a/x')).toBeDefined();
    expect(zonesOf(q).lentTerm(Kind.kv, 'a/b/x')).toBeUndefined();
    walk(q, 'mirror', [p, q], { prefix: 'a/b/' });
    expect(zonesOf(q).lentTerm(Kind.kv, 'a/b/x')).toBeDefined();
    // Once the zone has the same owner again and no rule of its own, it follows the rule above.
    q.do({ kind: 'zone-delegate', prefix: 'a/b/', toNodeId: p.nodeId });
    walk(p, 'passthrough', [p, q], { prefix: 'a/b/' });
    walk(p, 'passthrough', [p, q]);
    const forget = { kind: 'migration-forget', of: 'kv', prefix: 'a/b/' } as const;
    expect(p.do({ ...forget, expectStep: 1 })).toMatchObject({ kind: 'refused', status: 409 });
    expect(p.do({ ...forget, expectStep: ruleOf(p, 'a/b/')?.step ?? 0 })).toEqual({ kind: 'migration' });
    walk(p, 'cutover', [p, q]);
    expect(zonesOf(p).lentTerm(Kind.kv, 'a/b/x')).toBeUndefined();
    expect(
      p.do({ kind: 'migration-forget', of: 'kv', prefix: 'a/', expectStep: ruleOf(p, 'a/')?.step ?? 0 }),
    ).toMatchObject({ kind: 'refused', status: 409 });
  });

  test("makes a rule for a longer prefix start in the phase of the shorter one's rule, with its own zone", () => {
    const [p] = fleet('p') as [Gateway];
    walk(p, 'dual', [p], { prefix: '' });
    expect(step(p, 'cutover', [p])).toMatchObject({ kind: 'refused' });
    expect(step(p, 'dual', [p])).toMatchObject({ rule: { phase: 'dual', step: 1 } });
    expect(zonesOf(p).get('a/')?.value).toMatchObject({ lent: true });
    walk(p, 'cutover', [p]);
    expect(zonesOf(p).lentTerm(Kind.kv, 'a/x')).toBeUndefined();
    expect(zonesOf(p).lentTerm(Kind.kv, 'x')).toBeDefined();
    expect(p.do(put('a/x', '1'))).toMatchObject({ applied: true });
    expect(p.do(put('x', '1'))).toMatchObject({ kind: 'refused' });
  });

  test('for all keys does not concern the catalog, and the other way round', () => {
    const [p] = fleet('p') as [Gateway];
    walk(p, 'mirror', [p], { prefix: '' });
    const node = { id: '', node: 'web', address: '10.0.0.1', taggedAddresses: null, meta: null };
    const register = { kind: 'catalog-register', node, skipNodeUpdate: false, checks: [] } as const;
    expect(p.do(register)).toEqual({ kind: 'catalog' });
    walk(p, 'dual', [p], { of: 'catalog', prefix: '' });
    expect(zonesOf(p).get(externalNodes)?.value.lent).toBe(true);
    expect(p.do(register)).toMatchObject({ kind: 'refused', message: /phase dual/ });
    expect(p.do({ ...register, node: { ...node, node: 'p' } })).toEqual({ kind: 'catalog' });
    expect(step(p, 'mirror', [p], { of: 'catalog', prefix: 'a' })).toMatchObject({
      kind: 'refused',
      status: 400,
    });
    walk(p, 'cutover', [p], { of: 'catalog', prefix: '' });
    expect(p.do(register)).toEqual({ kind: 'catalog' });
  });
});

describe('the source of a migration', () => {
  test('never goes back to an earlier timeline, and its records of one are refused', () => {
    const [p] = fleet('p') as [Gateway];
    const set = (id: string, timeline: number): CommandOutcome =>
      p.do({ kind: 'migration-source', source: { id, timeline } });
    expect(set('s', 2)).toEqual({ kind: 'migration' });
    expect(set('s', 1)).toMatchObject({ kind: 'refused', status: 409 });
    expect(set('t', 2)).toMatchObject({ kind: 'refused', status: 409 });
    expect(migrationSource(p.store)).toEqual({ id: 's', timeline: 2, comparesAllSettings: true });
    expect(relay(p, record('a/x', 7, 'old'))).toMatchObject({ kind: 'refused', status: 409 });
  });

  test('and the rules reach all gateways, and are accepted from the owner only', () => {
    const [p, q] = fleet('p', 'q') as [Gateway, Gateway];
    expect(q.do({ kind: 'migration-source', source: { id: 's', timeline: 1 } })).toMatchObject({
      kind: 'not-owned',
      owner: p.nodeId,
    });
    walk(p, 'mirror', [p, q]);
    converge([p, q]);
    expect(phaseRules(q.store)).toEqual(phaseRules(p.store));
    // Even in a lent zone only the owner writes the rule.
    const [entry] = p.entriesFor(new Gateway('r')) as [LogEntry];
    const { origin } = q.replica;
    const rule = entry.records.find(({ kind }) => kind === Kind.migration);
    const forged: LogEntry = {
      origin,
      seq: 1,
      records: [{ ...rule, stamp: (rule?.stamp ?? 0) + 1 } as never],
    };
    p.merge(forged, q);
    expect(p.store.setAside('quarantine', 0, 9)).toMatchObject([{ why: 'stranger', kind: Kind.migration }]);
  });
});

describe('the search for late relays at a site that was migrated, with one rollback', () => {
  function site(): readonly [Gateway, Gateway] {
    const [p] = fleet('p') as [Gateway];
    for (const phase of ['cutover', 'shadow', 'cutover', 'final'] as const)
      walk(p, phase, [p], { prefix: '' });
    const owner = new Gateway('owner');
    converge([p, owner]);
    return [p, owner];
  }

  test('is not repeated when a zone is split off', () => {
    const [p, owner] = site();
    const reads = [p, owner].map(({ store }) => jest.spyOn(store, 'byDots'));
    p.do({ kind: 'zone-delegate', prefix: 'a/', toNodeId: owner.nodeId });
    converge([p, owner]);
    expect(owner.do(put('a/x', 'v'))).toMatchObject({ applied: true });
    const toEndOfLog = reads
      .flatMap(({ mock }) => mock.calls)
      .filter(([, , to]) => to === Number.MAX_SAFE_INTEGER);
    expect(toEndOfLog).toEqual([]);
  });

  test('reads each log once at a new gateway, whatever the number of zones', () => {
    const [p, owner] = site();
    for (let n = 0; n < 10; n++) p.do({ kind: 'zone-delegate', prefix: `${n}/`, toNodeId: owner.nodeId });
    converge([p, owner]);
    const newcomer = new Gateway('new');
    const reads = jest.spyOn(newcomer.store, 'byDots');
    newcomer.join(owner, 1000);
    expect(reads.mock.calls.map(([log]) => log).toSorted((a, b) => a - b)).toEqual([1, 2, 3]);
  });
});
