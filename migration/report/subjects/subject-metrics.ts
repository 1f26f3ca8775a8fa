import { count } from '../../../compat/text/format.ts';
import type { Judged } from '../judge-metric.ts';
import type { Report } from '../model.ts';
import { classOf, sumOf } from './outcomes.ts';
import { changesOf, type Change, type Verdict } from './subject-changes.ts';
import type { Subject } from './subject-model.ts';
import { harmsOf, losingHosts, lostOf, lostText, subjectsText, type Harm } from './subject-text.ts';

// The changes of subjects as the metrics and lines of a diff.

/** A client is steady if it made so many requests, and would have made a third as many in the second window. */
const steadyMin = 30;

const explanations = new Map([
  ['logged-out', 'Logged out or expired, and still used'],
  ['unregistered', 'Deregistered, and still asked for'],
  ['deleted', 'Deleted, and still asked for'],
  ['contended', 'Contended'],
]);

export interface SubjectChanges {
  readonly metrics: readonly Judged[];
  /** Every subject that the metrics are about. Their texts name only a few. */
  readonly harmed: readonly (Pick<Subject, 'type' | 'id' | 'name' | 'description'> & {
    readonly kind: string;
  })[];
  /** Changes that are no regression. */
  readonly listed: readonly string[];
  /** The kinds of requests in which a new client gets what Consul gives it. */
  readonly kindsAsAtConsul?: readonly string[];
}

export function subjectChangesOf(a: Report, b: Report): SubjectChanges {
  if (a.subjects === undefined || b.subjects === undefined) {
    const isOneSided = a.subjects !== b.subjects;
    const listed = isOneSided
      ? ['Tokens, hosts and services are not compared, because one report does not count them.']
      : [];
    return { metrics: lostSessions(a, b), harmed: [], listed };
  }
  const { secretId } = a.run.redaction;
  const hasOneSecret = secretId !== undefined && secretId === b.run.redaction.secretId;
  const keyOf = ({ type, id, name }: Subject): string =>
    hasOneSecret || name === undefined ? id : `${type} ${name}`;
  const earlier = new Set(a.subjects.rows.map(keyOf));
  const later = new Set(b.subjects.rows.map(keyOf));
  const changes = changesOf({ ...a, subjects: a.subjects }, { ...b, subjects: b.subjects }, keyOf).filter(
    // Under another secret, a subject without a name only seems to be new.
    ({ subject }) => hasOneSecret || subject.name !== undefined || earlier.has(keyOf(subject)),
  );
  const those = (verdict: Verdict): readonly Change[] => changes.filter((each) => each.verdict === verdict);
  const scale = Math.min(1, (3 * b.run.durationMs) / Math.max(1, a.run.durationMs));
  const silent = a.subjects.rows.filter(
    (each) =>
      (each.type === 'token' || each.type === 'host') &&
      sumOf(each.counts) * scale >= steadyMin &&
      !later.has(keyOf(each)),
  );
  const harmed = those('worse').map(({ subject: { type, id, name, description }, kind }) => ({
    type,
    id,
    name,
    description,
    kind,
  }));
  const isAlike = a.subjects.isDetailed === true && b.subjects.isDetailed === true;
  return {
    metrics: [
      ...harmsOf(those('worse')).map((harm) => metricOf(harm, 'worse')),
      ...lostSessions(a, b),
      ...harmsOf(those('better')).map((harm) => metricOf(harm, 'better')),
    ],
    harmed: [...new Map(harmed.map((each) => [`${each.id} ${each.kind}`, each])).values()],
    kindsAsAtConsul: those('as-at-consul').map(({ kind }) => kind),
    listed: [
      ...harmsOf(those('as-at-consul')).map((harm) => lineOf('Consul gives this new client the same', harm)),
      ...harmsOf(those('doubtful')).map((harm) => lineOf('Too few requests to judge', harm)),
      ...(silent.length === 0 ? [] : [`Gone silent: ${subjectsText(silent)}.`]),
      ...harmsOf(those('explained')).map((harm) =>
        lineOf(explanations.get(harm.outcome) ?? 'No sign of harm', harm),
      ),
      ...(hasOneSecret
        ? []
        : ['The reports have different secrets, so only subjects with names are compared.']),
      ...(isAlike || (a.subjects.isDetailed ?? b.subjects.isDetailed) === undefined
        ? []
        : [
            'Prefixes, and responses that are false, filtered, late or slow, are not compared, because release 0.6 did not count them.',
          ]),
    ],
  };
}

function lineOf(title: string, { who, what, before, also }: Harm): string {
  return `${title}. ${who}: ${what}. Before: ${before}${also}.`;
}

function metricOf(harm: Harm, verdict: 'worse' | 'better'): Judged {
  const { kind, outcome, who, what, before, also } = harm;
  const sides = { a: before, b: what, change: `${what}. Before: ${before}${also}` };
  const cause = verdict === 'worse' ? causeOf(harm) : undefined;
  return { name: `subjects:${kind}:${outcome}`, title: who, verdict, ...sides, cause };
}

const lostPermission =
  'a token has lost a permission, or no longer exists (`consul acl token read` shows it)';
const oddIndex = "the client keeps an old index, or cannot hold the 16 digits of a gateway's index";
const causes = new Map([
  ['429', 'the client exceeds a limit on connections or requests (`limits` in the configuration)'],
  [
    'behind',
    'a server is cut off from its leader, or replication is late (`grapevine migrate status` shows it)',
  ],
  ['slow', "the client's requests go to a distant owner or a busy server"],
  ['two-owners', 'a transaction has keys of two zones, or of both Consul and the gateways'],
  ['403', lostPermission],
  ['denied', lostPermission],
  [
    'filtered',
    'a token may not read some nodes, services or keys (`consul acl token read` shows its policies)',
  ],
  ['false', `${oddIndex}, or a free lock cannot be taken`],
  ['at-once', oddIndex],
  [
    'vanished',
    'a service has lost a tag or its last healthy instance, or a key is missing that nobody has deleted',
  ],
  ['absent', 'the client asks for other names than before, or a service has no healthy instance'],
]);

function causeOf({ kind, outcome }: Harm): string {
  const cause = causes.get(outcome);
  if (cause !== undefined) return cause;
  if (classOf(outcome) === 'refused' && outcome !== 'hidden')
    return 'a setting forbids these requests, or the client has changed them';
  if (classOf(outcome) === 'failed')
    return 'these requests do not reach Consul or a leader, or exceed a limit (see the logs of the host and its gateway)';
  if (kind === 'dns')
    return 'the DNS token (`acl.tokens.dns`) lacks a permission, or a service has no healthy instance';
  return kind === 'catalog-read' || kind === 'query'
    ? 'a token may no longer read a service or its nodes, or the service has no healthy instance'
    : 'what the client asks for was deleted, or its token may no longer see it';
}

function lostIn(hosts: readonly Subject[]): number {
  return hosts.reduce((sum, each) => sum + lostOf(each), 0);
}

/** One lost session costs its client a lock, while all its other requests are served. So sessions are counted, not their share. */
function lostSessions(a: Report, b: Report): readonly Judged[] {
  const [before, after] = [losingHosts(a), losingHosts(b)];
  if (after.length === 0) return [];
  const isCounted = a.subjects?.uncounted.length === 0;
  const was = !isCounted ? 'not counted' : count(lostIn(before));
  const change = `${lostText(after)}: their renewals got 404. Before: ${was}`;
  const metric = { name: 'lost-sessions', title: 'Lost sessions', a: was, b: count(lostIn(after)), change };
  if (!isCounted) return [{ ...metric, verdict: 'unknown', why: `${change}.` }];
  const scale = Math.max(1, b.run.durationMs / Math.max(1, a.run.durationMs));
  // Where sessions are lost every day, the fleet or its worst host must lose clearly more.
  const exceeds = (now: number, usual: number): boolean => now >= 3 * usual * scale + 2;
  const isWorse =
    before.length === 0 ||
    exceeds(lostIn(after), lostIn(before)) ||
    exceeds(lostIn(after.slice(0, 1)), lostIn(before.slice(0, 1)));
  const cause =
    'an agent was restarted or cut off, a check of its node failed, or renewals came too late (see the log of that host)';
  return [isWorse ? { ...metric, verdict: 'worse', cause } : { ...metric, verdict: 'same' }];
}
