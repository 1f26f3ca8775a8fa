import { ok } from '../../src/kernel/result.ts';
import { metaProblem } from '../../src/state/catalog/meta.ts';
import type { Row } from '../../src/state/store.ts';
import type { PreparedQueryValue, ServiceQuery } from '../../src/state/values.ts';
import { renderStringMap } from '../wire/catalog-json.ts';
import { parseGoDuration } from '../wire/go-duration.ts';
import { GoFields, renderJson } from '../wire/go-json.ts';
import { compileTemplate, isTemplate } from './template.ts';

/** Stands in responses for a token that the caller may not see. */
export const hiddenToken = '<hidden>';

/** Reads the body of a query. An error of its form is left in `problem` of the fields. */
export function decodeDefinition(fields: GoFields, id: string): PreparedQueryValue {
  const template = part(fields, 'QueryTemplateOptions', 'Template');
  const service = part(fields, 'ServiceQuery', 'Service');
  const dns = part(fields, 'QueryDNSOptions', 'DNS');
  const decoded = {
    id,
    name: fields.string('Name'),
    session: fields.string('Session'),
    token: fields.string('Token'),
    template: {
      type: template.string('Type'),
      regexp: template.string('Regexp'),
      removeEmptyTags: template.bool('RemoveEmptyTags'),
    },
    service: decodeService(service),
    dnsTtl: dns.string('TTL'),
  };
  for (const { problem } of [template, service, dns]) if (problem !== undefined) fields.fail(problem);
  return decoded;
}

function decodeService(fields: GoFields): ServiceQuery {
  const failover = part(fields, 'QueryFailoverOptions', 'Failover');
  const targets = failover.array('Targets').map((value) => {
    const target = new GoFields(value, 'QueryFailoverTarget');
    const decoded = { datacenter: target.string('Datacenter'), peer: target.string('Peer') };
    if (target.problem !== undefined) fields.fail(target.problem);
    return decoded;
  });
  const strings = (from: GoFields, name: string): readonly string[] | null =>
    from.has(name) ? from.strings(name) : null;
  const map = (name: string): ServiceQuery['nodeMeta'] => (fields.has(name) ? fields.stringMap(name) : null);
  const decoded = {
    service: fields.string('Service'),
    failover: {
      nearestN: failover.int('NearestN'),
      datacenters: strings(failover, 'Datacenters'),
      targets: failover.has('Targets') ? targets : null,
    },
    onlyPassing: fields.bool('OnlyPassing'),
    ignoreCheckIds: strings(fields, 'IgnoreCheckIDs'),
    near: fields.string('Near'),
    tags: strings(fields, 'Tags'),
    nodeMeta: map('NodeMeta'),
    serviceMeta: map('ServiceMeta'),
    connect: fields.bool('Connect'),
  };
  if (failover.problem !== undefined) fields.fail(failover.problem);
  return decoded;
}

function part(fields: GoFields, struct: string, name: string): GoFields {
  return fields.object(struct, name) ?? new GoFields(null, struct);
}

/** Why a query is refused, in Consul's words and order; undefined when it is valid. */
export function definitionProblem(query: PreparedQueryValue): string | undefined {
  const problem = valueProblem(query);
  if (problem !== undefined) return `Invalid prepared query: ${problem}`;
  const compiled = isTemplate(query) ? compileTemplate(query) : ok(undefined);
  return compiled.ok ? undefined : `failed compiling template: ${compiled.error}`;
}

function valueProblem(query: PreparedQueryValue): string | undefined {
  const { service, token } = query;
  if (query.name === '' && !isTemplate(query) && query.session === '') return 'Must be bound to a session';
  if (token === hiddenToken) {
    return `Bad Token '${token}', it looks like a query definition with a redacted token was submitted`;
  }
  if (service.service === '') return 'Must provide a Service name to query';
  const { nearestN, datacenters, targets } = service.failover;
  if (nearestN < 0) return `Bad NearestN '${nearestN}', must be >= 0`;
  if ((nearestN !== 0 || (datacenters ?? []).length > 0) && (targets ?? []).length > 0) {
    return 'Targets cannot be populated with NearestN or Datacenters';
  }
  const badMeta = metaProblem(service.nodeMeta ?? {}, true);
  return badMeta ?? meshProblem(service) ?? ttlProblem(query.dnsTtl);
}

/** What a query asks of features that gateways do not have. */
export function meshProblem({ connect, failover }: ServiceQuery): string | undefined {
  if (connect) return 'Connect needs the service mesh, which gateways do not have';
  const peer = failover.targets?.find((target) => target.peer !== '')?.peer;
  return peer === undefined
    ? undefined
    : `the failover target '${peer}' is a peer, and gateways have no peering: name its datacenter`;
}

function ttlProblem(ttl: string): string | undefined {
  if (ttl === '') return undefined;
  const parsed = parseGoDuration(ttl);
  if (!parsed.ok) return `Bad DNS TTL '${ttl}': ${parsed.error}`;
  return parsed.value < 0 ? `DNS TTL '${parsed.value}', must be >=0` : undefined;
}

/**
 * A query as JSON. An `answer` has all fields of a current Consul. The `portable` form leaves out empty fields that Consul 1.8
 * would refuse. Digests are made of that form, so it must not change.
 */
export function renderDefinition(
  query: PreparedQueryValue,
  row: Pick<Row, 'createIndex' | 'modifyIndex'>,
  form: 'answer' | 'portable' = 'portable',
): string {
  const isAnswer = form === 'answer';
  const { template, service } = query;
  const { nearestN, datacenters, targets } = service.failover;
  const shown = {
    ID: query.id,
    Name: query.name,
    Session: query.session,
    Token: query.token,
    Template: { Type: template.type, Regexp: template.regexp, RemoveEmptyTags: template.removeEmptyTags },
  };
  const head = {
    Service: service.service,
    SamenessGroup: isAnswer ? '' : undefined,
    Failover: {
      NearestN: nearestN,
      Datacenters: datacenters,
      Targets:
        targets?.map(({ datacenter, peer }) => ({ Peer: peer, Datacenter: datacenter })) ??
        (isAnswer ? null : undefined),
    },
    OnlyPassing: service.onlyPassing,
    IgnoreCheckIDs: service.ignoreCheckIds,
    Near: service.near,
    Tags: service.tags,
  };
  // Names in maps may look like numbers, which JSON.stringify would put first.
  return (
    `${renderJson(shown).slice(0, -1)},"Service":${renderJson(head).slice(0, -1)},` +
    `"NodeMeta":${renderStringMap(service.nodeMeta)},"ServiceMeta":${renderStringMap(service.serviceMeta)},` +
    `"Connect":${service.connect}${isAnswer ? ',"Peer":""' : ''}},"DNS":${renderJson({ TTL: query.dnsTtl })},` +
    `"CreateIndex":${row.createIndex},"ModifyIndex":${row.modifyIndex}}`
  );
}
