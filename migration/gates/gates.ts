// Gates, the conditions of a step.
//
// Promise: a step is made only if its gates are green, or an operator has skipped them with a reason that is kept.
//
// Mechanism: gate-facts.ts gathers facts from all gateways and from Consul. The pure functions of this file judge them, one row
// of `gateRules` for each gate.
//
// Invariant: a gate that `-override` does not skip has no say in a rollback, so an operator can always go back.

import { phases, type MigrationKind, type Phase, type SourceAcl } from '../../src/state/migration/phases.ts';
import type { VerdictsFact } from '../acl/fleet-verdicts.ts';
import { judgeVerdicts } from '../acl/verdicts-gate.ts';
import { judgeUnmovedHolders, type UnmovedHolders } from '../locks/unmoved-holders.ts';
import type { SettingsStatus } from '../status.ts';
import {
  judgeCatalogPermissions,
  judgeDatacenter,
  judgeEdition,
  judgeSettings,
  type SourceFit,
} from './source-gates.ts';
import { reportGateRules, type Remedy } from '../report/gate-names.ts';
import type { TailProgress } from '../ports/parts.ts';
import type { UncopiedKeys } from '../consul/rules/uncopied-keys.ts';
import {
  judgeClientAgents,
  judgeDnsToken,
  judgeMesh,
  judgeServers,
  judgeUncopiedKeys,
  type LeftBehind,
} from './left-behind.ts';
import { judgeFederation, type Federation } from './federation.ts';
import { judgeLostLocks, type LostLocks, withOversized } from '../locks/lost-locks.ts';
import { duration, plural } from '../../compat/text/format.ts';
import type { Gate, GateFinding } from './gate.ts';

export type { Gate, GateFinding };

/** What the gates of a step are judged by, gathered from all gateways. */
export interface GateFacts {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly from: Phase;
  readonly to: Phase;
  /** The step that the rule is at now. */
  readonly step: number;
  readonly gateways: readonly GatewayFact[];
  /** Why Consul cannot be asked; undefined: it can. */
  readonly sourceProblem: string | undefined;
  /** Consul's ACLs; undefined: nobody could find out about them. */
  readonly access: AccessFact | undefined;
  /** Whether the gateways can stand in for this Consul. Read only for a forward step. */
  readonly fit?: SourceFit | undefined;
  /** The gateways' verdicts beside Consul's. Read only for a forward step into `local-reads` or `cutover`. */
  readonly verdicts?: VerdictsFact | undefined;
  /** Rules that the migration token lacks to see the whole catalog. Read for the same steps, of the catalog. */
  readonly unreadable?: readonly string[] | undefined;
  /** Rights that reverse replication after a cutover needs and the migration token lacks; undefined: Consul does not tell. */
  readonly missingRights: readonly string[] | undefined;
  /** How far the copier is; undefined: it copies nothing of this, or there is no copier. */
  readonly tail: TailProgress | undefined;
  /** Why replication is paused; undefined: it is not. */
  readonly paused: string | undefined;
  readonly lagMsMax: number;
  readonly repairs: { readonly keys: number; readonly oldestMs: number };
  /** The locks that the step would harm. */
  readonly locked: LostLocks;
  /** Read only for a cutover of keys. */
  readonly holders?: UnmovedHolders | undefined;
  /** The keys that were written directly at Consul in the report's window, the oldest first. Read for the same step. */
  readonly directWrites?: readonly { readonly key: string; readonly atMs: number }[] | undefined;
  /** Read only for a forward step into `local-reads` or `cutover`. */
  readonly settings?: SettingsStatus | undefined;
  /** Who still asks Consul's servers. Read only for the catalog's step to `final`. */
  readonly consulClients?: GateFinding | undefined;
  /** The last rehearsal. `current`: there has been no cutover or rollback since. */
  readonly rehearsal: { readonly atMs: number; readonly ok: boolean; readonly current: boolean } | undefined;
  /** Reverse replication; undefined: no gateway does it. */
  readonly reverse: ReverseFact | undefined;
  /** The highest index that Consul has shown, and the lowest that a gateway would show. */
  readonly indexes: { readonly source: number; readonly lowestHere: number };
  /** Read only for a step into `cutover` or `final`. */
  readonly federation?: Federation | undefined;
  /** Read only for such a step of the catalog. */
  readonly leftBehind?: LeftBehind | undefined;
  /** Gateways whose DNS has no token, while Consul denies by default. */
  readonly dnsTokenless?: readonly string[];
  /** The gates of the report; empty: there is none. */
  readonly evidence: readonly Gate[];
}

export interface GatewayFact {
  readonly name: string;
  readonly alive: boolean;
  /** The operator left it out, with a reason. */
  readonly without: boolean;
  /** The step of the rule that it acts on; undefined: it did not respond. */
  readonly step: number | undefined;
  /** Requests under way there that were routed before that step. */
  readonly older: number;
  readonly problem: string | undefined;
  readonly enforcesAcl: boolean;
}

export interface AccessFact {
  readonly acl: SourceAcl;
  /** Whether the migration token may read policies there. */
  readonly policiesReadable: boolean;
}

export interface ReverseFact {
  /** Entries that wait to be copied back. */
  readonly pending: number;
  readonly lagMs: number;
  /** Contested keys. */
  readonly quarantined: number;
  /** Too many keys waited: the rollback needs a new copy. */
  readonly lost: boolean;
  /** Left out for the catalog, and by gateways of earlier releases. */
  readonly uncopied?: UncopiedKeys | undefined;
  readonly problem: string | undefined;
}

/** Names of gates whose override changes what a step does. */
export const heldLocks = 'no-held-locks';
export const writesPastGateways = 'no-writes-past-the-gateways';
export const indexesGrow = 'indexes-grow';

type Step = Pick<GateFacts, 'of' | 'from' | 'to'>;

type GateRule = {
  readonly name: string;
  readonly remedy: Remedy;
  /** Which forward steps have the gate. */
  readonly forward: (step: Step) => boolean;
  readonly judge: (facts: GateFacts) => GateFinding;
} & (
  | { readonly passedBy?: undefined; readonly rollback?: (step: Step) => boolean }
  // `-override` must always allow a rollback. So a gate that it does not skip does not apply to a rollback.
  | { readonly passedBy: 'skip' | 'nothing'; readonly rollback?: undefined }
);

const directWritesShown = 20;

const always = (): boolean => true;
const never = (): boolean => false;
const into =
  (...some: readonly Phase[]) =>
  ({ to }: Step): boolean =>
    some.includes(to);
/** Steps into `first` and the later phases, up to the cutover. */
const upToCutover = (first: Phase) => into(...phases.slice(phases.indexOf(first), phases.indexOf('final')));
const ofKind =
  (kind: MigrationKind, has: (step: Step) => boolean) =>
  (step: Step): boolean =>
    step.of === kind && has(step);
const outOfCutover = ({ from, to }: Step): boolean => from === 'cutover' && to === 'local-reads';

/** All gates but the report's, in the order in which they are shown. A new gate is a row here and a field of `GateFacts`. */
const gateRules = [
  {
    name: 'gateways-act-on-this-step',
    remedy: 'wait',
    forward: always,
    rollback: always,
    judge: gatewaysGate,
  },
  {
    name: 'source-reachable',
    remedy: 'operator',
    forward: upToCutover('mirror'),
    rollback: outOfCutover,
    judge: sourceGate,
  },
  {
    name: 'source-datacenter',
    remedy: 'operator',
    forward: always,
    passedBy: 'nothing',
    judge: ({ fit }) => judgeDatacenter(fit),
  },
  {
    name: 'source-edition',
    remedy: 'operator',
    forward: upToCutover('mirror'),
    passedBy: 'nothing',
    judge: ({ fit }) => judgeEdition(fit),
  },
  { name: 'mirror-complete', remedy: 'wait', forward: upToCutover('dual'), judge: mirrorGate },
  { name: 'mirror-lag', remedy: 'wait', forward: upToCutover('dual'), judge: lagGate },
  { name: 'mass-delete-breaker', remedy: 'operator', forward: upToCutover('dual'), judge: breakerGate },
  { name: 'copying-runs', remedy: 'operator', forward: upToCutover('dual'), judge: pausedGate },
  { name: 'repair-queue-empty', remedy: 'wait', forward: upToCutover('shadow'), judge: repairGate },
  {
    name: 'all-keys-copied',
    remedy: 'operator',
    forward: ofKind('kv', into('local-reads', 'cutover', 'final')),
    passedBy: 'skip',
    judge: ({ from, tail, reverse }) => judgeUncopiedKeys((from === 'cutover' ? reverse : tail)?.uncopied),
  },
  { name: 'access-control', remedy: 'operator', forward: upToCutover('local-reads'), judge: accessGate },
  {
    name: 'acl-verdicts',
    remedy: 'operator',
    forward: upToCutover('local-reads'),
    passedBy: 'skip',
    judge: ({ verdicts }) => judgeVerdicts(verdicts),
  },
  {
    name: 'catalog-readable',
    remedy: 'operator',
    forward: (step) => step.of === 'catalog' && upToCutover('local-reads')(step),
    judge: ({ unreadable }) => judgeCatalogPermissions(unreadable),
  },
  {
    name: 'consul-settings',
    remedy: 'operator',
    forward: upToCutover('local-reads'),
    judge: ({ settings, of }) => judgeSettings(settings, of),
  },
  { name: 'way-back', remedy: 'operator', forward: never, rollback: outOfCutover, judge: wayBackGate },
  {
    name: writesPastGateways,
    remedy: 'operator',
    forward: (step) => step.to === 'final' || (step.of === 'kv' && step.to === 'cutover'),
    rollback: outOfCutover,
    judge: bypassGate,
  },
  {
    name: heldLocks,
    remedy: 'operator',
    forward: into('local-reads', 'cutover', 'final'),
    rollback: outOfCutover,
    judge: ({ locked, holders, to }) =>
      withOversized(
        (locked.count === 0 && holders && judgeUnmovedHolders(holders)) || judgeLostLocks(locked, to),
        locked,
      ),
  },
  { name: indexesGrow, remedy: 'operator', forward: into('cutover'), judge: indexGate },
  { name: 'way-back-rights', remedy: 'operator', forward: into('cutover'), judge: rightsGate },
  { name: 'rollback-rehearsed', remedy: 'rehearse', forward: into('cutover'), judge: rehearsalGate },
  {
    name: 'dns-token',
    remedy: 'operator',
    forward: ofKind('catalog', upToCutover('mirror')),
    judge: ({ dnsTokenless = [] }) => judgeDnsToken(dnsTokenless),
  },
  {
    name: 'no-client-agents',
    remedy: 'operator',
    forward: ofKind('catalog', into('cutover', 'final')),
    judge: ({ leftBehind }) => judgeClientAgents(leftBehind),
  },
  {
    name: 'no-service-mesh',
    remedy: 'operator',
    forward: ofKind('catalog', into('cutover', 'final')),
    judge: ({ leftBehind }) => judgeMesh(leftBehind),
  },
  {
    name: 'no-other-datacenters',
    remedy: 'operator',
    forward: into('cutover', 'final'),
    judge: ({ federation, to }) => judgeFederation(federation, to),
  },
  {
    name: 'consul-servers',
    remedy: 'operator',
    forward: ofKind('catalog', into('final')),
    judge: serversGate,
  },
] as const satisfies readonly GateRule[];

export type StepGateName = (typeof gateRules)[number]['name'];

const remedies = new Map<string, Remedy>([
  ...gateRules.map(({ name, remedy }) => [name, remedy] as const),
  ['report', 'operator'],
  ...reportGateRules.map(({ name, remedy }) => [`report-${name}`, remedy] as const),
]);

/** Every name that a gate of some step can have. */
export const gateNames: readonly string[] = [...remedies.keys()];

/** No operator is needed yet for a gate that is undecided, or that says when it will pass. */
export function remedyOf({ name, state, passesAtMs }: Gate): Remedy {
  const remedy = remedies.get(name) ?? 'operator';
  return remedy === 'operator' && (state === 'unknown' || passesAtMs !== undefined) ? 'wait' : remedy;
}

/** Which gates a step has, beside those of the report. */
export function gateRulesOf(step: Step): readonly GateRule[] {
  const isForward = phases.indexOf(step.to) > phases.indexOf(step.from);
  return gateRules.filter(({ forward, rollback = never }: GateRule) =>
    (isForward ? forward : rollback)(step),
  );
}

/** The gates of a step, in the order in which they are shown. */
export function gatesOf(facts: GateFacts): readonly Gate[] {
  const isForward = phases.indexOf(facts.to) > phases.indexOf(facts.from);
  const gates = gateRulesOf(facts).map(({ name, passedBy, judge }): Gate => ({
    name,
    ...judge(facts),
    ...(passedBy && { passedBy }),
  }));
  if (!isForward) return gates;
  if (facts.to === 'local-reads') return [...gates, ...facts.evidence];
  return facts.to === 'cutover' ? [...gates, ...evidenceGates(facts)] : gates;
}

/** The names of gates that are not green. */
export function notGreen(gates: readonly Gate[]): readonly string[] {
  return gates.filter(({ state }) => state !== 'green').map(({ name }) => name);
}

const green = (detail: string): GateFinding => ({ state: 'green', detail });
const red = (detail: string): GateFinding => ({ state: 'red', detail });
/** For a failed request to Consul. `migrate run` waits long enough for an election there, and then stops. */
const redForNow = (detail: string): GateFinding => ({ ...red(detail), waitMs: 15_000 });
const unknown = (detail: string): GateFinding => ({ state: 'unknown', detail });

function gatewaysGate({ gateways, step, of, from, to }: GateFacts): GateFinding {
  const alive = gateways.filter((one) => one.without && one.alive).map(({ name }) => name);
  // The catalog has no term key by which Consul could refuse a gateway that misses the step.
  if (of === 'catalog' && to !== 'final' && phases.indexOf(to) > phases.indexOf(from) && alive.length > 0) {
    return red(
      `${alive.join(', ')} is alive, and registrations there would reach only one side: repeat the command without -without, or stop that gateway first`,
    );
  }
  const missing = gateways
    .filter(({ without }) => !without)
    .map((one) => {
      if (!one.alive) return `${one.name} is not reachable`;
      if (one.step === undefined)
        return `${one.name} does not respond${one.problem === undefined ? '' : ` (${one.problem})`}`;
      if (one.step < step) return `${one.name} is still at step ${one.step}`;
      return one.older > 0 ? `${one.name} still serves ${one.older} requests of an older step` : undefined;
    })
    .filter((each) => each !== undefined);
  if (missing.length > 0) {
    return red(
      `${missing.join('; ')}: start it again, or remove it with "force-leave", or leave it out with -without and a reason`,
    );
  }
  const left = gateways.filter(({ without }) => without).map((one) => one.name);
  const all = gateways.length - left.length;
  return green(
    `all ${all} have applied the last step${left.length === 0 ? '' : `, without ${left.join(', ')}`}`,
  );
}

function sourceGate({ sourceProblem }: GateFacts): GateFinding {
  return sourceProblem === undefined ? green('Consul responds') : redForNow(sourceProblem);
}

/** A step must not open what Consul denies. */
function accessGate({ access, gateways, of, prefix }: GateFacts): GateFinding {
  if (access?.acl === 'off') return green('Consul has no ACLs');
  const open = gateways.filter(({ enforcesAcl }) => !enforcesAcl).map((one) => one.name);
  if (open.length > 0) {
    const opens = of === 'catalog' ? of : `${prefix}*`;
    const detail =
      `${open.join(', ')} would serve everybody: enforcing ACLs needs this release on every gateway. No -skip ` +
      `passes that, only "-opens '${opens}'"`;
    return { ...red(detail), opens };
  }
  if (access === undefined) return unknown("Consul's ACLs are not known");
  if (!access.policiesReadable) {
    return red(
      "the migration token lacks acl:read at Consul, so the gateways cannot look up clients' permissions",
    );
  }
  return green("the gateways enforce Consul's ACLs");
}

function mirrorGate({ tail, prefix }: GateFacts): GateFinding {
  if (tail === undefined) return unknown('no gateway replicates it yet');
  if (tail.problem !== undefined) return red(tail.problem);
  if (tail.backfilled && tail.items === 0 && prefix !== '') {
    return {
      ...green(`0 keys below ${JSON.stringify(prefix)} at Consul: check the spelling of the prefix`),
      warns: true,
    };
  }
  const entries = plural(tail.items, 'entry', 'entries');
  return tail.backfilled
    ? green(`the initial copy is complete, with ${entries}`)
    : red(
        `the initial copy has ${entries} so far${tail.parts ? `, in ${tail.parts.read} of ${tail.parts.all} parts` : ''}`,
      );
}

function lagGate({ tail, lagMsMax }: GateFacts): GateFinding {
  if (tail === undefined || tail.lagMs === Infinity)
    return unknown('the lag of replication is not known yet');
  const text = `replication is ${Math.round(tail.lagMs)} ms behind Consul, and ${duration(lagMsMax)} is allowed`;
  return tail.lagMs <= lagMsMax ? green(text) : red([text, ...tail.throttledBy].join('; '));
}

function breakerGate({ tail }: GateFacts): GateFinding {
  return tail?.breaker === undefined ? green('no mass deletion waits for your answer') : red(tail.breaker);
}

function pausedGate({ paused }: GateFacts): GateFinding {
  return paused === undefined
    ? green('replication runs')
    : red(`replication is paused (${paused}); run "grapevine migrate resume"`);
}

function repairGate({ repairs }: GateFacts): GateFinding {
  if (repairs.keys === 0) return green('no key waits for repair');
  return red(
    `${plural(repairs.keys, 'key waits', 'keys wait')} for repair, for up to ${duration(repairs.oldestMs)}`,
  );
}

function indexGate({ indexes }: GateFacts): GateFinding {
  const { source, lowestHere } = indexes;
  if (source === 0) return unknown("Consul's index is not known");
  const text = `Consul's index is ${source}, and the lowest of a gateway is ${lowestHere}`;
  return lowestHere > source
    ? green(text)
    : red(`${text}: clients that wait would see indexes fall, and start over`);
}

function rightsGate({ missingRights }: GateFacts): GateFinding {
  if (missingRights === undefined) return unknown('Consul does not say what the migration token may do');
  if (missingRights.length === 0)
    return green('the migration token may write all that reverse replication writes');
  return red(`reverse replication would fail: give the migration token ${missingRights.join(' and ')}`);
}

function rehearsalGate({ rehearsal }: GateFacts): GateFinding {
  const byRun = '`grapevine migrate run` rehearses before the cutover';
  if (rehearsal === undefined) return red(`no rollback was rehearsed; ${byRun}`);
  const at = new Date(rehearsal.atMs).toISOString();
  if (!rehearsal.ok) return red(`the rehearsal at ${at} failed; run "grapevine migrate rehearse" to see why`);
  return rehearsal.current
    ? green(`a rollback was rehearsed at ${at}`)
    : red(`the rehearsal at ${at} was before the last cutover or rollback; ${byRun}`);
}

function evidenceGates({ evidence }: GateFacts): readonly Gate[] {
  return evidence.length > 0 ? evidence : [{ name: 'report', ...unknown('there is no report yet') }];
}

function wayBackGate({ reverse }: GateFacts): GateFinding {
  if (reverse === undefined) return unknown('reverse replication is not running');
  if (reverse.lost) return red('too many keys wait for reverse replication');
  if (reverse.problem !== undefined) return redForNow(reverse.problem);
  return green(`${reverse.pending} keys wait for reverse replication`);
}

function serversGate({ leftBehind, consulClients }: GateFacts): GateFinding {
  if (consulClients?.state === 'red') return consulClients;
  const servers = judgeServers(leftBehind);
  return consulClients === undefined
    ? servers
    : { ...servers, detail: `${consulClients.detail}. ${servers.detail}` };
}

/** A job that runs once a night has been quiet for longer than the report's gate looks back. */
function earlierWritersGate(writes: NonNullable<GateFacts['directWrites']>): GateFinding {
  if (writes.length === 0) return green("no key was written directly at Consul in the report's window");
  // One key stands for its folder, so that a writer of many keys does not hide the others.
  const shown = [
    ...new Map(writes.map((write) => [write.key.replace(/\/[^/]*$/, '/'), write])).values(),
  ].slice(0, directWritesShown);
  const named = shown
    .map(({ key, atMs }) => `${JSON.stringify(key)} (${new Date(atMs).toISOString()})`)
    .join(', ');
  const detail =
    `${plural(writes.length, 'key was', 'keys were')} written directly at Consul in the report's window, such as ${named}. ` +
    'Make sure that those writers use a gateway now, also jobs that run rarely: the gateways will not apply their writes or honour their locks';
  return { ...green(detail), warns: true, keys: shown.map(({ key }) => key) };
}

function bypassGate({ reverse, to, directWrites = [] }: GateFacts): GateFinding {
  if (to === 'cutover') return earlierWritersGate(directWrites);
  if (reverse === undefined || reverse.quarantined === 0)
    return green('no key was written directly at Consul since the cutover');
  return red(
    `${reverse.quarantined} keys were written directly at Consul: see "grapevine migrate contested"`,
  );
}
