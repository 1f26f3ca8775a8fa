import { Resolver } from 'node:dns/promises';
import { send, type Site } from './site.ts';

/** What the comparison leaves out. Each is a row of docs/light-agents.md, which begins with `row`. */
export const allowed = {
  indexes: { row: 'indexes', fields: ['CreateIndex', 'ModifyIndex', 'LTime'] },
  schedule: { row: '`Interval` and `Timeout` of a check', fields: ['Interval', 'Timeout'] },
  version: { row: 'the version', fields: ['consul-version'] },
  mark: { row: 'the check `grapevine-health`', fields: [] },
  events: { row: 'events', fields: [] },
  restart: { row: 'checks after a restart', fields: [] },
};

const ignored = new Set<string>(Object.values(allowed).flatMap(({ fields }) => fields));

const health = ['/v1/health/service/web', '/v1/health/service/job', '/v1/health/node/web-1'];
const onHost = [
  ...health,
  '/v1/agent/services',
  '/v1/agent/checks',
  '/v1/catalog/node/web-1',
  '/v1/catalog/service/web',
  '/v1/event/list',
  '/v1/kv/app/?recurse',
  '/v1/kv/secret',
  '/v1/session/node/web-1',
];

export async function read(url: string, paths: readonly string[]): Promise<object> {
  const responses = paths.map(async (path) => {
    const [status, body] = await send('GET', url + path);
    return [path, status === 200 ? body : status] as const;
  });
  return Object.fromEntries(await Promise.all(responses));
}

/** All that programs see of a host, on it and elsewhere. */
export async function viewOf(site: Site, isFinal: boolean): Promise<object> {
  const resolver = new Resolver();
  resolver.setServers([site.dnsAddress]);
  const names = ['web.service', 'job.service', 'web-1.node'];
  return {
    onHost: await read(site.url, onHost),
    atBalancer: await read(site.balancer, health),
    atConsul: isFinal || (await read(site.consulUrl, health)),
    dns: await Promise.all(
      names.map((name) =>
        resolver.resolve4(`${name}.consul`).catch(({ code }: NodeJS.ErrnoException) => code),
      ),
    ),
    keyRuns: site.runs.get('key'),
    events: site.runs.get('event')?.flat().filter(Boolean),
    // Changes in quick succession may run these handlers once or several times.
    lastRuns: ['keyprefix', 'service', 'checks'].map((type) => site.runs.get(type)?.at(-1)),
  };
}

/** What the programs on a server see. The gateway takes its watches over by running each once more, except those of events. */
export async function serverViewOf(site: Site): Promise<object> {
  const values = site.runs.get('key')?.map((run) => (run as { Value?: string } | null)?.Value) ?? [];
  return {
    onHost: await read(
      site.url,
      // A server has the service `consul` and the gateways' sessions, and a restart of Consul empties only its own list of events.
      onHost.filter((path) => !/catalog\/node|session|event/.test(path)),
    ),
    keyValues: values.filter((value, at) => value !== undefined && value !== values[at - 1]),
    events: site.runs.get('event')?.flat().filter(Boolean),
    lastRuns: ['keyprefix', 'service', 'checks'].map((type) => site.runs.get(type)?.at(-1)),
  };
}

/** The events that a handler would miss if it skipped each whose `LTime` is not above that of the one before. */
export function skippedEvents(site: Site): readonly unknown[] {
  const all = (site.runs.get('event')?.flat().filter(Boolean) ?? []) as { ID: string; LTime: number }[];
  const events = [...new Map(all.map((event) => [event.ID, event])).values()];
  return events.filter(({ LTime }, at) => LTime <= (events[at - 1]?.LTime ?? 0));
}

/** Where `actual` differs from what Consul has shown. It may have more fields, as a later version of Consul does. */
export function differences(expected: unknown, actual: unknown, path = ''): readonly string[] {
  const [a, b] = [comparable(expected), comparable(actual)];
  if (a === b) return [];
  const isMap = /(agent\/services|agent\/checks|Services)$/.test(path);
  if (
    !isObject(a) ||
    !isObject(b) ||
    ((Array.isArray(a) || isMap) && Object.keys(a).length !== Object.keys(b).length)
  )
    return [`${path}: ${JSON.stringify(b)}, and with Consul's agent ${JSON.stringify(a)}`];
  return Object.keys(a)
    .filter((name) => !ignored.has(name))
    .flatMap((name) => differences(a[name], b[name], `${path} ${name}`));
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

/** The two sites have other ids, ports and addresses, and versions of Consul write an empty value in several ways. */
function comparable(value: unknown): unknown {
  if (
    !value ||
    value === '0s' ||
    (isObject(value) &&
      Object.entries(value).every(([name, each]) => ignored.has(name) || comparable(each) === undefined))
  )
    return undefined;
  if (typeof value === 'string')
    return value
      .replace(/^[\da-f-]{36}$/, 'ID')
      .replace(/:\d+\/health/, '/health')
      .replace(/^127\.(?!0\.0\.)[\d.]+$/, 'SITE');
  return Array.isArray(value)
    ? value.filter((each) => !isObject(each) || each['CheckID'] !== 'grapevine-health')
    : value;
}
