import type { AgentOutcome } from '../../compat/agent/agent-port.ts';
import { loadAgentConfig } from '../../compat/config/load-config.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import { keysForRestart, reloaded } from '../../compat/config/reload.ts';
import { renewMachineAuthorities } from '../../src/io/host/machine-authorities.ts';
import { hostTlsOnReload, tlsOnReload } from './listeners.ts';
import { sourceOnReload } from './open-migration.ts';
import type { Core } from './open-core.ts';
import type { Services } from './open-services.ts';
import { ClientPorts } from './client-ports.ts';

/** Reads the configuration again and applies it. If any part is invalid, the running configuration stays as a whole. */
export async function reloadConfig(
  { options, current, tokens, log }: Core,
  { agent, certificates }: Services,
  ports: ClientPorts,
  restartWatches: () => void,
): Promise<AgentOutcome> {
  const failed = (message: string): AgentOutcome => {
    log.error(`reload failed, the running configuration stays: ${message}`);
    return { kind: 'refused', status: 500, message };
  };
  const loaded = await loadAgentConfig(current.config.loadOptions);
  if (!loaded.ok) return failed(renderProblems(loaded.error.problems));
  const before = current.config;
  const next = reloaded(before, loaded.value);
  const tls = await tlsOnReload(next);
  if (!tls.ok) return failed(tls.error);
  const hostTls = await hostTlsOnReload(next);
  if (!hostTls.ok) return failed(hostTls.error);
  const nextSource = await sourceOnReload(next, current.source);
  if (!nextSource.ok) return failed(nextSource.error);
  current.config = next;
  const outcome = await agent.local.reload(next, () => {
    tokens.reload(loaded.value);
    current.source = nextSource.value;
  });
  if (outcome.kind === 'refused') {
    current.config = before;
    return failed(outcome.message);
  }
  options.logging.level = next.log.level;
  ports.dns?.reconfigure(next.dns);
  ports.http.connectionsPerClientMax = next.limits.httpConnsPerClientMax;
  if (tls.value !== undefined) await ports.http.renewTls(tls.value);
  if (hostTls.value !== undefined) await ports.forHosts?.renewTls(hostTls.value);
  renewMachineAuthorities();
  certificates.read(next);
  restartWatches();
  const waiting = keysForRestart(options.config.given, loaded.value.given, loaded.value.ignoredKeys);
  if (waiting.length > 0)
    log.warn({ keys: waiting.join(', ') }, 'these configuration keys take effect only after a restart');
  log.info('configuration reloaded');
  return outcome;
}
