import { fields, list, number, text, texts, type Fields, fieldsOf } from './json-fields.ts';
import { migrationProblems } from '../../../migration/status-troubles.ts';
import type {
  GatewayAnswer,
  GatewayStatus,
  HostCounts,
  PartsStatus,
  RuleStatus,
  StatusBody,
  StepsStatus,
  StoredRule,
} from '../../../migration/status.ts';

// Reads the answer of `/v1/grapevine/migration/status`, which is by gateway, and puts it in order by rule.

export const phases: readonly string[] = [
  'passthrough',
  'mirror',
  'dual',
  'shadow',
  'local-reads',
  'cutover',
  'final',
];

/** What each phase means, as the title of its name. */
export const meanings: readonly string[] = [
  'Consul serves everything',
  'Consul serves everything, and it is replicated to the gateways',
  'writes go to Consul first, then to the gateways',
  'reads of both sides are compared',
  'the gateways serve the catalog and stale reads, and writes go to both',
  'the gateways are authoritative, and changes are replicated to Consul',
  'the gateways are authoritative, without Consul',
];

export type View = ReturnType<typeof readStatus>;
export type Rule = ReturnType<typeof readRule>;
export type Gateway = ReturnType<typeof readGateway>;

export function readStatus(body: unknown) {
  const said = fieldsOf<StatusBody>(body);
  const source = fieldsOf<StatusBody['source']>(said['source']);
  const rehearsal = fieldsOf<StatusBody['rehearsal']>(said['rehearsal']);
  const gateways = list(said['gateways']).map(readGateway);
  const copier = text(said['runner']);
  const rules = list(said['rules']).map((rule) => readRule(rule, gateways, copier));
  const runs = gateways.find(({ name }) => name === copier);
  return {
    problems: gateways.length === 0 ? [] : migrationProblems(body as StatusBody),
    source:
      text(source['id']) === null ? null : { id: String(source['id']), timeline: number(source['timeline']) },
    copier,
    copying: readCopying(runs?.tail ?? {}),
    rehearsal:
      number(rehearsal['atMs']) === null
        ? null
        : {
            atMs: Number(rehearsal['atMs']),
            ok: rehearsal['ok'] === true,
            by: text(rehearsal['by']),
          },
    /** `migrate finish` has left nothing with Consul. */
    isFinished:
      rules.length > 0 &&
      rules.every(({ phase, ofRehearsal }) => ofRehearsal || phases[phase] === 'final') &&
      (said['ownAcls'] === true || source['acl'] === 'off') &&
      gateways.every(({ sessions }) => sessions === null || sessions.mode === 'here'),
    rules: rules
      // Rules of keys come before the rule of the catalog.
      .toSorted((a, b) => Number(a.kind === 'catalog') - Number(b.kind === 'catalog')),
    gateways,
    hosts: readHosts(said['hosts']),
  };
}

/** `left` is null if Consul does not tell. */
function readHosts(told: unknown) {
  const hosts = fieldsOf<HostCounts>(told);
  const left = fieldsOf<HostCounts['left']>(hosts['left']);
  return { swapped: number(hosts['swapped']) ?? 0, left: number(left['count']), names: texts(left['names']) };
}

/** The state of copying, from the status of the copier. */
function readCopying(tail: Fields) {
  const source = fields(tail['source']);
  const other = fields(tail['otherCluster']);
  return {
    running: tail['running'] === true,
    paused: text(tail['paused']),
    problem: text(tail['problem']),
    isUp: text(source['datacenter']) !== null || Object.keys(source).length > 0,
    otherCluster: text(other['found']),
  };
}

function readGateway(each: unknown) {
  const gateway = fieldsOf<GatewayAnswer>(each);
  const status = fieldsOf<GatewayStatus>(gateway['status']);
  const parts = fields(status['parts']);
  const dual = fields(parts['dual']);
  const sessions = fieldsOf<PartsStatus['sessions']>(parts['sessions']);
  const steps = fieldsOf<StepsStatus>(status['steps']);
  const upstream = fields(dual['source']);
  return {
    name: text(gateway['name']) ?? '?',
    alive: gateway['alive'] === true,
    answers: gateway['status'] !== null && gateway['status'] !== undefined,
    problem: text(gateway['problem']),
    hasSource: status['hasSource'] === true,
    known: status['known'] === true,
    address: text(upstream['address']),
    trouble: text(upstream['trouble']),
    busy: text(steps['busy']),
    stage: text(steps['stage']),
    lastMove: text(steps['lastMove']),
    open: number(dual['open']),
    repairs: number(dual['repairs']) ?? 0,
    repairProblem: text(dual['repairProblem']),
    sessions:
      Object.keys(sessions).length === 0
        ? null
        : {
            mode: text(sessions['mode']) ?? '?',
            paired: number(sessions['paired']) ?? 0,
            problem: text(sessions['problem']),
          },
    tail: fields(parts['tail']),
    rules: list(status['rules']).map(fieldsOf<RuleStatus>),
  };
}

function readRule(stored: unknown, gateways: readonly Gateway[], copier: string | null) {
  const rule = fieldsOf<StoredRule>(stored);
  const kind = text(rule['kind']) ?? 'kv';
  const prefix = text(rule['prefix']) ?? '';
  const step = number(rule['step']) ?? 0;
  const told = gateways.map((gateway) => ({
    gateway,
    own: gateway.rules.find((own) => own['kind'] === kind && (text(own['prefix']) ?? '') === prefix),
  }));
  const byCopier = told.find(({ gateway }) => gateway.name === copier)?.own;
  const tail = fieldsOf<RuleStatus['tail']>(byCopier?.['tail']);
  const repairs = told.map(({ own }) => fieldsOf<RuleStatus['repairs']>(own?.['repairs']));
  const reverse = told
    .map(({ own }) => fieldsOf<RuleStatus['reverse']>(own?.['reverse']))
    .filter((each) => number(each['pending']) !== null);
  return {
    kind,
    prefix,
    /** The rule exists for a rehearsal only. */
    ofRehearsal: rule['rehearsal'] === true,
    phase: Math.max(0, phases.indexOf(text(rule['phase']) ?? '')),
    step,
    sinceMs: number(rule['sinceMs']) ?? 0,
    reason: text(rule['reason']),
    overridden: texts(rule['overridden']),
    tail:
      number(tail['items']) === null
        ? null
        : {
            backfilled: tail['backfilled'] === true,
            items: Number(tail['items']),
            itemsTotal: number(tail['itemsTotal']),
            bytes: number(tail['bytes']) ?? 0,
            perSecond: number(tail['itemsPerSecond']),
            lagMs: number(tail['lagMs']),
            etaMs: number(tail['etaMs']),
            throttledBy: texts(tail['throttledBy']),
            breaker: text(tail['breaker']),
            problem: text(tail['problem']),
            through: number(tail['verifiedThroughIndex']),
          },
    repairs: {
      keys: repairs.reduce((sum, each) => sum + (number(each['keys']) ?? 0), 0),
      oldestMs: Math.max(0, ...repairs.map((each) => number(each['oldestMs']) ?? 0)),
    },
    reverse:
      reverse.length === 0
        ? null
        : {
            pending: reverse.reduce((sum, each) => sum + (number(each['pending']) ?? 0), 0),
            lagMs: reverse.some((each) => number(each['lagMs']) === null)
              ? null
              : Math.max(...reverse.map((each) => number(each['lagMs']) ?? 0)),
            contested: reverse.reduce((sum, each) => sum + (number(each['quarantined']) ?? 0), 0),
            lost: reverse.some((each) => each['lost'] === true),
            problem: reverse.map((each) => text(each['problem'])).find((each) => each !== null) ?? null,
          },
    acks: told.map(({ gateway, own }) => ({ name: gateway.name, ...acknowledgement(gateway, own, step) })),
  };
}

/** Whether a gateway has applied the present step of a rule, and if not, why. */
function acknowledgement(gateway: Gateway, own: Gateway['rules'][number] | undefined, step: number) {
  if (!gateway.alive) return { acts: false, why: 'not reachable' };
  if (!gateway.answers) return { acts: false, why: gateway.problem ?? 'does not respond' };
  const at = number(own?.['step']);
  if (at === null) return { acts: false, why: 'has not received this rule' };
  if (at < step) return { acts: false, why: `still at step ${at}` };
  const older = number(own?.['older']) ?? 0;
  return older > 0 ? { acts: false, why: `still serves ${older} older requests` } : { acts: true, why: '' };
}
