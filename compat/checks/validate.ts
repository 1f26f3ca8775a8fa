import { err, ok, type Result } from '../../src/kernel/result.ts';
import { type CheckDefinition, isEmptyCheck } from './definition.ts';
import { isAlias, isScript } from './probe.ts';
import { isCheckStatus } from './thresholds.ts';

/** The response to a refused registration: status and body, in the words of Consul 1.8.7. */
export type CheckRefusal = { readonly status: 400 | 500; readonly body: string };

export type CheckPolicy = {
  /** `enable_script_checks`: whether scripts may be registered over HTTP. */
  readonly remoteScripts: boolean;
};

/** The error in a definition, without the prefix `Invalid check: ` of both endpoints. */
export function checkProblem(definition: CheckDefinition): string | undefined {
  const { intervalNs, ttlNs } = definition;
  const needsInterval =
    isScript(definition) ||
    definition.http !== '' ||
    definition.tcp !== '' ||
    definition.udp !== '' ||
    definition.grpc !== '' ||
    definition.h2ping !== '' ||
    definition.osService !== '';
  if (intervalNs > 0 && ttlNs > 0) return 'Interval and TTL cannot both be specified';
  if (needsInterval && intervalNs <= 0)
    return 'Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks';
  if (needsInterval && isAlias(definition)) return 'Interval cannot be set for Alias checks';
  if (isAlias(definition) && ttlNs > 0) return 'TTL must be not be set for Alias checks';
  if (!needsInterval && !isAlias(definition) && ttlNs <= 0) return 'TTL must be > 0 for TTL checks';
  if (definition.outputMaxSize < 0) return 'MaxOutputMaxSize must be positive';
  if (definition.failuresBeforeWarning > definition.failuresBeforeCritical) {
    return "FailuresBeforeWarning can't be higher than FailuresBeforeCritical";
  }
  return undefined;
}

/**
 * Refuses scripts over HTTP unless they are enabled. As in Consul they are disabled by default, because they allow
 * remote code execution.
 */
function scriptRefusal(definition: CheckDefinition, policy: CheckPolicy): CheckRefusal | undefined {
  if (!isScript(definition) || policy.remoteScripts) return undefined;
  return {
    status: 500,
    body: "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true",
  };
}

/**
 * Validates the check of `/v1/agent/check/register` in Consul's order, and fills in its id. The caller then checks
 * that its service exists (404 `ServiceID "x" does not exist`).
 */
export function validateCheck(
  definition: CheckDefinition,
  policy: CheckPolicy,
): Result<CheckDefinition, CheckRefusal> {
  if (definition.name === '') return err({ status: 400, body: 'Missing check name' });
  if (definition.status !== '' && !isCheckStatus(definition.status)) {
    return err({ status: 400, body: 'Bad check status' });
  }
  const problem = checkProblem(definition);
  if (problem !== undefined) return err({ status: 400, body: `Invalid check: ${problem}` });
  const refusal = scriptRefusal(definition, policy);
  if (refusal !== undefined) return err(refusal);
  return ok({ ...definition, checkId: definition.checkId || definition.name, isStandalone: true });
}

/**
 * Validates the checks of `/v1/agent/service/register` (`check` is its `Check`, `checks` its `Checks`), and fills in
 * names, service id and ids: `service:<id>`, or `service:<id>:<n>` from 1 if there are several.
 */
export function validateServiceChecks(
  service: { readonly id: string; readonly name: string },
  check: CheckDefinition | undefined,
  checks: readonly CheckDefinition[],
  policy: CheckPolicy,
): Result<readonly CheckDefinition[], CheckRefusal> {
  const given = check === undefined || isEmptyCheck(check) ? checks : [check, ...checks];
  for (const definition of given) {
    const problem = checkProblem(definition);
    if (problem !== undefined) return err({ status: 400, body: `Invalid check: ${problem}` });
  }
  if (given.some(({ status }) => status !== '' && !isCheckStatus(status))) {
    return err({ status: 400, body: "Status for checks must 'passing', 'warning', 'critical'" });
  }
  const refusal = given
    .map((definition) => scriptRefusal(definition, policy))
    .find((one) => one !== undefined);
  if (refusal !== undefined) return err(refusal);
  return ok(
    given.map((definition, position) => ({
      ...definition,
      checkId: definition.checkId || serviceCheckId(service.id, position, given.length),
      name: definition.name || `Service '${service.name}' check`,
      serviceId: service.id,
    })),
  );
}

function serviceCheckId(serviceId: string, position: number, count: number): string {
  return count > 1 ? `service:${serviceId}:${position + 1}` : `service:${serviceId}`;
}

/** The text for an update of a check that is unknown or has no TTL. Consul 1.8.7 does not distinguish them. */
export function noTtlText(checkId: string): string {
  return `CheckID ${JSON.stringify(checkId)} does not have associated TTL`;
}
