import type { ClientTlsSettings } from '../connections/client-tls.ts';
import type { TlsFiles } from '../connections/tls-files.ts';
import type { CheckDefinition } from './definition.ts';

/** The TLS settings of a check. `agentTls` is set by `enable_agent_tls_for_checks`. */
export function checkTls(definition: CheckDefinition, agentTls: TlsFiles | undefined): ClientTlsSettings {
  return { ...agentTls, servername: definition.tlsServerName, rejectUnauthorized: !definition.tlsSkipVerify };
}
