import * as z from 'zod/mini';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { keySeparator } from '../../src/state/catalog/key.ts';
import { metaProblem, serviceMetaProblem } from '../../src/state/catalog/meta.ts';
import type { CheckValue, NodeValue, ServiceValue } from '../../src/state/values.ts';
import { upgradeAdvice } from '../../src/swim/member.ts';
import { decodeServiceExtra } from '../wire/catalog-extra.ts';
import { GoFields, isJsonObject, parseJson } from '../wire/go-json.ts';
import { listOf, mapOf } from '../wire/first-error.ts';
import { hasMoreValues } from '../wire/json-size.ts';
import type { AttachRequest, HeartbeatRequest, HostState, LeaveRequest } from './protocol.ts';
import { outcomes, requestKinds, timeClassesMs } from '../wire/response-counts.ts';
import { keyProofsMax } from './key-proofs.ts';

// Hosts are not trusted: what one sends is replicated to all gateways and shown to all clients. Unknown fields are dropped.

const text = z.string();
const name = text.check(
  z.refine((each) => each !== '' && !each.includes(keySeparator) && !/\p{Surrogate}/u.test(each)),
);
const texts = z.nullable(mapOf(text));
const count = z.int().check(z.minimum(0));

/** For the settings of a proxy, which are the largest of these objects. */
const extraValuesMax = 20_000;

/** Responses contain this text as it is. */
const jsonObject = text.check(
  z.refine((each) => {
    if (hasMoreValues(Buffer.from(each), extraValuesMax)) return false;
    const parsed = parseJson(each);
    return parsed.ok && isJsonObject(parsed.value);
  }),
);

const node: z.ZodMiniType<NodeValue> = z.object({
  id: z.guid(),
  node: name,
  address: name,
  taggedAddresses: texts,
  meta: texts,
  locality: z.exactOptional(jsonObject),
});

const service: z.ZodMiniType<ServiceValue> = z.object({
  node: text,
  id: name,
  service: name,
  tags: listOf(text),
  address: text,
  taggedAddresses: z.nullable(mapOf(z.object({ address: text, port: z.int() }))),
  port: z.int(),
  meta: texts,
  weights: z.object({ passing: z.int(), warning: z.int() }),
  enableTagOverride: z.boolean(),
  extra: z.pipe(z.union([z.literal(''), jsonObject]), z.transform(usualExtra)),
});

const check: z.ZodMiniType<CheckValue> = z.object({
  node: text,
  checkId: name,
  name: text,
  status: z.enum(['passing', 'warning', 'critical']),
  notes: text,
  output: text,
  serviceId: text,
  serviceName: text,
  serviceTags: listOf(text),
  type: text,
  definition: z.literal(''),
  interval: z.exactOptional(text),
  timeout: z.exactOptional(text),
});

const state = z.object({
  node,
  services: listOf(z.object({ value: service, token: text })),
  checks: listOf(z.object({ value: check, token: text, isOutputDeferred: z.optional(z.literal(true)) })),
});

const attach = z.object({
  datacenter: text,
  generation: count.check(z.minimum(1)),
  token: text,
  state,
  missedMs: count,
  secret: z.optional(text),
  keyProofs: z.optional(z.array(text).check(z.maxLength(keyProofsMax))),
  violatesTls: z.optional(z.boolean()),
  keepsNode: z.optional(z.boolean()),
  home: text.check(z.maxLength(128)),
  reconnect: z.optional(z.object({ ms: count, region: z.optional(text.check(z.maxLength(128))) })),
});

const changes = z.extend(state, { removedServices: listOf(text), removedChecks: listOf(text) });

const responses = z.object({
  kind: z.enum(requestKinds),
  outcome: z.enum(outcomes),
  by: z.literal('agent'),
  fromMs: z.nullable(z.literal(timeClassesMs)),
  count: count.check(z.minimum(1), z.maximum(1e8)),
});

const heartbeat = z.object({
  id: text,
  token: z.optional(text),
  changes: z.optional(changes),
  regions: z.optional(count),
  roundTripMs: z.optional(count),
  hasHomeSeed: z.optional(z.boolean()),
  // Counts with names of a later release must not cost the host its heartbeat.
  // oxlint-disable-next-line promise/valid-params -- this is no promise
  responses: z.catch(z.optional(listOf(responses)), undefined),
});

const leave = z.object({ id: text, isExplicit: z.optional(z.boolean()) });

export function decodeAttach(body: Uint8Array): Result<AttachRequest, string> {
  return decoded(attach, body, (request) => request.state);
}

export function decodeHeartbeat(body: Uint8Array): Result<HeartbeatRequest, string> {
  return decoded(heartbeat, body, (request) => request.changes);
}

export function decodeLeave(body: Uint8Array): Result<LeaveRequest, string> {
  return decoded(leave, body, () => undefined);
}

function decoded<T>(
  schema: z.ZodMiniType<T>,
  body: Uint8Array,
  stateOf: (request: T) => HostState | undefined,
): Result<T, string> {
  let json: unknown;
  try {
    json = JSON.parse(Buffer.from(body).toString());
  } catch {
    // The parser's message could quote a token.
    return err('the body is not JSON');
  }
  const parsed = schema.safeParse(json);
  if (!parsed.success) {
    const field = parsed.error.issues[0]?.path.join('.') || 'the body';
    // Every light agent from release 0.8 on sends this field.
    return err(
      field === 'home' ? `this light agent is too old: ${upgradeAdvice}` : `${field} is missing or invalid`,
    );
  }
  const sent = stateOf(parsed.data);
  const problem = sent && stateProblem(sent);
  return problem === undefined ? ok(parsed.data) : err(problem);
}

/** Permissions are checked on the usual spelling of these fields, so no other one may be stored. */
function usualExtra(extra: string): string {
  const parsed = parseJson(extra);
  return parsed.ok ? decodeServiceExtra(new GoFields(parsed.value, 'structs.NodeService')) : '';
}

function stateProblem({ node: host, services, checks }: HostState): string | undefined {
  if ([...services, ...checks].some(({ value }) => value.node !== host.node))
    return 'a service or check names another node';
  const serviceIds = new Set(services.map(({ value }) => value.id.toLowerCase()));
  const checkIds = new Set(['serfhealth', ...checks.map(({ value }) => value.checkId.toLowerCase())]);
  if (serviceIds.size < services.length || checkIds.size <= checks.length)
    return 'an id is used twice, or a check is named serfHealth';
  // Every agent adds these two.
  const { 'consul-network-segment': _segment, 'consul-version': _version, ...configured } = host.meta ?? {};
  return (
    metaProblem(configured, true) ?? services.map(({ value }) => serviceMetaProblem(value)).find(Boolean)
  );
}
