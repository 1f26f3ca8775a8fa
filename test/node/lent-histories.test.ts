import { expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { decideLeaf } from '../../migration/replication/rules/leaf-decision.ts';
import { Kind } from '../../src/state/kinds.ts';
import { phaseRules, PhaseTable } from '../../src/state/migration/rules.ts';
import { authorityOf, phases, type Phase } from '../../src/state/migration/phases.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import { decodeKv, encodeKv } from '../../src/state/values.ts';
import { readGrants, Zones } from '../../src/state/zones/zones.ts';
import { converge, Gateway } from './fleet.ts';
import { bytes, put } from './machine.ts';

const prefixes = ['', 'a/', 'a/b/'] as const;
const keys = ['x', 'a/x', 'a/y', 'a/b/x'] as const;
const names = ['p', 'q', 'r'] as const;

type Op =
  | { readonly op: 'put'; readonly at: number; readonly key: string }
  | { readonly op: 'source'; readonly key: string; readonly deleted: boolean }
  | { readonly op: 'relay'; readonly at: number; readonly pick: number }
  | {
      readonly op: 'walk';
      readonly at: number;
      readonly prefix: string;
      readonly to: Phase;
      readonly told: number;
    }
  | {
      readonly op: 'delegate' | 'takeover';
      readonly at: number;
      readonly prefix: string;
      readonly to: number;
    }
  | { readonly op: 'deliver'; readonly at: number; readonly from: number; readonly picks: readonly number[] }
  | { readonly op: 'pull' | 'join'; readonly at: number; readonly from: number }
  | { readonly op: 'restart'; readonly at: number };

const gateway = fc.nat(names.length - 1);
const key = fc.constantFrom(...keys);
const prefix = fc.constantFrom(...prefixes);

function opArbitrary(takeovers: boolean): fc.Arbitrary<Op> {
  const is = <T extends string>(op: T): fc.Arbitrary<T> => fc.constant(op);
  const move = takeovers ? fc.constantFrom('delegate' as const, 'takeover' as const) : is('delegate');
  const picks = fc.array(fc.nat(30), { minLength: 1, maxLength: 4 });
  const to = fc.constantFrom<Phase[]>('passthrough', 'mirror', 'local-reads', 'cutover', 'cutover', 'final');
  return fc.oneof(
    { weight: 3, arbitrary: fc.record({ op: is('put'), at: gateway, key }) },
    { weight: 5, arbitrary: fc.record({ op: is('source'), key, deleted: fc.boolean() }) },
    { weight: 8, arbitrary: fc.record({ op: is('relay'), at: gateway, pick: fc.nat(5) }) },
    {
      weight: 6,
      arbitrary: fc.record({ op: is('walk'), at: fc.constantFrom(0, 0, 0, 1), prefix, to, told: fc.nat(7) }),
    },
    { weight: 1, arbitrary: fc.record({ op: move, at: gateway, prefix, to: gateway }) },
    { weight: 5, arbitrary: fc.record({ op: is('deliver'), at: gateway, from: gateway, picks }) },
    { weight: 3, arbitrary: fc.record({ op: is('pull'), at: gateway, from: gateway }) },
    { weight: 1, arbitrary: fc.record({ op: is('join'), at: gateway, from: gateway }) },
    { weight: 1, arbitrary: fc.record({ op: is('restart'), at: gateway }) },
  );
}

/** A source Consul: one index, and for each key all of its versions, the newest last. */
class Source {
  index = 10;
  readonly table = new Map<string, MirrorRecord>();
  readonly said: MirrorRecord[] = [];

  write(of: string, deleted: boolean): void {
    const before = this.table.get(of);
    if (deleted && !before?.value) return;
    this.index += 1;
    const value = deleted
      ? null
      : encodeKv({ flags: 0n, lockIndex: 0, session: '', value: bytes(`source ${this.index}`) });
    const born = before?.value ? before.born : this.index;
    const record: MirrorRecord = { kind: Kind.kv, key: of, stamp: this.index, born, value, ix: null };
    this.table.set(of, record);
    this.said.push(record);
  }
}

function relay(at: Gateway, records: readonly MirrorRecord[]): void {
  const outcome = at.do({ kind: 'mirror-apply', source: 's', timeline: 1, records, cursors: {} });
  // `not-owned` while the gateway does not know the datacenter yet.
  expect(['mirror', 'not-owned']).toContain(outcome.kind);
}

interface Accepted {
  readonly key: string;
  readonly text: string;
  readonly term: number;
}

interface Run {
  readonly gateways: readonly Gateway[];
  readonly source: Source;
  readonly accepted: readonly Accepted[];
  readonly steps: number;
}

function run(ops: readonly Op[]): Run {
  const gateways = names.map((name) => new Gateway(name));
  gateways[0]?.found();
  const source = new Source();
  const accepted: Accepted[] = [];
  let steps = 0;
  ops.forEach((step, i) => {
    const at = gateways['at' in step ? step.at : 0] as Gateway;
    switch (step.op) {
      case 'put': {
        const text = `local ${i}`;
        const isLent = new Zones(readGrants(at.store)).lentTerm(Kind.kv, step.key) !== undefined;
        const outcome = at.do(put(step.key, text));
        if (isLent) expect(outcome).toMatchObject({ kind: 'refused', status: 500 });
        if (outcome.kind !== 'kv') return;
        accepted.push({ key: step.key, text, term: at.store.get(Kind.kv, step.key)?.term ?? 0 });
        return;
      }
      case 'source':
        source.write(step.key, step.deleted);
        return;
      case 'relay': {
        const record = source.said.at(-1 - step.pick);
        if (record !== undefined) relay(at, [record]);
        return;
      }
      case 'walk':
        steps += walk(gateways, at, step);
        return;
      case 'delegate': {
        const { nodeId } = gateways[step.to] as Gateway;
        at.do({ kind: 'zone-delegate', prefix: step.prefix, toNodeId: nodeId });
        return;
      }
      case 'takeover':
        at.do({ kind: 'zone-takeover', prefix: step.prefix, reason: 'test' });
        return;
      case 'deliver': {
        const from = gateways[step.from] as Gateway;
        const entries = from.entriesFor(at);
        for (const pick of step.picks) {
          const entry = entries[pick % entries.length];
          if (entry !== undefined) at.merge(entry, from);
        }
        return;
      }
      case 'pull':
        at.pull(gateways[step.from] as Gateway);
        return;
      case 'join':
        if (step.at !== step.from) at.join(gateways[step.from] as Gateway);
        return;
      case 'restart':
        at.restarted();
    }
  });
  return { gateways, source, accepted, steps };
}

/** Takes one step after the other, until one is refused. */
function walk(gateways: readonly Gateway[], at: Gateway, op: Extract<Op, { op: 'walk' }>): number {
  const { prefix: of, to } = op;
  const told = gateways.filter((each, n) => each === at || (op.told & (1 << n)) !== 0);
  for (let steps = 0; ; steps += 1) {
    const table = new PhaseTable(phaseRules(at.store));
    const held = table.get('kv', of);
    const from = held?.phase ?? table.enclosing(of)?.phase ?? 'passthrough';
    const way = Math.sign(phases.indexOf(to) - phases.indexOf(from));
    if (way === 0) return steps;
    const outcome = at.do({
      kind: 'migration-step',
      of: 'kv',
      prefix: of,
      phase: phases[phases.indexOf(from) + way] as Phase,
      expectStep: held?.step ?? 0,
      reason: '',
      overridden: [],
      fences: told.map(({ replica }) => ({ origin: replica.origin, seq: replica.headSeq })),
    });
    if (outcome.kind !== 'migration') return steps;
  }
}

function textOf(at: Gateway, of: string): string | undefined {
  return textIn(at.store.get(Kind.kv, of)?.value ?? null);
}

function textIn(value: Uint8Array | null): string | undefined {
  return value ? new TextDecoder().decode(decodeKv(value).value) : undefined;
}

function expectAlike(gateways: readonly Gateway[]): Zones {
  converge(gateways);
  const [first] = gateways as [Gateway];
  const zones = new Zones(readGrants(first.store));
  for (const each of gateways) {
    expect(each.state()).toEqual(first.state());
    expect(each.replica.zones).toEqual(first.replica.zones);
    expect(each.store.setAside('quarantine', 0, 9)).toEqual([]);
    for (const row of each.rows()) {
      const writer = each.replica.writer(row.origin);
      if (writer === undefined || row.value === null) continue;
      const { origin, nodeId } = writer;
      expect(zones.judge(row.kind, row.key, row.term, { origin, seq: row.seq, nodeId }).kind).toBe(
        'legitimate',
      );
    }
    for (const { kind, key: of, term, origin, seq } of each.store.setAside('conflicts', 0, Infinity)) {
      const nodeId = each.replica.originLog(origin)?.nodeId ?? '';
      expect(zones.judge(kind, of, term, { origin, seq, nodeId }).kind).toBe('over');
    }
  }
  return zones;
}

/** A gateway lists the whole source, and relays what differs. */
function mirror(at: Gateway, source: Source, zones: Zones): void {
  const items = [...source.table.values()].filter(({ value }) => value !== null);
  const held = [...at.rows()].filter((row) => row.kind === Kind.kv);
  const decision = decideLeaf({
    timeline: 1,
    termOf: (of) => zones.lentTerm(Kind.kv, of) ?? 0,
    stored: held.map((row) => ({
      ...row,
      deleted: row.value === null,
      digest: textIn(row.value) ?? '',
      storedAt: 0,
    })),
    answer: {
      timeline: 1,
      askedAt: 1,
      index: source.index,
      knownLeader: true,
      filtered: false,
      indexIsTable: true,
      items: items.map((each) => ({ key: each.key, stamp: each.stamp, digest: textIn(each.value) ?? '' })),
    },
    proveEveryAbsence: false,
  });
  if (decision.kind !== 'plan') throw new Error(decision.kind);
  expect(decision.proofs).toEqual([]);
  const gone = { kind: Kind.kv, born: 0, value: null, ix: null } as const;
  relay(at, [
    ...items.filter((each) => decision.upserts.includes(each.key)),
    ...decision.tombstones.map((tombstone) => ({ ...gone, ...tombstone })),
  ]);
}

function expectMirrored({ gateways, source }: Run): void {
  const zones = expectAlike(gateways);
  const [first] = gateways as [Gateway];
  mirror(first, source, zones);
  expectAlike(gateways);
  const table = new PhaseTable(phaseRules(first.store));
  for (const of of keys) {
    // After a takeover a zone may still be lent although its rule is past the cutover. No gateway copies then.
    if (
      zones.lentTerm(Kind.kv, of) === undefined ||
      authorityOf(table.ofKey(of)?.phase ?? 'mirror') === 'here'
    )
      continue;
    for (const each of gateways) expect(textOf(each, of)).toBe(textIn(source.table.get(of)?.value ?? null));
  }
}

test('however zones are lent and taken back, all replicas end equal, late relays are conflicts, and lent keys are as at Consul', async () => {
  let steps = 0;
  let conflicts = 0;
  await fc.assert(
    fc.property(fc.array(opArbitrary(false), { minLength: 10, maxLength: 80, size: 'max' }), (ops) => {
      const ran = run(ops);
      steps += ran.steps;
      expectMirrored(ran);
      conflicts += ran.gateways[0]?.store.setAsideCount('conflicts').ever ?? 0;
      const [first] = ran.gateways as [Gateway];
      const zones = new Zones(readGrants(first.store));
      for (const of of keys) {
        const zone = zones.ofKey(of);
        const lentAt = zone?.chain.findIndex(({ lent }) => lent === true) ?? 0;
        const since = new Set(zone?.chain.slice(0, lentAt < 0 ? undefined : lentAt).map(({ term }) => term));
        const last = ran.accepted.findLast((write) => write.key === of && since.has(write.term));
        if (last !== undefined) expect(textOf(first, of)).toBe(last.text);
      }
    }),
    { numRuns: Number(process.env['LENT_RUNS'] ?? 120) },
  );
  // The random histories did contain steps and conflicts.
  expect(steps).toBeGreaterThan(100);
  expect(conflicts).toBeGreaterThan(0);
});

test('however lent zones are taken over, all replicas end equal, and lent keys are as at Consul', async () => {
  let steps = 0;
  await fc.assert(
    fc.property(fc.array(opArbitrary(true), { minLength: 10, maxLength: 80, size: 'max' }), (ops) => {
      const ran = run(ops);
      steps += ran.steps;
      expectMirrored(ran);
    }),
    { numRuns: Number(process.env['LENT_RUNS'] ?? 120) },
  );
  expect(steps).toBeGreaterThan(100);
});
