import type { AgentTokenName } from '../acl/agent-tokens.ts';
import type { LocalAgent } from '../agent/local-agent.ts';
import type { LocalCheck, LocalService } from '../agent/local-entries.ts';
import type { HostState } from './protocol.ts';

/**
 * What an agent publishes, with the token for each entry: the one that it was registered with, else that for the configuration's
 * entries. A check then takes the token of its service or of the node, and the default token comes last.
 */
export function hostState(
  { node, services, checks }: ReturnType<LocalAgent['published']>,
  tokenNamed: (name: AgentTokenName) => string,
): HostState {
  const ownToken = ({ token, source }: LocalService | LocalCheck): string =>
    token || (source === 'config' ? tokenNamed('config_file_service_registration') : '');
  const tokens = new Map(
    services.map((registered) => [registered.value.id.toLowerCase(), ownToken(registered)]),
  );
  tokens.set('', tokenNamed('agent'));
  return {
    node,
    services: services.map((registered) => ({
      value: registered.value,
      token: ownToken(registered) || tokenNamed('default'),
    })),
    checks: checks.map(({ registered, value }) => ({
      value,
      token: ownToken(registered) || tokens.get(value.serviceId.toLowerCase()) || tokenNamed('default'),
    })),
  };
}
