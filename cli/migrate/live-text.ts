import { isFinishedStatus } from '../../migration/operators/run-steps.ts';
import { nodeNameText, swapOrderText } from '../../migration/swap/swap-order.ts';
import {
  closeConnectionsText,
  indexFallsText,
  keepConsulText,
  stepBackText,
} from '../../migration/steps/phase-order.ts';
import type { Plan } from '../../migration/operators/plan.ts';
import type { RehearsalReport } from '../../migration/operators/rehearse.ts';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import {
  catalogKinds,
  type DifferenceCounts,
  type Verification,
} from '../../migration/operators/report/verification.ts';
import { refusalLines, type Gate } from '../../migration/gates/gates.ts';
import type { KvRemark } from '../../migration/replication/rules/screening.ts';
import { usageLines } from '../../migration/report/usage/usage-text.ts';
import { bytes, duration, plural, shellWord } from '../../compat/text/format.ts';
import { smallIndexesAdvice } from '../../compat/http/small-indexes.ts';
import { phases } from '../../src/state/migration/phases.ts';
import { columns, count, printable } from '../../compat/text/table.ts';
import type { RuleStatus, StatusBody } from '../../migration/status.ts';
import { isSet, migrationProblems, shownPrefix } from '../../migration/status-troubles.ts';
import { blockingOf } from '../../migration/operators/step-runner.ts';
import { gatewayNeeds } from '../../migration/operators/gateway-needs.ts';

// The texts that the commands of a live migration print.

export function renderStep(report: StepReport): string {
  const isCutover = report.from === 'local-reads' && report.to === 'cutover';
  const lineOf = ({ name, state, detail, warns, isWaiting }: Gate): string =>
    `${warns ? '!  ' : isWaiting ? '...' : gateMark(state)} ${name}: ${detail}${report.overridden.includes(name) ? ' (skipped)' : isWaiting ? ' (waiting)' : ''}`;
  const blocking = blockingOf(report);
  const lines = [
    `${report.kind} ${shownPrefix(report.prefix)}: ${report.from} -> ${report.to}${report.dryRun ? ' (dry run)' : ''}`,
    ...refusalLines(blocking, lineOf),
    ...(blocking.length > 0 ? ['The other gates:'] : []),
    ...report.gates
      .filter((gate) => !blocking.includes(gate))
      .toSorted(byState)
      .map((gate) => `  ${lineOf(gate)}`),
    ...(report.dryRun ? ['would:', ...report.actions.map((each) => `  - ${each}`)] : []),
    ...(report.result === 'done' && report.actions.includes(indexFallsText)
      ? [`  note: ${stepBackText}`]
      : []),
    ...(!report.dryRun && report.actions.includes(smallIndexesAdvice)
      ? [`  note: ${smallIndexesAdvice}`]
      : []),
    ...(isCutover && report.kind === 'kv' && report.dryRun ? [`  note: ${closeConnectionsText}`] : []),
    ...report.waitingFor.map(({ gateway, why }) => `  waiting for ${gateway}: ${why}`),
    ...(report.heldMs === null ? [] : [`  writes were paused for ${report.heldMs} ms`]),
    report.message,
    ...(isCutover && report.result === 'done' ? [keepConsulText] : []),
    ...nextCommand(report),
  ];
  return lines.join('\n');
}

const stateOrder = ['red', 'unknown', 'green'];

function byState(a: Gate, b: Gate): number {
  return stateOrder.indexOf(a.state) - stateOrder.indexOf(b.state);
}

/** What to run after a step, or after a dry run of it. */
function nextCommand({ kind, prefix, from, to, result, gates }: StepReport): readonly string[] {
  const step = (phase: string): string =>
    `grapevine migrate phase ${prefix === '' ? "''" : shellWord(prefix)} ${phase}${kind === 'catalog' ? ' -kind=catalog' : ''}`;
  const after = phases[phases.indexOf(to) + 1];
  switch (result) {
    case 'would':
      return gates.every(({ state }) => state === 'green') ? [`Next: ${step(to)}`] : [];
    case 'blocked':
    case 'called-off':
      return [`When that is fixed: ${step(to)}`];
    case 'waiting':
      return ['Next: grapevine migrate status'];
    case 'done':
      if (phases.indexOf(to) < phases.indexOf(from) || after === undefined)
        return ['Next: grapevine migrate status'];
      return [`Next: grapevine migrate status -watch   and when all is well: ${step(`${after} -dry-run`)}`];
  }
}

function gateMark(state: string): string {
  if (state === 'green') return 'ok ';
  return state === 'red' ? 'NO ' : '?  ';
}

export function renderStatus(body: StatusBody, nowMs: number): string {
  if (body.rules.length === 0) return 'Nothing is migrated: no rules.';
  const head = [
    ...(isFinishedStatus(body)
      ? ['The migration is finished. The gateways do not use Consul, and there is no rollback.']
      : []),
    `Consul: ${body.source === null ? 'not identified yet' : body.source.id + (body.source.timeline === 0 ? '' : `, restored or replaced ${count(body.source.timeline, 'time')}`)}`,
    `Replicates from Consul: ${body.runner ?? 'nobody, because no live gateway has migration.source'}`,
    ...readLines(body),
    `Rehearsed: ${rehearsed(body.rehearsal, nowMs)}`,
    ...hostLines(body.hosts),
    ...permissionsLines(body),
    // The lines above, the line of a rule and the table of gateways show these kinds.
    ...migrationProblems(body)
      .filter(({ kind }) => !['copier-changes', 'deletes', 'gateway'].includes(kind))
      .map(({ text }) => `TROUBLE: ${text}`),
  ];
  const rules = body.rules.flatMap((rule) => {
    const told = body.gateways.flatMap(({ name, status }) =>
      (status?.rules ?? [])
        .filter((each) => each.kind === rule.kind && each.prefix === rule.prefix)
        .map((each) => ({ name, ...each })),
    );
    const acts = told.filter(({ step, older }) => step >= rule.step && (older ?? 0) === 0).length;
    const progress = told.map(progressOf).filter((each) => each !== '');
    return [
      `${rule.kind} ${shownPrefix(rule.prefix)}${rule.rehearsal === true ? ' (of a rehearsal)' : ''}  ` +
        `${rule.phase} for ${duration(nowMs - rule.sinceMs)} (step ${rule.step}), ${acts} of ` +
        `${plural(body.gateways.length, 'gateway has', 'gateways have')} applied it${progress.length === 0 ? '' : `; ${progress.join('; ')}`}`,
      ...(rule.overridden.length === 0
        ? []
        : [`    skipped: ${rule.overridden.join(', ')} (${printable(rule.reason)})`]),
    ];
  });
  const gateways = columns([
    ['Gateway', 'State', 'Has migration.source', 'Note'],
    ...body.gateways.map(({ name, alive, problem, status }) => [
      printable(name),
      alive ? 'alive' : 'not reachable',
      status === null ? '?' : status.hasSource ? 'yes' : 'no',
      problem ?? (status?.known === false ? 'has not received the newest steps yet' : noteOf(status?.steps)),
    ]),
  ]);
  return [...head, ...rules, '', gateways].join('\n');
}

/** Whose ACLs are enforced. */
function permissionsLines({ source, ownAcls }: StatusBody): readonly string[] {
  if (ownAcls === true) return ["Access control: the fleet's own ACLs"];
  if (source?.acl === undefined || source.acl === 'off') return [];
  return [
    'Access control: Consul\'s ACLs. Do not turn it off before "grapevine migrate finish" has imported them',
  ];
}

const hostsShown = 10;

/** Nothing where there are no hosts of either kind. */
function hostLines(hosts: StatusBody['hosts']): readonly string[] {
  if (!hosts || hosts.swapped + (hosts.left?.count ?? 0) === 0) return [];
  const { swapped, left, prefixed } = hosts;
  if (left === null) return [`Hosts: ${swapped} swapped; Consul does not tell how many are left`];
  return [
    `Hosts: ${swapped} swapped, ${left.count} left${hostNames(left)}`,
    ...(prefixed?.count
      ? [
          `  ${prefixed.count} named grapevine-NAME at Consul${hostNames(prefixed)}. The gateway logs why at a host's first attachment`,
        ]
      : []),
  ];
}

function hostNames(hosts: { readonly count: number; readonly names: readonly string[] }): string {
  const names = hosts.names.slice(0, hostsShown).map(printable);
  const more = hosts.count > names.length ? ` and ${hosts.count - names.length} more (see -json)` : '';
  return names.length === 0 ? '' : `: ${names.join(', ')}${more}`;
}

function rehearsed(last: StatusBody['rehearsal'], nowMs: number): string {
  if (last === null || last === undefined) return 'never';
  const by = last.by === undefined ? '' : ` by ${printable(last.by)}`;
  return `${duration(nowMs - last.atMs)} ago${by}, ${last.ok ? 'succeeded' : 'FAILED'}`;
}

function noteOf(
  steps: { readonly busy: string | null; readonly lastMove: string | null } | undefined,
): string {
  if (steps === undefined) return '';
  if (steps.busy !== null) return `steps: ${steps.busy}`;
  return steps.lastMove === null ? '' : `last cutover or rollback: ${steps.lastMove}`;
}

/** What the migration itself reads from Consul at all gateways, without the requests of clients. */
function readLines({ gateways }: StatusBody): readonly string[] {
  const rates = gateways.flatMap(({ status }) => status?.parts?.tail?.reads ?? []);
  const [requests, size] = (['requestsPerSecond', 'bytesPerSecond'] as const).map((of) =>
    rates.reduce((sum, rate) => sum + rate[of], 0),
  ) as [number, number];
  return size === 0 ? [] : [`Reads from Consul in the last minute: ${bytes(size)}/s, ${requests} requests/s`];
}

/** Whether the line of a rule shows reverse replication: while it goes on, or if it left something behind. */
function showsCopyingBack(reverse: NonNullable<RuleStatus['reverse']>, phase: string): boolean {
  return phase === 'cutover' || reverse.pending > 0 || reverse.quarantined > 0 || isSet(reverse.problem);
}

function progressOf({ name, tail, repairs, reverse, phase }: RuleStatus & { readonly name: string }): string {
  const parts: string[] = [];
  if (
    tail !== null &&
    tail !== undefined &&
    (tail.items > 0 || (tail.itemsTotal ?? 0) > 0 || isSet(tail.problem))
  ) {
    const total = tail.itemsTotal === null || tail.itemsTotal === undefined ? '' : ` of ${tail.itemsTotal}`;
    parts.push(`${tail.items}${total} copied, ${Math.round(tail.itemsPerSecond)}/s`);
    parts.push(tail.lagMs === null ? 'lag not known' : `lag ${Math.round(tail.lagMs)} ms`);
    if (tail.lagMs !== null && typeof tail.healthLagMs === 'number')
      parts.push(`of health ${Math.round(tail.healthLagMs)} ms`);
    if ((tail.auditAgeMs ?? 0) > 5000) parts.push(`last scan ${duration(tail.auditAgeMs ?? 0)} ago`);
    if (!tail.backfilled) {
      if (tail.parts !== undefined) parts.push(`${tail.parts.read} of ${tail.parts.all} parts`);
      parts.push(
        tail.etaMs === null || tail.etaMs === undefined
          ? 'time left not known'
          : `${Math.round(tail.etaMs / 1000)} s left`,
      );
    }
    if (tail.throttledBy.length > 0) parts.push(`slowed by ${tail.throttledBy.join(', ')}`);
    if (isSet(tail.breaker)) parts.push(`ASKS: ${tail.breaker}`);
  }
  if ((repairs?.keys ?? 0) > 0) parts.push(`${plural(repairs?.keys ?? 0, 'key')} to repair`);
  if (reverse !== null && reverse !== undefined && showsCopyingBack(reverse, phase)) {
    parts.push(`${reverse.pending} to replicate to Consul`);
    parts.push(reverse.lagMs === null ? 'lag not known' : `lag ${Math.round(reverse.lagMs)} ms`);
    if (reverse.quarantined > 0) parts.push(`${reverse.quarantined} CONTESTED`);
    if (reverse.lost) parts.push('ROLLBACK DISABLED');
  }
  return parts.length === 0 ? '' : `${name}: ${parts.join(', ')}`;
}

const notInUrls = '(they are copied, but Consul accepts no URL with such a name)';

/** Remarks about prepared queries are sentences already. */
const remarkTexts: Readonly<Record<string, string>> = {
  'not-utf8': 'keys whose name is not UTF-8 (they cannot be copied)',
  'non-printable': `keys with a control character ${notInUrls}`,
  'leading-slash': `keys that begin with a slash ${notInUrls}`,
  'double-slash': `keys with "//" ${notInUrls}`,
  'dot-segment': `keys with a segment "." or ".." ${notInUrls}`,
  'outer-space': 'keys that begin or end with a space',
  'refused-by-1.21.5': 'keys with characters that Consul 1.21.5 refuses in URLs (the gateways accept them)',
  'held-lock': 'held locks',
  'free-lock': 'locks that nobody holds now',
  'semaphore-with-holders': 'semaphores with holders (move all their contenders to the gateways first)',
  'free-semaphore': 'semaphores that nobody holds now',
  'name-too-long': 'keys whose name is too long (they cannot be copied)',
  'value-too-large': 'keys whose value is too large (they cannot be copied)',
} satisfies Record<KvRemark, string>;

export function renderPlan(plan: Plan): string {
  const { source, sample } = plan;
  return [
    `Consul: ${source.address}, datacenter ${source.datacenter}, Consul ${source.version}`,
    ...plan.access.map((sentence) => `Access control: ${sentence}`),
    `${count(plan.keys, 'key')}, about ${bytes(plan.bytesEstimated)}; ${count(plan.services, 'service')} on ` +
      `${count(plan.nodes, 'node')}; ${count(plan.sessions, 'session')}; ` +
      count(plan.preparedQueries, 'prepared query', 'prepared queries'),
    `Initial copy: about ${Math.ceil(plan.backfillMsEstimated / 1000)} s (${plural(sample.keys, 'key')} took ${sample.tookMs} ms)`,
    ...plan.reads.map((sentence) => `Load on Consul: ${sentence}`),
    ...gatewayNeeds(plan).map((sentence) => `A gateway needs: ${sentence}`),
    ...(plan.settings.length === 0
      ? []
      : [
          "Settings of Consul's servers that the gateways lack. Add them to every gateway before clients use it:",
          ...plan.settings.map((line) => `  ${printable(line)}`),
        ]),
    ...(plan.needs.length === 0
      ? []
      : ['Before the steps:', ...plan.needs.map(({ phase, what }) => `  ${phase}: ${printable(what)}`)]),
    ...(plan.datacenters.length === 0
      ? []
      : ['Other datacenters:', ...plan.datacenters.map((line) => `  ${printable(line)}`)]),
    ...(plan.leftBehind.length === 0
      ? []
      : ['Left behind:', ...plan.leftBehind.map((line) => `  - ${printable(line)}`)]),
    ...(plan.usage === undefined
      ? []
      : ['Who uses what:', ...usageLines(plan.usage, 5).map((line) => `  ${printable(line)}`)]),
    'Biggest prefixes:',
    ...plan.prefixes.map(
      ({ prefix, keys }) => `  ${String(keys).padStart(9)}  ${printable(prefix) || '(no prefix)'}`,
    ),
    ...lockLines(plan),
    `Names: ${nodeNameText('NAME')}.`,
    ...(plan.remarks.length === 0
      ? []
      : [
          'Needs attention:',
          ...plan.remarks.map(
            ({ what, count: n, some }) =>
              `  ${remarkTexts[what] ?? what}: ${n}${some.length === 0 ? '' : `, such as ${some.map(printable).join(', ')}`}`,
          ),
        ]),
    ...(Object.keys(plan.refusedEndpoints).length === 0
      ? []
      : [
          'Endpoints that clients use and the gateways refuse:',
          ...Object.entries(plan.refusedEndpoints).map(([path, n]) => {
            const hosts = plan.refusedEndpointHosts?.[path] ?? [];
            return printable(`  ${path}: ${n}${hosts.length === 0 ? '' : `, from ${hosts.join(', ')}`}`);
          }),
        ]),
    ...(plan.blind.length === 0
      ? []
      : ['Hidden from the migration token:', ...plan.blind.map((each) => `  ${each}`)]),
  ].join('\n');
}

/** The locks that a swap releases. */
function lockLines({ sessions, locks }: Plan): readonly string[] {
  if (sessions === 0) return [];
  const released = locks.some.filter(({ endsInSwap }) => endsInSwap);
  const rows = released.map(({ key, node, sessionName }) => [key, node, sessionName || '-'].map(printable));
  const omitted = locks.count - locks.some.length;
  return [
    `Locks: ${swapOrderText}`,
    ...(rows.length === 0 ? [] : columns([['Key', 'Host', 'Session'], ...rows]).split('\n')),
    ...(omitted > 0 ? [`${count(omitted, 'further lock')} not listed`] : []),
  ].map((line, at) => (at === 0 ? line : `  ${line}`));
}

export function renderVerification({ of, catalog, ...found }: Verification): string {
  const lines: string[] = [];
  if (of.includes('kv')) {
    lines.push(`${found.equal} of ${found.compared} keys are equal, in ${Math.round(found.tookMs)} ms`);
    if (found.equal < found.compared) lines.push(differences(found), ...firstOf(found.keys));
  }
  if (catalog !== null) {
    const { compared, equal, tookMs, failure } = catalog;
    lines.push(`${equal} of ${compared} entries of the catalog are equal, in ${Math.round(tookMs)} ms`);
    if (failure !== '') lines.push(`could not be compared: ${failure}`);
    for (const kind of catalogKinds) {
      const each = catalog.kinds[kind];
      if (each.equal < each.compared) lines.push(`${kind}s: ${differences(each)}`);
    }
    lines.push(...firstOf(catalog.entries));
  }
  return lines.join('\n');
}

function differences({ missing, extra, different, unsettled = 0 }: DifferenceCounts): string {
  const changing = unsettled === 0 ? '' : `, still changing ${unsettled}`;
  return `missing at the gateways ${missing}, missing at Consul ${extra}, different ${different}${changing}`;
}

function firstOf(names: readonly string[]): readonly string[] {
  return names.slice(0, 20).map((name) => `  ${printable(name)}`);
}

export function renderRehearsal({ ok, text, steps }: RehearsalReport): string {
  return [
    ...steps.map(({ what, tookMs }) => `  ${String(tookMs).padStart(6)} ms  ${what}`),
    ok ? `Went well: ${text}.` : `FAILED: ${text}`,
  ].join('\n');
}
