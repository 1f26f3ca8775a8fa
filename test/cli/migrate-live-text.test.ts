import { expect, test } from '@jest/globals';
import { renderStep } from '../../cli/migrate/live-text.ts';
import { renderWhy, type Why } from '../../cli/fleet/why.ts';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import type { RuleStatus, StatusBody } from '../../migration/status.ts';
import { migrationTroubles } from '../../migration/status-troubles.ts';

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

test('contested keys, and whatever is not copied whole, need a person', () => {
  const reverse = { pending: 0, lagMs: 0, quarantined: 2, lost: true, problem: null };
  expect(migrationTroubles(statusOf({ reverse }))).toEqual([
    '2 keys contested (keys below app/): `grapevine migrate contested` lists them',
    'migration of keys below app/: cannot be rolled back at the moment',
  ]);
  expect(migrationTroubles(statusOf({ reverse: { ...reverse, quarantined: 0, lost: false } }))).toEqual([]);
});

test('of a copied key it is said that the source decides it, and no time when it was written', () => {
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
