import { count } from '../../../compat/text/format.ts';
import type { Judged } from '../judge-metric.ts';
import type { Report } from '../model.ts';
import type { Health } from './health-model.ts';
import type { SubjectChanges } from './subject-metrics.ts';
import { subjectsText, type Named } from './subject-text.ts';

// A host that is down sends no request, so no count shows it. The catalog's health does.

type Host = Health['failedHosts'][number];
type Instance = Health['criticalInstances'][number];

/** For so long a critical instance may be one that a deploy restarts. */
const deployMsMax = 60_000;
const locksShown = 3;

export function healthChangesOf(a: Report, b: Report): SubjectChanges {
  if (b.health === undefined) return { metrics: [], harmed: [], listed: [] };
  const { failedHosts, criticalInstances, locks, omitted } = b.health;
  const before = a.run.redaction.secretId === b.run.redaction.secretId ? a.health : undefined;
  const textOf = (hosts: readonly Host[]): string => hostsText(hosts, [...(before?.locks ?? []), ...locks]);
  if (before === undefined) {
    const title = 'Not compared, because the first report lacks their health';
    const listed = [...lines(title, failedHosts, textOf), ...lines(title, criticalInstances, instancesText)];
    return { metrics: [], harmed: [], listed };
  }
  const known = new Set([
    ...before.failedHosts.map(({ host }) => host.id),
    ...before.criticalInstances.map(({ id }) => id),
  ]);
  const isNew = (each: Host | Instance): boolean =>
    !known.has(each.host.id) &&
    !('id' in each && known.has(each.id)) &&
    (before.omitted === 0 || each.since > a.run.finishedAt);
  const isDeploy = ({ since, registeredAt, passing, of }: Instance): boolean =>
    Date.parse(b.run.finishedAt) - Date.parse(since) <= deployMsMax &&
    (2 * passing > of || registeredAt > a.run.finishedAt);
  const [hosts, instances] = [failedHosts.filter(isNew), criticalInstances.filter(isNew)];
  const failed = hosts.filter((each) => !each.isInMaintenance);
  const unplanned = instances.filter((each) => !each.isInMaintenance);
  const critical = unplanned.filter((each) => !isDeploy(each));
  const downHost = "a host is down or cut off, or its agent has stopped (see that host's log)";
  const failingCheck = 'a check fails (`/v1/health/state/critical` has its output)';
  const inMaintenance = ({ isInMaintenance }: Host | Instance): boolean => isInMaintenance;
  return {
    metrics: [
      ...(failed.length === 0 ? [] : [worse('hosts', 'Failed hosts', textOf(failed), downHost)]),
      ...(critical.length === 0
        ? []
        : [worse('instances', 'Critical instances', instancesText(critical), failingCheck)]),
    ],
    harmed: [...hostsOf(failed), ...servicesOf(critical.map(({ service }) => service))].map((each) => ({
      ...each,
      kind: 'health',
    })),
    listed: [
      ...lines('In maintenance', hosts.filter(inMaintenance), textOf),
      ...lines('In maintenance', instances.filter(inMaintenance), instancesText),
      ...lines('Just failed, as in a deploy', unplanned.filter(isDeploy), instancesText),
      ...(omitted === 0 ? [] : [`Not seen: ${count(omitted)} older failures of hosts and instances.`]),
    ],
  };
}

function lines<T>(
  title: string,
  rows: readonly T[],
  textOf: (rows: readonly T[]) => string,
): readonly string[] {
  return rows.length === 0 ? [] : [`${title}: ${textOf(rows)}.`];
}

function worse(name: string, title: string, change: string, cause: string): Judged {
  return { name: `health:${name}`, title, verdict: 'worse', a: 'healthy', b: change, change, cause };
}

/** `host web-1, with service billing and the lock of locks/leader, since 2026-03-02 14:02:11 UTC`. */
function hostsText(hosts: readonly Host[], locks: Health['locks']): string {
  const ids = new Set(hosts.map(({ host }) => host.id));
  const keys = [...new Set(locks.flatMap(({ host, key }) => (ids.has(host) ? key : [])))];
  const more = keys.length > locksShown ? ` and ${count(keys.length - locksShown)} more` : '';
  const parts = [
    subjectsText(servicesOf(hosts.flatMap(({ services }) => services))),
    keys.length > 0 &&
      `the ${keys.length === 1 ? 'lock' : 'locks'} of ${keys.slice(0, locksShown).join(', ')}${more}`,
  ].filter(Boolean);
  return `${subjectsText(hostsOf(hosts))}${parts.length === 0 ? '' : `, with ${parts.join(' and ')}`}, ${sinceText(hosts)}`;
}

function instancesText(instances: readonly Instance[]): string {
  const services = servicesOf(instances.map(({ service }) => service));
  return `${subjectsText(services)} on ${subjectsText(hostsOf(instances))}, ${sinceText(instances)}`;
}

/** The latest failure comes first in a report. */
function sinceText(rows: readonly (Host | Instance)[]): string {
  return `since ${rows.at(-1)?.since.slice(0, 19).replace('T', ' ')} UTC`;
}

function hostsOf(rows: readonly (Host | Instance)[]): readonly Named[] {
  return [...new Map(rows.map(({ host }) => [host.id, { type: 'host', ...host }])).values()];
}

function servicesOf(all: Host['services']): readonly Named[] {
  return [...new Map(all.map((each) => [each.id, { type: 'service', ...each }])).values()];
}
