import { readDefinitions } from '../../compat/agent/configured-definitions.ts';
import { firstResult, type LocalCheck, type LocalService } from '../../compat/agent/local-entries.ts';
import { outputBytesMaxDefault } from '../../compat/checks/bounded-output.ts';
import { systemProbes } from '../../compat/checks/check-runner.ts';
import type { CheckDefinition } from '../../compat/checks/definition.ts';
import type { CheckResult } from '../../compat/checks/output-throttle.ts';
import { checkKind } from '../../compat/checks/probe.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { readCheckTls } from '../../compat/connections/tls-files.ts';
import { Slots } from '../../src/kernel/slots.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { Registrations } from './consul-files.ts';

/** Results of checks, by id. */
export type Results = ReadonlyMap<string, CheckResult>;

const probesAtOnce = 32;

/**
 * All that a light agent would run: the configuration's entries, and over them those that were registered by API. Checks of
 * services that are not there are left out.
 */
export function hostRegistrations(config: AgentConfig, registered: Registrations): Registrations {
  const definitions = readDefinitions(config);
  if (!definitions.ok) throw new StartupError(definitions.error);
  const services = new Map<string, LocalService>();
  const checks = new Map<string, LocalCheck>();
  const configure = (definition: CheckDefinition, token: string): void => {
    const published = firstResult(definition, undefined);
    checks.set(definition.checkId, { definition, maintenance: false, source: 'config', published, token });
  };
  for (const { service, checks: own, token } of definitions.value.services) {
    services.set(service.id, { value: { ...service, node: config.nodeName }, source: 'config', token });
    for (const definition of own) configure(definition, token);
  }
  for (const { check, token } of definitions.value.checks) configure(check, token);
  for (const service of registered.services) services.set(service.value.id, service);
  for (const check of registered.checks) checks.set(check.definition.checkId, check);
  return {
    services: [...services.values()],
    checks: [...checks.values()].filter(
      ({ definition: { serviceId } }) => serviceId === '' || services.has(serviceId),
    ),
  };
}

/** Runs each check once, as this process would. TTLs, aliases and maintenance have nothing to run. */
export async function probeOnce(config: AgentConfig, checks: readonly LocalCheck[]): Promise<Results> {
  const tls = readCheckTls(config.checks.agentTls);
  if (!tls.ok) throw new StartupError(tls.error);
  const results = new Map<string, CheckResult>();
  const slots = new Slots(probesAtOnce);
  const { signal } = new AbortController();
  const probe = async ({ definition }: LocalCheck): Promise<void> => {
    const kind = checkKind(definition);
    if (kind === undefined || kind === 'ttl' || kind === 'alias') return;
    const run = systemProbes[kind](definition, config.checks.outputBytesMax || outputBytesMaxDefault);
    const { status, output, settled } = await run(new AbortController().signal, tls.value);
    results.set(definition.checkId, { status, output });
    await settled;
  };
  await Promise.all(checks.map((check) => slots.run(() => probe(check), signal)));
  return results;
}
