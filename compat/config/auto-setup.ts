import type { AgentConfig } from './agent-config.ts';
import type { Settings } from './settings.ts';

/**
 * A Consul client with `auto_encrypt` gets its certificate from the servers, and with `auto_config` also its settings for ACLs
 * and gossip. A gateway gets none of these. It refuses to start where it would be useless or unprotected without them.
 */
export function checkAutoSetup(
  settings: Settings,
  config: Pick<AgentConfig, 'server' | 'httpListeners' | 'httpsListeners' | 'fleetAcl'>,
): void {
  const { set } = settings;
  const hasAutoConfig = Object.entries(set.auto_config ?? {}).some(
    ([name, value]) => name.toLowerCase() === 'enabled' && value === true,
  );
  if (config.server || (!hasAutoConfig && set.auto_encrypt?.tls !== true)) return;
  const key = hasAutoConfig ? 'auto_config' : 'auto_encrypt';
  const lacking = `${key} is not supported: this gateway gets no ${hasAutoConfig ? 'settings, token or ' : ''}certificate from the servers`;
  const certificate =
    'set tls.https.cert_file and tls.https.key_file (`grapevine tls cert create -client` makes them) with ports.https';
  const hasApi = config.httpListeners.length + config.httpsListeners.length > 0;
  const isOpen = hasAutoConfig && !config.fleetAcl.enabled;
  if (!hasApi) settings.reject(key, `${lacking}, so no API would listen. Set ports.http, or ${certificate}`);
  if (isOpen) {
    settings.reject(
      key,
      `${lacking}, so it would run with ACLs off. Remove auto_config, and write what it delivered into the files: acl.enabled, ` +
        'acl.default_policy, acl.tokens.agent, encrypt and retry_join',
    );
  }
  if (hasApi && !isOpen) {
    settings.warn(
      `${lacking}. ${hasAutoConfig ? 'It joins only by retry_join and encrypt in its files. ' : ''}For HTTPS, ${certificate}`,
    );
  }
}
