import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { JsonObject } from '../wire/go-json.ts';
import { missingService } from './error-texts.ts';
import {
  validateCheckBody,
  validateService,
  type CheckRegistration,
  type RegistrationRefusal,
  type ServiceRegistration,
} from './registration.ts';

/** The parts of the configuration that concern services and checks. */
export type DefinitionsConfig = Pick<AgentConfig, 'services' | 'checkDefinitions' | 'checks'>;

/** Valid services and checks from the configuration. A check may still name an unknown service. */
export interface Definitions {
  readonly services: readonly (Omit<ServiceRegistration, 'replaceChecks'> & WithToken)[];
  readonly checks: readonly (CheckRegistration & WithToken)[];
}

/** `token`: the secret that a definition names; '': none. */
interface WithToken {
  readonly token: string;
}

/** Decodes and validates the definitions in the configuration. The error names the service or check. */
export function readDefinitions(config: DefinitionsConfig): Result<Definitions, string> {
  const policy = { remoteScripts: config.checks.enableScriptChecks || config.checks.enableLocalScriptChecks };
  const services: Definitions['services'][number][] = [];
  for (const value of config.services) {
    const admitted = validateService(value, 'config', policy);
    if (!admitted.ok) return err(`Failed to register service ${nameOf(value)}: ${textOf(admitted.error)}`);
    services.push({ ...admitted.value, token: tokenOf(value) });
  }
  const checks: Definitions['checks'][number][] = [];
  for (const value of config.checkDefinitions) {
    const admitted = validateCheckBody(value, 'config', policy);
    if (!admitted.ok) return err(`Failed to register check ${nameOf(value)}: ${textOf(admitted.error)}`);
    checks.push({ ...admitted.value, token: tokenOf(value) });
  }
  return ok({ services, checks });
}

function tokenOf(value: JsonObject): string {
  const token = value['token'] ?? value['Token'];
  return typeof token === 'string' ? token : '';
}

function nameOf(value: JsonObject): string {
  return JSON.stringify(value['id'] ?? value['name'] ?? '');
}

function textOf(refusal: RegistrationRefusal): string {
  return refusal.body.startsWith('Scripts are disabled')
    ? "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or 'enable_local_script_checks' to true"
    : refusal.body.replace(/^Request decode failed: /, '');
}

/** The error for a check whose service is neither configured nor registered over HTTP. */
export function checkWithoutService(
  { services, checks }: Definitions,
  isRegistered: (id: string) => boolean,
): string | undefined {
  const given = new Set(['', ...services.map(({ service }) => service.id)]);
  const check = checks.find(
    ({ check: { serviceId } }) => !given.has(serviceId) && !isRegistered(serviceId),
  )?.check;
  return (
    check && `Failed to register check ${JSON.stringify(check.checkId)}: ${missingService(check.serviceId)}`
  );
}
