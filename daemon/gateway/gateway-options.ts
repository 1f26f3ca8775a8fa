import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { MigrationSettings } from '../../migration/ports/parts.ts';
import type { Logging } from '../../src/io/host/logging.ts';
import type { ServerHooks } from './server-hooks.ts';

export interface GatewayOptions {
  readonly config: AgentConfig;
  readonly logging: Logging;
  readonly version: string;
  /** In place of what the configuration says about the migration. */
  readonly migration?: MigrationSettings;
  /** Set on the machine of one of Consul's servers. */
  readonly server?: ServerHooks;
  /** The process must stop: the reason says why and what to do. The exit code is 1 by default. */
  readonly onFatal: (reason: string, code?: number) => void;
  /** As `onFatal`, where rows are damaged that the next start removes and fetches from a peer. If omitted: `onFatal`. */
  readonly onDamaged?: (reason: string) => void;
  /** Somebody asked for a graceful stop over HTTP. */
  readonly onLeave: () => void;
}
