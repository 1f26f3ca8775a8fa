import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import { compileTemplate, isTemplate } from '../../../compat/prepared-query/template.ts';
import { decodeSourceQuery } from './prepared-query.ts';

/** Why a prepared query of Consul does not do at a gateway what it does at Consul; undefined: it does. */
export function queryRemark(entry: JsonObject): string | undefined {
  const query = decodeSourceQuery(entry);
  if (!query.ok) return `prepared queries that cannot be copied (${query.error})`;
  const { value } = query.value;
  const { service } = value;
  const { SamenessGroup: group } = isJsonObject(entry['Service']) ? entry['Service'] : {};
  const hasPeer = service.failover.targets?.some(({ peer }) => peer !== '') === true;
  if (service.connect)
    return 'prepared queries for the service mesh, which gateways do not have: refused after the cutover';
  if (hasPeer || (typeof group === 'string' && group !== '')) {
    return 'prepared queries that fail over to peers, which gateways do not have: these are skipped';
  }
  const compiled = isTemplate(value) ? compileTemplate(value) : undefined;
  return compiled?.ok === false
    ? `prepared queries with a template that fails at the gateways (${compiled.error})`
    : undefined;
}
