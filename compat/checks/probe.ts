import type { TlsFiles } from '../connections/tls-files.ts';
import type { CheckDefinition } from './definition.ts';
import type { CheckStatus } from './thresholds.ts';

/** How a check is run. */
export type CheckKind =
  | 'ttl'
  | 'http'
  | 'tcp'
  | 'udp'
  | 'grpc'
  | 'script'
  | 'alias'
  | 'docker'
  | 'h2ping'
  | 'os-service';

/**
 * The result of a run. `settled` resolves when everything that the run started has ended, such as a killed process.
 */
export type ProbeResult = {
  readonly status: CheckStatus;
  readonly output: string;
  readonly settled?: Promise<void>;
};

/**
 * Runs a check once. Resolves with a result for all expected outcomes, failures and timeouts included. After
 * `signal` aborts it frees its resources, and its result is ignored. `agentTls`: what it trusts and shows over TLS, if not
 * the machine's authorities and nothing.
 */
export type Probe = (signal: AbortSignal, agentTls?: TlsFiles) => Promise<ProbeResult>;

export function isScript(definition: CheckDefinition): boolean {
  return definition.args.length > 0;
}

export function isAlias(definition: CheckDefinition): boolean {
  return definition.aliasNode !== '' || definition.aliasService !== '';
}

/**
 * The `Type` in the responses of the agent and health endpoints. If a definition has several probes, Consul shows the
 * first in this order, which may not be the one that it runs.
 */
export function checkType(definition: CheckDefinition): string {
  const timed = definition.intervalNs > 0;
  if (definition.grpc !== '' && timed) return 'grpc';
  if (definition.http !== '' && timed) return 'http';
  if (definition.ttlNs > 0) return 'ttl';
  if (definition.tcp !== '' && timed) return 'tcp';
  if (definition.udp !== '' && timed) return 'udp';
  if (isAlias(definition)) return 'alias';
  if (isScript(definition)) return definition.dockerContainerId !== '' && timed ? 'docker' : 'script';
  if (definition.h2ping !== '' && timed) return 'h2ping';
  if (definition.osService !== '' && timed) return 'os_service';
  return '';
}

/** How a valid definition is run; undefined if it has nothing to run. */
export function checkKind(definition: CheckDefinition): CheckKind | undefined {
  if (definition.ttlNs > 0) return 'ttl';
  if (definition.http !== '') return 'http';
  if (definition.tcp !== '') return 'tcp';
  if (definition.udp !== '') return 'udp';
  if (definition.grpc !== '') return 'grpc';
  if (isScript(definition)) return definition.dockerContainerId === '' ? 'script' : 'docker';
  if (definition.h2ping !== '') return 'h2ping';
  if (definition.osService !== '') return 'os-service';
  if (isAlias(definition)) return 'alias';
  return undefined;
}
