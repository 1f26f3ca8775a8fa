import { isIP } from 'node:net';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { keySeparator } from '../../src/state/catalog/key.ts';
import { metaProblem } from '../../src/state/catalog/meta.ts';
import type { ServiceAddress, ServiceValue } from '../../src/state/values.ts';
import { decodeCheckDefinition, type CheckDefinition } from '../checks/definition.ts';
import { isCheckStatus } from '../checks/thresholds.ts';
import { validateCheck, validateServiceChecks, type CheckPolicy } from '../checks/validate.ts';
import { isAnyAddress, refuseForeign, serviceProblems, multiError } from '../wire/catalog-decode.ts';
import { decodeServiceExtra } from '../wire/catalog-extra.ts';
import { GoFields, goKind, isJsonObject, type JsonObject, type JsonValue } from '../wire/go-json.ts';
import { decodePorts, defaultOf } from '../wire/service-ports.ts';

/** A valid service with its checks. */
export interface ServiceRegistration {
  readonly service: Omit<ServiceValue, 'node'>;
  /** With ids, names and service id filled in. */
  readonly checks: readonly CheckDefinition[];
  /** Whether to remove the service's other checks (`?replace-existing-checks`). */
  readonly replaceChecks: boolean;
}

export interface CheckRegistration {
  readonly check: CheckDefinition;
}

export interface RegistrationRefusal {
  readonly status: 400 | 500;
  readonly body: string;
}

/** The source of a definition: the body of an API call, or a configuration file with snake_case names. */
export type RegistrationForm = 'api' | 'config';

/**
 * Decodes and validates a service, in Consul's order and with its texts. Unknown fields are ignored, because newer
 * clients may send them.
 */
export function validateService(
  value: JsonValue,
  form: RegistrationForm,
  policy: CheckPolicy,
): Result<Omit<ServiceRegistration, 'replaceChecks'>, RegistrationRefusal> {
  const decoded = decodeService(value, form);
  if (!decoded.ok) return err(bad(`Request decode failed: ${decoded.error}`));
  const { service, check, checks, sidecar, problem } = decoded.value;
  if (service.service === '') return err(bad('Missing service name'));
  const odd = [service.id, service.service].find((name) => name.includes(keySeparator));
  if (odd !== undefined) return err(bad(oddNameText));
  if (isAnyAddress(service.address)) return err(bad('Invalid service address'));
  const weights = weightsProblem(service.weights);
  if (weights !== undefined) return err(bad(`Invalid Weights: ${weights}`));
  const meta = metaProblem(service.meta ?? {});
  if (meta !== undefined) return err(bad(`Invalid Service Meta: ${meta}`));
  if (problem !== undefined) return err(bad(problem));
  if (sidecar) {
    return err(
      bad('Invalid SidecarService: this gateway has no service mesh; register the proxy as a service'),
    );
  }
  const admitted = validateServiceChecks(
    { id: service.id, name: service.service },
    check && withKnownStatus(check, form),
    checks.map((each) => withKnownStatus(each, form)),
    policy,
  );
  if (!admitted.ok) return err(admitted.error);
  if (admitted.value.some(({ checkId }) => checkId.includes(keySeparator))) return err(bad(oddNameText));
  return ok({ service, checks: admitted.value });
}

/** Decodes and validates a single check. The caller checks that its service exists. */
export function validateCheckBody(
  value: JsonValue,
  form: RegistrationForm,
  policy: CheckPolicy,
): Result<CheckRegistration, RegistrationRefusal> {
  const decoded = decodeCheckDefinition(value, form === 'api' ? 'check' : 'config');
  if (!decoded.ok) return err(bad(`Request decode failed: ${decoded.error}`));
  const admitted = validateCheck(withKnownStatus(decoded.value, form), policy);
  if (!admitted.ok) return err(admitted.error);
  if (admitted.value.checkId.includes(keySeparator)) return err(bad(oddNameText));
  return ok({ check: admitted.value });
}

/** Consul takes any first status from a file, such as "failing". Such a check is not passing until it has run. */
function withKnownStatus(check: CheckDefinition, form: RegistrationForm): CheckDefinition {
  const isKnown = check.status === '' || isCheckStatus(check.status);
  return form === 'api' || isKnown ? check : { ...check, status: 'critical' };
}

/** This character separates the parts of catalog keys. */
const oddNameText = 'Names and IDs must not contain the character U+0001';

function bad(body: string): RegistrationRefusal {
  return { status: 400, body };
}

interface DecodedService {
  readonly service: Omit<ServiceValue, 'node'>;
  readonly check: CheckDefinition | undefined;
  readonly checks: readonly CheckDefinition[];
  /** An error in its ports or mesh settings. */
  readonly problem: string | undefined;
  /** Whether it has Connect.SidecarService. */
  readonly sidecar: boolean;
}

function decodeService(value: JsonValue, form: RegistrationForm): Result<DecodedService, string> {
  if (value !== null && !isJsonObject(value)) {
    return err(`json: cannot unmarshal ${goKind(value)} into Go value of type structs.ServiceDefinition`);
  }
  const source = form === 'config' ? withoutUnderscores(value) : value;
  const fields = new GoFields(source, '');
  refuseForeign(fields);
  const name = fields.string('Name');
  const address = fields.string('Address');
  const port = fields.int('Port');
  const tagged = {
    ...decodeAddresses(fields),
    ...automaticAddresses(fields, address, port || defaultOf(decodePorts(fields))),
  };
  const checkForm = form === 'api' ? 'service-check' : 'config';
  const check = decodeChecks(fields, fields.has('Check') ? [fields.raw('Check') ?? null] : [], checkForm)[0];
  const checks = decodeChecks(fields, fields.array('Checks'), checkForm);
  const service: Omit<ServiceValue, 'node'> = {
    id: fields.string('ID') || name,
    service: name,
    tags: fields.strings('Tags'),
    address,
    taggedAddresses: Object.keys(tagged).length === 0 ? null : tagged,
    port,
    meta: fields.has('Meta') ? nonEmpty(fields.stringMap('Meta')) : null,
    weights: decodeWeights(fields),
    enableTagOverride: [fields.bool('EnableTagOverride'), fields.bool('enable_tag_override')].includes(true),
    extra: decodeServiceExtra(fields),
  };
  const connect = fields.object('structs.ServiceConnect', 'Connect');
  if (connect?.problem !== undefined) fields.fail(connect.problem);
  const sidecar = connect?.has('SidecarService', 'sidecar_service') ?? false;
  const proxy = fields.object('structs.ConnectProxyConfig', 'Proxy');
  const problems = serviceProblems({ ...service, node: '' }, proxy, connect?.bool('Native') ?? false);
  const problem = problems.length === 0 ? undefined : multiError(problems);
  if (fields.problem !== undefined) return err(fields.problem);
  return ok({ service, check, checks, sidecar, problem });
}

function withoutUnderscores(value: JsonObject | null): JsonObject | null {
  if (value === null) return null;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name.replaceAll('_', ''), item]));
}

function nonEmpty(meta: Readonly<Record<string, string>>): Readonly<Record<string, string>> | null {
  return Object.keys(meta).length === 0 ? null : meta;
}

function decodeChecks(
  fields: GoFields,
  values: readonly JsonValue[],
  form: 'service-check' | 'config',
): readonly CheckDefinition[] {
  const checks: CheckDefinition[] = [];
  for (const value of values) {
    const decoded = decodeCheckDefinition(value, form);
    if (decoded.ok) checks.push(decoded.value);
    else fields.fail(decoded.error);
  }
  return checks;
}

function decodeAddresses(fields: GoFields): Record<string, ServiceAddress> {
  const addresses: Record<string, ServiceAddress> = {};
  const raw = fields.raw('TaggedAddresses', 'tagged_addresses');
  if (raw === undefined) return addresses;
  if (!isJsonObject(raw)) {
    fields.fail(
      `json: cannot unmarshal ${goKind(raw)} into Go struct field .TaggedAddresses of type map[string]structs.ServiceAddress`,
    );
    return addresses;
  }
  for (const [tag, value] of Object.entries(raw)) {
    const entry = new GoFields(value, 'ServiceAddress');
    addresses[tag] = { address: entry.string('Address'), port: entry.int('Port') };
    if (entry.problem !== undefined) fields.fail(entry.problem);
  }
  return addresses;
}

/** An IP address also appears as tagged address of its family, unless the registration gives another one. */
function automaticAddresses(fields: GoFields, address: string, port: number): Record<string, ServiceAddress> {
  const version = isIP(address);
  // Go's net.ParseIP refuses a zone, as in fe80::1%eth0.
  if (version === 0 || address.includes('%')) return {};
  const given = decodeAddresses(fields);
  const automatic: Record<string, ServiceAddress> = {};
  for (const tag of [`lan_ipv${version}`, `wan_ipv${version}`])
    automatic[tag] = given[tag] ?? { address, port };
  return automatic;
}

function decodeWeights(fields: GoFields): ServiceValue['weights'] {
  const weights = fields.object('Weights', 'Weights');
  if (weights === undefined) return { passing: 1, warning: 1 };
  const decoded = { passing: weights.int('Passing'), warning: weights.int('Warning') };
  if (weights.problem !== undefined) fields.fail(weights.problem);
  return decoded;
}

const weightMax = 65_535;

function weightsProblem({ passing, warning }: ServiceValue['weights']): string | undefined {
  if (passing < 1) return 'Passing must be greater than 0';
  if (warning < 0) return 'Warning must be greater or equal than 0';
  if (passing > weightMax || warning > weightMax) return 'DNS Weight must be between 0 and 65535';
  return undefined;
}
