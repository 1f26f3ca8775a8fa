import { expect, test } from '@jest/globals';
import { renderStep } from '../../cli/migrate/live-text.ts';
import { renderWhy, type Why } from '../../cli/fleet/why.ts';
import { callerWith } from '../../compat/acl/access-control.ts';
import { allowsAll } from '../../compat/acl/authorizer.ts';
import { shownTo } from '../../migration/acl/shown-to.ts';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import type { RuleStatus, StatusBody } from '../../migration/status.ts';
import { migrationProblems, textsOf } from '../../migration/status-troubles.ts';

const report: StepReport = {
  kind: 'kv',
  prefix: 'my app/',
  from: 'mirror',
  to: 'dual',
  dryRun: false,
  result: 'done',
  gates: [
    { name: 'first', state: 'green', detail: 'fine' },
    { name: 'second', state: 'red', detail: 'not fine' },
  ],
  overridden: [],
  actions: [],
  rule: null,
  waitingFor: [],
  message: 'Every gateway acts on it.',
  heldMs: null,
};

test('a step shows what blocks it first, and the command that follows', () => {
  const lines = renderStep(report).split('\n');
  expect(lines.slice(1, 4)).toEqual(['  NO  second: not fine', 'The other gates:', '  ok  first: fine']);
  expect(lines.at(-1)).toContain("grapevine migrate phase 'my app/' shadow -dry-run");
});

test('a step shows a gate that only needs time as waiting', () => {
  const gates = [{ name: 'early', state: 'red', detail: 'soon', isWaiting: true }] as const;
  expect(renderStep({ ...report, gates }).split('\n')[1]).toBe('  ... early: soon (waiting)');
});

test.each<readonly [Partial<StepReport>, string]>([
  [{ result: 'blocked' }, "When that is fixed: grapevine migrate phase 'my app/' dual"],
  [{ result: 'would', gates: [] }, "Next: grapevine migrate phase 'my app/' dual"],
  [
    { kind: 'catalog', prefix: '', result: 'called-off' },
    "When that is fixed: grapevine migrate phase '' dual -kind=catalog",
  ],
  [{ from: 'cutover', to: 'local-reads' }, 'Next: grapevine migrate status'],
  [{ from: 'cutover', to: 'final' }, 'Next: grapevine migrate status'],
])('after %j comes the right command', (more, command) => {
  expect(
    renderStep({ ...report, ...more })
      .split('\n')
      .at(-1),
  ).toBe(command);
});

const statusOf = (more: Partial<RuleStatus>): StatusBody => {
  const rule = { kind: 'kv', prefix: 'app/', phase: 'cutover', step: 6 } as const;
  const status = { known: true, hasSource: true, rules: [{ ...rule, ...more }] };
  return {
    source: null,
    runner: 'a',
    rules: [{ ...rule, sinceMs: 0, reason: '', overridden: [] }],
    gateways: [{ name: 'a', alive: true, problem: null, status }],
  };
};

const migrationTroubles = (status: StatusBody): readonly string[] => textsOf(migrationProblems(status), true);

test('of a pause, a lag and the lack of a copier, only what outlasts a restart needs attention', () => {
  const serving = (lagMs: number, parts = {}): StatusBody => {
    const tail = { backfilled: true, items: 1, itemsPerSecond: 0, lagMs, throttledBy: [] };
    const rule = { kind: 'kv', prefix: '', phase: 'local-reads', step: 5 } as const;
    const status = { known: true, hasSource: true, rules: [{ ...rule, tail }], parts };
    return {
      source: null,
      runner: 'a',
      rules: [{ ...rule, sinceMs: 0, reason: '', overridden: [] }],
      gateways: [{ name: 'a', alive: true, problem: null, status }],
    };
  };
  const kinds = (status: StatusBody): readonly string[] =>
    migrationProblems(status).map(({ kind, needsAttention }) => `${kind}${needsAttention ? '!' : ''}`);
  expect(kinds(serving(9000))).toEqual([]);
  expect(kinds(serving(40_000))).toEqual(['lag!']);
  expect(kinds({ ...serving(40_000), lagMsMax: 60_000 })).toEqual([]);
  expect(kinds(serving(40_000, { tail: { paused: 'maintenance' } }))).toEqual(['paused!']);
  expect(kinds({ ...serving(0), runner: null, withoutRunnerMs: 5000 })).toEqual(['copier-changes']);
  expect(kinds({ ...serving(0), runner: null, withoutRunnerMs: 40_000 })).toEqual(['no-copier!']);
});

test('a key that Consul refuses is named only to a token that may read it', () => {
  const some = [{ key: 'secret//a', why: 'unnameable' as const }];
  const body = statusOf({
    reverse: { pending: 0, lagMs: 0, quarantined: 0, lost: false, leftOut: { count: 1, some } },
  });
  const shownWith = (mayRead: boolean): string => {
    const caller = callerWith({ ...allowsAll, allows: () => mayRead, allowsEvery: () => false }, 'operator');
    return JSON.stringify(shownTo(caller, 'status', { status: 200, body }));
  };
  expect(shownWith(true)).toContain('secret//a');
  expect(shownWith(false)).not.toContain('secret//a');
});

test('contested keys, and whatever is not copied whole, need a person', () => {
  const reverse = { pending: 0, lagMs: 0, quarantined: 2, lost: true, problem: null };
  expect(migrationTroubles(statusOf({ reverse }))).toEqual([
    '2 keys contested (keys below app/): `grapevine migrate contested` lists them',
    'migration of keys below app/: cannot be rolled back at the moment',
  ]);
  expect(migrationTroubles(statusOf({ reverse: { ...reverse, quarantined: 0, lost: false } }))).toEqual([]);
});

test('of a copied key it is said that Consul owns it, and no time when it was written', () => {
  const why: Why = {
    Key: 'app/a',
    Exists: true,
    Deleted: false,
    Bytes: 1,
    Session: '',
    ModifyIndex: 5,
    Version: { Term: 2, Written: null, Stamp: 42 },
    Writer: { Node: 'a', NodeID: '', Region: '', Origin: '', Seq: 1 },
    Zone: null,
    Phase: 'mirror',
    DecidedBySource: true,
    KnownLeader: true,
    LastContactMs: 0,
    OwnerLogs: [],
    Behind: [],
  };
  const lines = renderWhy(why, Date.now()).split('\n');
  expect(lines[1]).toBe('  written   by Consul, at its index 42; relayed by a');
  expect(lines[2]).toBe('  decided   by Consul: its migration is in phase mirror');
  expect(lines[3]).toContain('as far as it was replicated');
});

test('a problem of reverse replication is not shown once its rule is back in passthrough', () => {
  const body = statusOf({
    reverse: { pending: 0, lagMs: 0, quarantined: 0, lost: false, problem: 'refused' },
  });
  const kindsIn = (phase: 'cutover' | 'passthrough'): readonly string[] =>
    migrationProblems({ ...body, rules: body.rules.map((rule) => ({ ...rule, phase })) }).map(
      ({ kind }) => kind,
    );
  expect([kindsIn('cutover'), kindsIn('passthrough')]).toEqual([['reverse-replication'], []]);
});
