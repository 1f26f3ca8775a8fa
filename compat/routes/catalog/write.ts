import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { CatalogRegister } from '../../../src/state/catalog/catalog.ts';
import type { ServiceValue } from '../../../src/state/values.ts';
import {
  checkNodeId,
  decodeCheck,
  decodeNode,
  decodeService,
  isAnyAddress,
  missingServiceName,
  serviceProblems,
  multiError,
  refuseForeign,
} from '../../wire/catalog-decode.ts';
import { GoFields } from '../../wire/go-json.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult, type Write } from '../../wire/http.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import { enterpriseRefusal } from '../../wire/read-options.ts';
import { refusalReply } from '../../wire/refusal-reply.ts';
import { deregisterRefusal, registerRefusal } from './permissions.ts';
import type { RouteContext } from '../context.ts';
import { noPathToDatacenter } from '../datacenter.ts';

const missingNode = failure(500, 'Must provide node');

/** PUT /v1/catalog/register — `?dc=` is ignored; only the body's Datacenter counts. */
export function registerRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const refusal = enterpriseRefusal(request);
  if (refusal !== undefined) return refusal;
  const body = decodeBody(request, 'structs.RegisterRequest');
  if (!body.ok) return body.error;
  const command = decodeRegister(body.value, context.gateway.datacenter);
  if (!command.ok) return command.error;
  const denied = registerRefusal(request.caller, context.view, command.value);
  return denied ?? { kind: 'write', command: command.value, reply: answerTo(request) };
}

/** The fields of a JSON body, or Consul's refusal if it cannot be decoded. */
export function decodeBody(request: ApiRequest, struct: string): Result<GoFields, Reply> {
  const parsed = decodeJsonBody(request.body);
  if (!parsed.ok) return err(undecodable(parsed.error));
  const fields = new GoFields(parsed.value, struct);
  return fields.problem === undefined ? ok(fields) : err(undecodable(fields.problem));
}

export function undecodable(problem: string): Reply {
  return failure(400, `Request decode failed: ${problem}`);
}

/** Decodes and validates a registration, in Consul's order. */
function decodeRegister(fields: GoFields, datacenter: string): Result<CatalogRegister, Reply> {
  const node = decodeNode(fields, 'NodeMeta');
  const skipNodeUpdate = fields.bool('SkipNodeUpdate');
  const wantedDatacenter = fields.string('Datacenter');
  const serviceFields = fields.object('NodeService', 'Service');
  const service = serviceFields && decodeService(serviceFields, node.node);
  const checks = [...fields.array('Checks'), ...(fields.has('Check') ? [fields.raw('Check') ?? null] : [])]
    .filter((value) => value !== null)
    .map((value) => {
      const checkFields = new GoFields(value, 'HealthCheck');
      const check = decodeCheck(checkFields, node.node, true);
      if (checkFields.problem !== undefined) fields.fail(checkFields.problem);
      return check;
    });
  const connect = serviceFields?.object('ServiceConnect', 'Connect');
  const proxy = serviceFields?.object('ConnectProxyConfig', 'Proxy');
  const native = connect?.bool('Native') ?? false;
  const problem = serviceFields?.problem ?? fields.problem;
  if (problem !== undefined) return err(undecodable(problem));
  if (wantedDatacenter !== '' && wantedDatacenter !== datacenter) return err(noPathToDatacenter);
  if (node.node === '') return err(missingNode);
  if (node.address === '' && !skipNodeUpdate) {
    return err(failure(500, 'Must provide address if SkipNodeUpdate is not set'));
  }
  const badId = checkNodeId(node.id);
  if (!badId.ok) return err(failure(500, badId.error));
  if (service !== undefined) {
    if (service.service === '') return err(failure(500, missingServiceName(service)));
    if (isAnyAddress(service.address)) return err(failure(500, 'Invalid service address'));
    const problems = serviceProblems(service, proxy, native);
    if (problems.length > 0) return err(failure(500, multiError(problems)));
  }
  const stray = checks.find((check) => check.node !== node.node);
  if (stray !== undefined) {
    const mismatch = `Node '${stray.node}' for check '${stray.checkId}' doesn't match register request node '${node.node}'`;
    return err(failure(500, mismatch));
  }
  const command = { kind: 'catalog-register', node, skipNodeUpdate, checks } as const;
  return ok(service === undefined ? command : { ...command, service: withUsableWeights(service) });
}

/** An SRV record has 16 bits for a weight. Consul replaces larger ones by the default. */
function withUsableWeights(service: ServiceValue): ServiceValue {
  const { passing, warning } = service.weights;
  return Math.max(passing, warning) > 0xffff ? { ...service, weights: { passing: 1, warning: 1 } } : service;
}

/** PUT /v1/catalog/deregister — `true` also for something unknown. */
export function deregisterRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const refusal = enterpriseRefusal(request);
  if (refusal !== undefined) return refusal;
  const body = decodeBody(request, 'structs.DeregisterRequest');
  if (!body.ok) return body.error;
  const fields = body.value;
  // A node of a peer may have the name of one of this datacenter.
  refuseForeign(fields);
  const node = fields.string('Node');
  const serviceId = fields.string('ServiceID');
  const checkId = fields.string('CheckID');
  const datacenter = fields.string('Datacenter');
  if (fields.problem !== undefined) return undecodable(fields.problem);
  if (datacenter !== '' && datacenter !== context.gateway.datacenter) return noPathToDatacenter;
  if (node === '') return missingNode;
  const command = { kind: 'catalog-deregister', node, serviceId, checkId } as const;
  const denied = deregisterRefusal(request.caller, context.view, command);
  return denied ?? { kind: 'write', command, reply: answerTo(request) };
}

function answerTo({ query }: ApiRequest): Write['reply'] {
  return (outcome) => {
    if (outcome.kind === 'catalog') return json(true, query.has('pretty'));
    if (outcome.kind === 'refused' || outcome.kind === 'not-owned') return refusalReply(outcome);
    return failure(500, `unexpected outcome ${outcome.kind}`);
  };
}
