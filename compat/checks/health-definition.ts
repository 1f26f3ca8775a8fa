import { err, ok, type Result } from '../../src/kernel/result.ts';
import { formatGoDuration, type Nanoseconds } from '../wire/go-duration.ts';
import { GoFields, type JsonObject, type JsonValue } from '../wire/go-json.ts';
import { type CheckDefinition, decodeCheckDefinition, emptyCheck, isZero } from './definition.ts';
import { checkType } from './probe.ts';

/**
 * The `Definition` of a health check in the catalog. External monitors register it to describe how to run the check.
 * For the checks of an agent it is `{}` (observed on 1.8.7).
 */
export type HealthDefinition = Omit<
  CheckDefinition,
  'checkId' | 'name' | 'notes' | 'status' | 'serviceId'
> & {
  /** As it was given. An agent's check has TLS by default, but the catalog shows only what is said. */
  readonly h2pingUseTls?: boolean;
};

/** Decodes a `Definition` in `/v1/catalog/register` and `/v1/txn`. The error is Go's text. */
export function decodeHealthDefinition(value: JsonValue): Result<HealthDefinition, string> {
  const decoded = decodeCheckDefinition(value, 'catalog');
  if (!decoded.ok) return err(decoded.error);
  const h2pingUseTls = new GoFields(value, '').bool('H2PingUseTLS', 'h2ping_use_tls');
  return ok({ ...withoutIdentity(decoded.value), ...(h2pingUseTls && { h2pingUseTls }) });
}

function withoutIdentity(definition: CheckDefinition): HealthDefinition {
  const {
    checkId: _id,
    name: _name,
    notes: _notes,
    status: _status,
    serviceId: _service,
    ...rest
  } = definition;
  return rest;
}

/** Fields that are written first and as text. The others follow in Go's order. Zero values are left out. */
const durationNames: readonly (readonly [keyof HealthDefinition, string])[] = [
  ['intervalNs', 'Interval'],
  ['timeoutNs', 'Timeout'],
  ['deregisterCriticalServiceAfterNs', 'DeregisterCriticalServiceAfter'],
];

const plainNames: readonly (readonly [keyof HealthDefinition, string])[] = [
  ['http', 'HTTP'],
  ['tlsServerName', 'TLSServerName'],
  ['tlsSkipVerify', 'TLSSkipVerify'],
  ['header', 'Header'],
  ['method', 'Method'],
  ['body', 'Body'],
  ['disableRedirects', 'DisableRedirects'],
  ['tcp', 'TCP'],
  ['tcpUseTls', 'TCPUseTLS'],
  ['udp', 'UDP'],
  ['h2ping', 'H2PING'],
  ['osService', 'OSService'],
  ['h2pingUseTls', 'H2PingUseTLS'],
  ['sessionName', 'SessionName'],
  ['outputMaxSize', 'OutputMaxSize'],
  ['args', 'ScriptArgs'],
  ['dockerContainerId', 'DockerContainerID'],
  ['shell', 'Shell'],
  ['grpc', 'GRPC'],
  ['grpcUseTls', 'GRPCUseTLS'],
  ['aliasNode', 'AliasNode'],
  ['aliasService', 'AliasService'],
  ['ttlNs', 'TTL'],
];

/** The JSON of a `Definition`: `{"Interval":"10s","HTTP":"http://…"}`, or `{}`. */
export function renderHealthDefinition(definition: HealthDefinition): JsonObject {
  const shown: Record<string, JsonValue> = {};
  for (const [field, name] of durationNames) {
    const value = definition[field] as Nanoseconds;
    if (value !== 0) shown[name] = formatGoDuration(value);
  }
  for (const [field, name] of plainNames) {
    const value = definition[field];
    if (value !== undefined && !isZero(value)) shown[name] = value;
  }
  return shown;
}

/** The `Type` that the catalog shows for a check with this definition; '' if the definition is empty. */
export function healthDefinitionType(definition: HealthDefinition): string {
  return checkType({ ...emptyCheck, ...definition });
}
