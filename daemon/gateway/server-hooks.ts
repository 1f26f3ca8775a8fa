import type { ConsulKeys } from '../../compat/light/key-proofs.ts';
import type { AgentTokens } from '../../compat/acl/agent-tokens.ts';
import type { LocalAgent } from '../../compat/agent/local-agent.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { RunningFleet } from '../../compat/fleet/gossip-fleet.ts';
import type { Store } from '../../src/state/store.ts';
import type { MigrationSettings } from '../../migration/ports/parts.ts';
import { followsConsul, type SwappedServer } from '../../migration/ports/swapped-server.ts';

/** What a gateway hands to the swap of a server. */
export interface ServerParts {
  readonly config: () => AgentConfig;
  readonly local: LocalAgent;
  readonly fleet: RunningFleet;
  readonly store: Store;
  readonly tokens: AgentTokens;
  readonly openPorts: () => Promise<void>;
  /** Closes all listeners, with their connections. */
  readonly closePorts: () => Promise<void>;
  /** Serves the API at a Unix socket that only the gateway's user may open. */
  readonly listenAt: (path: string) => Promise<unknown>;
  readonly reload: () => Promise<unknown>;
  /** Runs the watches that Consul's agent has run. No handler gets an event again. */
  readonly takeOverWatches: () => void;
}

/** Decides when a gateway on the machine of a Consul server opens its client ports. */
export interface ServerHooks extends SwappedServer {
  /** It changes when the ports move. */
  readonly consulAddress: string;
  /** False: a container's probe must wait, or a rolling update would stop the next server too soon. */
  readonly isReady: boolean;
  /** What `grapevine status` is to say about the gateway's own file. */
  readonly accessProblem: string | undefined;
  /** `acl.tokens.initial_management` of Consul's files. */
  readonly consulsInitialToken: string;
  /** Reads Consul's keyring again at each call. */
  consulKeys(): ConsulKeys;
  start(parts: ServerParts): Promise<void>;
  stop(): Promise<void>;
}

/** The settings of the migration on a swapped server. */
export function onServer(settings: MigrationSettings, server: ServerHooks | undefined): MigrationSettings {
  const { source } = settings;
  if (server === undefined || source === undefined) return settings;
  const { protocol, port } = new URL(source.addresses[0] ?? '');
  return {
    ...settings,
    server,
    // The swap itself gives Consul this limit and this port.
    isSet: (key) => key === 'limits.http_max_conns_per_client' || settings.isSet(key),
    apiPorts: [...(settings.apiPorts ?? []), protocol + port],
    source: {
      ...source,
      awaitsRestart: () => followsConsul(server.state),
      get addresses() {
        return [server.consulAddress];
      },
      get token() {
        return source.token;
      },
      get tls() {
        return source.tls;
      },
    },
  };
}
