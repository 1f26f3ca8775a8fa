import { count } from '../../../compat/text/format.ts';
import type { Judged } from '../judge-metric.ts';
import type { Report } from '../model.ts';
import type { Health } from './health-model.ts';
import type { SubjectChanges } from './subject-metrics.ts';
import { subjectsText, type Named } from './subject-text.ts';
import { timeText } from '../number-text.ts';

// A host that is down sends no request, so no count shows it. The catalog's health does.

type Host = Health['failedHosts'][number];
type Instance = Health['criticalInstances'][number];
type Placed = Pick<Instance, 'host' | 'service'> & { readonly since?: string };

/** For this long a critical instance may be one that a deploy restarts. */
const deployMsMax = 60_000;
const locksShown = 3;

export function healthChangesOf(a: Report, b: Report): SubjectChanges {
  if (b.health === undefined) return { metrics: [], harmed: [], listed: [] };
  const { failedHosts, criticalInstances, warningInstances = [], locks, omitted } = b.health;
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
  const warned = new Set(before.warningInstances?.map(({ id }) => id));
  const warning = warningInstances.filter(
    (each) =>
      isNew(each) && !warned.has(each.id) && (before.warningInstances || each.since > a.run.finishedAt),
  );
  const gone = Map.groupBy(lostServices(a, b), (each) => each.verdict);
  const lost = gone.get('harm') ?? [];
  const lasting = warning.filter((each) => !isDeploy(each));
  const harms = [
    ['instances', 'Critical instances', critical, 'a check fails (see `/v1/health/state/critical`)'],
    ['warnings', 'No longer passing', lasting, 'a check warns (`/v1/health/state/warning` has its output)'],
    ['services', 'Lost services', lost, "the host's light agent lacks a definition that Consul's agent had"],
  ] as const;
  const services = servicesOf(harms.flatMap(([, , rows]) => rows.map(({ service }) => service)));
  const downHost = "a host is down or cut off, or its agent has stopped (see that host's log)";
  const inMaintenance = ({ isInMaintenance }: Host | Instance): boolean => isInMaintenance;
  return {
    metrics: [
      ...(failed.length === 0 ? [] : [worse('hosts', 'Failed hosts', textOf(failed), downHost)]),
      ...harms.flatMap(([name, title, rows, cause]) =>
        rows.length === 0 ? [] : worse(name, title, instancesText(rows), cause),
      ),
    ],
    harmed: [...hostsOf(failed), ...services].map((each) => ({ ...each, kind: 'health' })),
    listed: [
      ...lines('In maintenance', hosts.filter(inMaintenance), textOf),
      ...lines('In maintenance', instances.filter(inMaintenance), instancesText),
      ...lines('Just failed, as in a deploy', [...unplanned, ...warning].filter(isDeploy), instancesText),
      ...lines('No longer registered', gone.get('listed') ?? [], instancesText),
      ...(before.hosts && b.health.hosts ? [] : ['Not seen: which services each host has lost.']),
      ...(omitted === 0 ? [] : [`Not seen: ${count(omitted)} older failures of hosts and instances.`]),
    ],
  };
}

export function failedHostTexts({ health }: Report): readonly string[] {
  const failed = health?.failedHosts.filter((each) => !each.isInMaintenance) ?? [];
  return lines('Failed hosts', failed, (hosts) => hostsText(hosts, health?.locks ?? []));
}

/**
 * A service that now runs on fewer hosts is harmed if it went with a swap, or if no client can have deregistered it. But an agent
 * removes an instance with a critical check by itself, after `DeregisterCriticalServiceAfter`.
 */
function lostServices(a: Report, b: Report): readonly (Placed & { readonly verdict: 'harm' | 'listed' })[] {
  const [before, after] = [a.health?.hosts ?? [], b.health?.hosts ?? []];
  const [were, are] = [before, after].map((all) =>
    Map.groupBy(
      all.flatMap((each) => each.services),
      ({ id }) => id,
    ),
  );
  const earlier = new Map(before.map(({ host, services }) => [host.id, services]));
  const askers = new Set(b.subjects?.rows.filter(({ counts }) => counts['agent:ok']).map(({ id }) => id));
  const critical = Map.groupBy(
    a.health?.criticalInstances.filter((each) => each.hasCriticalCheck === true && !each.isInMaintenance) ??
      [],
    ({ host, service }) => `${host.id} ${service.id}`,
  );
  return after.flatMap(({ host, services, swappedAt }) => {
    const isUnasked = swappedAt !== undefined && (swappedAt > a.run.finishedAt || !askers.has(host.id));
    const kept = new Set(services.map(({ id }) => id));
    return (earlier.get(host.id) ?? [])
      .filter(({ id }) => !kept.has(id))
      .map((service) => {
        const hostsBefore = were?.get(service.id)?.length ?? 0;
        const isRarer = (are?.get(service.id)?.length ?? 0) < hostsBefore;
        // A report does not count the instances of a host. Each other host of the service had at least one.
        const failing = critical.get(`${host.id} ${service.id}`) ?? [];
        const wereAllCritical = failing.some(({ of }) => failing.length >= of - (hostsBefore - 1));
        return { host, service, verdict: isUnasked && isRarer && !wereAllCritical ? 'harm' : 'listed' };
      });
  });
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
  return `${subjectsText(hostsOf(hosts))}${parts.length === 0 ? '' : `, with ${parts.join(' and ')}`}${sinceText(hosts)}`;
}

function instancesText(instances: readonly Placed[]): string {
  const services = servicesOf(instances.map(({ service }) => service));
  return `${subjectsText(services)} on ${subjectsText(hostsOf(instances))}${sinceText(instances)}`;
}

/** The latest failure comes first in a report. */
function sinceText(rows: readonly (Host | Placed)[]): string {
  const since = rows.at(-1)?.since;
  return since === undefined ? '' : `, since ${timeText(since)} UTC`;
}

function hostsOf(rows: readonly (Host | Placed)[]): readonly Named[] {
  return [...new Map(rows.map(({ host }) => [host.id, { type: 'host', ...host }])).values()];
}

function servicesOf(all: Host['services']): readonly Named[] {
  return [...new Map(all.map((each) => [each.id, { type: 'service', ...each }])).values()];
}
