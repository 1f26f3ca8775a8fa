import { isNodeName } from '../../../compat/incident/client-host.ts';
import { z } from 'zod';
import type { Caller } from '../../../compat/acl/access-control.ts';
import { inTime } from '../../../src/kernel/clock.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import { locksBelow } from '../../locks/held-locks.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { EvidenceSnapshot } from '../../report/evidence/snapshot.ts';
import type { Report } from '../../report/model.ts';
import type { Subject } from '../../report/subjects/subject-model.ts';
import { failingOf } from '../../report/subjects/subject-text.ts';
import { isMissedService, sumSubjects, type SubjectFacts } from '../../report/subjects/sum-subjects.ts';
import { healthOf, type Naming } from './report-health.ts';
import { tokenDescriptions } from './report-clients.ts';

const waitMs = 3000;
const sessionsSchema = z.array(z.object({ ID: z.string(), Node: z.string() }));
const servicesSchema = z.record(z.string(), z.unknown());

interface Reader {
  readonly caller: Caller;
  readonly reveals: boolean;
  /** If omitted: the window is in the past, about which the catalog's health says nothing. */
  readonly idOf?: Naming['idOf'] | undefined;
}

/** Adds the subjects and their health to a report, with the names that its reader may see. */
export async function withSubjectsOf(
  context: PartContext,
  { caller, reveals, idOf }: Reader,
  { parts }: EvidenceSnapshot,
  report: Report,
): Promise<Report> {
  const isAnyMissed = parts.some((part) => part.subjects?.rows.some(isMissedService));
  let isRevealed = false;
  const mayRead: Naming['mayRead'] = (resource, name) => {
    const isNamed = reveals && caller.permissions.allows(resource, name, 'read');
    isRevealed ||= isNamed;
    return isNamed;
  };
  const mayName: SubjectFacts['mayName'] = (type, name) => {
    if (type !== 'key' && !isOfCatalog({ type, name })) return true;
    return mayRead(type === 'key' ? type : type === 'host' ? 'node' : 'service', name);
  };
  const subjects = sumSubjects(parts, {
    isUnregistered: (isAnyMissed ? await unregistered(context) : undefined) ?? (() => false),
    mayName,
  });
  if (subjects === undefined) return report;
  // Only some descriptions are fetched: first those of the tokens that a text may name.
  const tokens = subjects.rows.filter(({ type, name }) => type === 'token' && name !== 'anonymous');
  const troubled = tokens.filter(
    ({ counts, seen }) => seen !== undefined || Object.keys(counts).some((key) => !key.endsWith(':ok')),
  );
  const wanted = [
    ...failingOf({ subjects: { ...subjects, rows: tokens, prefixes: [] } }).map(({ subject }) => subject),
    ...troubled,
  ];
  const descriptions = await tokenDescriptions(
    context,
    caller,
    wanted.flatMap(({ name }) => name ?? []),
  );
  const rows = subjects.rows.map((row) => {
    const description = row.type === 'token' ? descriptions.get(row.name ?? '') : undefined;
    return description ? { ...row, description } : row;
  });
  const isCopied = !['passthrough', 'mirror'].includes(context.phases.catalog?.phase ?? 'passthrough');
  const health =
    isCopied && idOf
      ? healthOf(context.gateway.view, { idOf, mayRead }, await sessionNodes(context))
      : undefined;
  const { run } = report;
  return {
    ...report,
    run: isRevealed ? { ...run, redaction: { ...run.redaction, mode: 'revealed' } } : run,
    subjects: { ...subjects, rows },
    ...(health && { health }),
  };
}

/** The copy has a lock before it has its session. Undefined: that is not so, or Consul does not tell. */
async function sessionNodes({
  gateway,
  consul,
}: PartContext): Promise<ReadonlyMap<string, string> | undefined> {
  const { view, clock } = gateway;
  if (locksBelow(view, '').every(({ session }) => getSession(view, session) !== undefined)) return undefined;
  const read = async (): Promise<ReadonlyMap<string, string> | undefined> => {
    const answer = await consul?.ask({
      method: 'GET',
      path: '/v1/session/list',
      signal: AbortSignal.timeout(waitMs),
    });
    if (answer?.kind !== 'answer' || answer.status !== 200) return undefined;
    return new Map(
      sessionsSchema.parse(JSON.parse(answer.body.toString())).map(({ ID, Node }) => [ID, Node]),
    );
  };
  return inTime(
    clock,
    waitMs,
    read().catch(() => undefined),
  );
}

/** Whether a subject has the name of a service or a node. Addresses, accessor IDs and gateways are in clear in every report. */
function isOfCatalog({ type, name }: Pick<Subject, 'type' | 'name'>): boolean {
  if (name === undefined) return false;
  return type === 'service' || (type === 'host' && isNodeName(name));
}

/** Asks the side that owns the catalog. Undefined: it cannot tell, so no empty response is excused. */
async function unregistered(context: PartContext): Promise<SubjectFacts['isUnregistered'] | undefined> {
  const { view } = context.gateway;
  const phase = context.phases.catalog?.phase;
  const isAbsent = (service: string): boolean => {
    const [instance] = view.liveByIndex(Kind.service, service);
    return instance === undefined;
  };
  if (phase === 'final') return isAbsent;
  const isAbsentAtConsul = await unregisteredAtConsul(context);
  if (phase !== 'cutover') return isAbsentAtConsul;
  // A service that Consul has, and that nobody has deleted at the gateways, was lost by the migration.
  return (service) =>
    isAbsent(service) &&
    (view.deletedIndex(Kind.service, service) > 0 || isAbsentAtConsul?.(service) === true);
}

async function unregisteredAtConsul({
  gateway,
  consul,
}: PartContext): Promise<SubjectFacts['isUnregistered'] | undefined> {
  const names = async (): Promise<ReadonlySet<string> | undefined> => {
    const answer = await consul?.ask({
      method: 'GET',
      path: '/v1/catalog/services',
      signal: AbortSignal.timeout(waitMs),
    });
    if (answer?.kind !== 'answer' || answer.status !== 200) return undefined;
    if (answer.header('x-consul-results-filtered-by-acls') === 'true') return undefined;
    return new Set(
      Object.keys(servicesSchema.parse(JSON.parse(answer.body.toString()))).map((name) => name.toLowerCase()),
    );
  };
  const registered = await inTime(
    gateway.clock,
    waitMs,
    names().catch(() => undefined),
  );
  // Consul always lists itself, unless the migration token may not read services.
  return registered?.has('consul') === true ? (service) => !registered.has(service) : undefined;
}
