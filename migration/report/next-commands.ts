import { shellWord } from '../../compat/text/format.ts';
import { isSameRule, type RuleRef } from './evidence/window.ts';
import { decisionOf, endedRules, endOf, nextRules } from './decision.ts';
import { differencesOf, lastingCount } from './differences.ts';
import type { Report } from './model.ts';
import { durationWord } from './number-text.ts';
import { failingOf } from './subjects/subject-text.ts';
import { isShortenedByEvidence } from './traffic.ts';

export interface NextCommand {
  readonly command: string;
  readonly why: string;
}

const next = (command: string, why: string): NextCommand => ({ command: `grapevine ${command}`, why });

/** What to do after a report, in this order. */
export function nextCommands(report: Report): readonly NextCommand[] {
  if (report.run.mode === 'sweep') return afterSweep(report);
  if (report.run.trial === true) return afterTrial(report);
  const decision = decisionOf(report);
  const rules = nextRules(report);
  const [rule] = rules;
  if (decision === undefined || rule === undefined) return withoutStep(report);
  const evidenceMs = report.run.window?.evidenceMs;
  const evidence = evidenceMs === undefined ? '' : ` -evidence ${durationWord(evidenceMs)}`;
  const run = (flags: string, why: string): NextCommand =>
    next(`migrate run${subjectWords(report, rules)} -to ${decision.phase}${flags}`, why);
  const step = (why: string): NextCommand => run(decision.phase === 'cutover' ? evidence : '', why);
  const isSwapNext = decision.phase === 'swap-hosts';
  if (decision.answer === 'yes' && isSwapNext)
    return [
      next('migrate status', 'names the hosts; swap.sh swaps them (docs/runbook.md has the single commands)'),
      next('migrate report', 'judges the cutover once they are swapped'),
    ];
  if (decision.answer === 'yes') return [step('checks the other gates, and makes the step')];
  const scope = report.run.scope === undefined ? '' : ` ${ruleWords(report.run.scope)}`;
  const restart = next(
    `migrate report${scope} -restart -reason "what was fixed"`,
    'begins a new window once the cause is fixed',
  );
  if (decision.answer === 'no') {
    if (lastingCount(report) > 0) return [...repairs(report, scope, rules), restart];
    return [next('migrate status', 'shows replication, and names writes that bypass the gateways'), restart];
  }
  if (isSwapNext) return [next('migrate status', 'shows what has to be fixed before the swaps')];
  const windowWaitMs = report.gate?.find(({ name }) => name === 'window')?.waitMs;
  const isLong =
    windowWaitMs !== undefined && isShortenedByEvidence(windowWaitMs + (report.coverage.continuousMs ?? 0));
  return [
    step('waits for the open gates, rehearses and verifies, and then asks before the step'),
    ...(evidenceMs === undefined && decision.gates.includes('window') && isLong
      ? [run(' -evidence 30m', 'needs only 30 minutes of evidence, which the gateways gather actively')]
      : []),
  ];
}

function withoutStep(report: Report): readonly NextCommand[] {
  if (endOf(report) === 'final' && report.run.scope === undefined)
    return [next('status', 'shows whether the fleet needs attention')];
  const cutOver = endedRules(report).filter(({ phase }) => phase === 'cutover');
  if (cutOver.length === 0) return [next('migrate status', 'shows the phase of each prefix')];
  const rollback = next(`migrate run${subjectWords(report, cutOver)} -to local-reads`, 'rolls back');
  if ((report.operations?.contested?.count ?? 0) > 0)
    return [
      next('migrate contested', 'lists the contested keys, which need a decision before the migration ends'),
      rollback,
    ];
  if (failingOf(report).some(({ isNew }) => isNew))
    return [
      next(
        'migrate report -reveal',
        'names what the clients that are marked NEW ask for; fix that before the migration ends',
      ),
      rollback,
    ];
  const isAll = report.run.scope === undefined && endedRules(report).length === report.run.phases?.length;
  return isAll
    ? [next('migrate finish', 'ends the migration, and with it the rollback'), rollback]
    : [rollback];
}

/** The arguments of `migrate run` for these rules, with a space before each. Without any it covers everything. */
function subjectWords({ run }: Report, rules: readonly RuleRef[]): string {
  if (run.scope === undefined && rules.length === run.phases?.length && rules.some(({ of }) => of !== 'kv'))
    return '';
  const prefixes = rules.filter(({ of }) => of === 'kv').map(({ prefix }) => prefix);
  if (prefixes.length === 0) return ' -kind catalog';
  return prefixes.includes('') ? ' -kind kv' : ` ${prefixes.map(shellWord).join(' ')}`;
}

const remedies: Readonly<Record<string, NextCommand>> = {
  paused: next('migrate resume', 'lets replication catch up'),
  'mass-delete': next('migrate status', 'shows which deletes wait for your answer'),
  'gateway-down': next('members', 'shows whether every gateway is back'),
  'other-cluster': next('migrate status', "shows which cluster responds at Consul's address"),
  hidden: next('migrate plan', 'names the permissions that the migration token lacks'),
};

/** Differences that have ended need no repair. */
function repairs(report: Report, scope: string, rules: readonly RuleRef[]): readonly NextCommand[] {
  const left = differencesOf(report).filter(({ state }) => state !== 'ended');
  const [first] = left;
  if (first === undefined) return [];
  const cause = first.cause?.name ?? '';
  const remedy = first.state === 'ongoing' && Object.hasOwn(remedies, cause) ? remedies[cause] : undefined;
  if (remedy !== undefined) return [remedy];
  const reveal = `migrate report${scope} -reveal`;
  if (first.mismatch === 'access')
    return [next(reveal, "names the keys: check the policies of the client's token for them")];
  const rule = { of: first.entry, prefix: first.rule ?? '' };
  const verify = next(
    `migrate verify ${ruleWords(rules.find((each) => isSameRule(each, rule)) ?? rule)}`,
    'shows whether anything still differs',
  );
  if (first.state !== 'ongoing' || first.entry !== 'kv') return [verify];
  return [
    next(`${reveal} -json > differences.json`, 'names the keys'),
    next('migrate repair -from=differences.json', 'copies them from Consul again'),
  ];
}

function afterTrial({ run, totals, verdict }: Report): readonly NextCommand[] {
  const from = shellWord(run.source.address);
  if (verdict.result === 'different')
    return [next(`assess -from=${from}`, 'names what the token cannot see, and what cannot be copied')];
  if (totals.compared === 0)
    return [next(`try -from=${from}`, 'and point a client at the address that it prints')];
  return [
    next(
      `agent -migration-source=${from} …`,
      'starts a gateway for the migration (docs/separate-gateways.md)',
    ),
  ];
}

function afterSweep({ run, coverage, verdict }: Report): readonly NextCommand[] {
  if (verdict.result === 'equal') return [next('migrate plan', 'says what a live migration needs')];
  const prefixes = coverage.prefixes.filter((prefix) => prefix !== '').map((each) => `-prefix=${each}`);
  const flags = [`-from=${run.source.address}`, `-to=${run.target.address}`, ...prefixes]
    .map(shellWord)
    .join(' ');
  return verdict.result === 'different'
    ? [next(`migrate copy ${flags}`, 'then compare again')]
    : [next(`migrate compare ${flags}`, 'with a token that sees everything, or when less changes')];
}

function ruleWords({ of, prefix }: RuleRef): string {
  return `${of === 'kv' ? '' : `-kind=${shellWord(of)} `}${shellWord(prefix)}`;
}
