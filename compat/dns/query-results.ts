import type { Executed } from '../prepared-query/execution.ts';
import { instanceOf } from '../prepared-query/instances.ts';
import { GoFields, isJsonObject } from '../wire/go-json.ts';
import { decodeJsonBody } from '../wire/json-body.ts';
import { endpointOf } from './dns-catalog.ts';
import type { AskRemote } from './remote-catalog.ts';
import type { QueryResult } from './resolver.ts';

/** What DNS needs of an executed query. */
export function resultOf(executed: Executed): QueryResult {
  if (executed.kind !== 'done') return { kind: executed.kind };
  const { query, instances, datacenter } = executed;
  if (instances.length === 0) return { kind: 'unknown' };
  const endpoints = instances.map(endpointOf);
  return { kind: 'found', service: query.service.service, endpoints, datacenter, ttl: query.dnsTtl };
}

/** Executes a query where its catalog is: in another datacenter, or at Consul. */
export async function executeRemote(ask: AskRemote, query: string, clientIp: string): Promise<QueryResult> {
  const path = `/v1/query/${encodeURIComponent(query)}/execute`;
  const answer = await ask(path, clientIp).catch(() => undefined);
  if (answer?.status === 404) return { kind: 'unknown' };
  if (answer?.status !== 200) return { kind: 'failed' };
  const { body } = answer;
  const parsed = decodeJsonBody(typeof body === 'string' ? new TextEncoder().encode(body) : body);
  const fields = new GoFields(parsed.ok ? parsed.value : null, 'PreparedQueryExecuteResponse');
  const endpoints = fields
    .array('Nodes')
    .filter(isJsonObject)
    .map(instanceOf)
    .filter((instance) => instance !== undefined)
    .map(endpointOf);
  const ttl = fields.object('QueryDNSOptions', 'DNS')?.string('TTL') ?? '';
  const found = {
    service: fields.string('Service'),
    endpoints,
    datacenter: fields.string('Datacenter'),
    ttl,
  };
  if (!parsed.ok || fields.problem !== undefined) return { kind: 'failed' };
  return endpoints.length === 0 ? { kind: 'unknown' } : { kind: 'found', ...found };
}
