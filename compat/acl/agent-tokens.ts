import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod/mini';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { AclSettings } from './acl-settings.ts';

/** The tokens that a gateway itself holds, by Consul's names for them. */
export const agentTokenNames = [
  'default',
  'agent',
  'agent_recovery',
  'replication',
  'dns',
  'config_file_service_registration',
] as const;
export type AgentTokenName = (typeof agentTokenNames)[number];

const olderNames: Readonly<Partial<Record<string, AgentTokenName>>> = {
  agent_master: 'agent_recovery',
  acl_token: 'default',
  acl_agent_token: 'agent',
  acl_agent_master_token: 'agent_recovery',
  acl_replication_token: 'replication',
};

export function agentTokenName(given: string): AgentTokenName | undefined {
  return agentTokenNames.find((name) => name === given) ?? olderNames[given];
}

type Configured = Readonly<Partial<Record<AgentTokenName, string>>>;

const fileForm = z.record(z.string(), z.string());

/**
 * The tokens of the configuration, and those that were set over HTTP since. The latter win, and are in a file of the data
 * directory where the configuration asks for it: in Consul's format, so a swapped agent finds its tokens.
 */
export class AgentTokens {
  #configured: Configured;
  readonly #set = new Map<AgentTokenName, string>();
  #file: string | undefined;
  /** Called after a token was set. */
  onSet = (): void => undefined;

  /** `directory`: where tokens are kept that were set; undefined: in memory only. @throws StartupError if they cannot be read */
  constructor(configured: Configured, directory: string | undefined) {
    this.#configured = configured;
    this.#file = fileIn(directory);
    if (this.#file === undefined || !existsSync(this.#file)) return;
    for (const [given, secret] of Object.entries(readTokens(this.#file))) {
      const name = agentTokenName(given);
      if (name !== undefined) this.#set.set(name, secret);
    }
  }

  /** '': there is none. */
  get(name: AgentTokenName): string {
    return this.#set.get(name) ?? this.#configured[name] ?? '';
  }

  set(name: AgentTokenName, secret: string): void {
    this.#set.set(name, secret);
    // The token is in use also if a full disk refuses the file, and the caller gets that error.
    this.onSet();
    if (this.#file !== undefined) replaceFile(this.#file, JSON.stringify(Object.fromEntries(this.#set)));
  }

  /** Takes the tokens of a reloaded configuration. As in Consul, tokens that were set over HTTP stay only if they are persisted. */
  reload(config: AgentConfig): void {
    this.#configured = configuredTokens(config);
    this.#file = fileIn(directoryOf(config));
    if (!config.fleetAcl.persistsTokens) this.#set.clear();
    this.onSet();
  }

  /** The same settings with the tokens as they are at each time. */
  inSettings(settings: AclSettings): AclSettings {
    const token = (name: AgentTokenName): string => this.get(name);
    return {
      ...settings,
      get defaultToken() {
        return token('default');
      },
      get dnsToken() {
        return token('dns') || token('default');
      },
      get recoveryToken() {
        return token('agent_recovery');
      },
    };
  }
}

function readTokens(file: string): Readonly<Record<string, string>> {
  try {
    return fileForm.parse(JSON.parse(readFileSync(file, 'utf8')));
  } catch {
    // The parser's message could quote a token.
    throw new StartupError(
      `cannot read ${file}: it must be JSON with the agent's tokens by name; remove it to set them again`,
    );
  }
}

export function agentTokens(config: AgentConfig): AgentTokens {
  return new AgentTokens(configuredTokens(config), directoryOf(config));
}

function directoryOf({ fleetAcl, dataDir, stateInMemory }: AgentConfig): string | undefined {
  return fleetAcl.persistsTokens && !stateInMemory ? dataDir : undefined;
}

function fileIn(directory: string | undefined): string | undefined {
  return directory === undefined ? undefined : join(directory, 'acl-tokens.json');
}

function configuredTokens({ acl, fleetAcl }: AgentConfig): Configured {
  return {
    default: acl.defaultToken,
    agent_recovery: acl.recoveryToken,
    // Without one of its own DNS has the default token, also once that is set over HTTP.
    dns: acl.dnsToken === acl.defaultToken ? '' : acl.dnsToken,
    agent: fleetAcl.agentToken,
    replication: fleetAcl.replicationToken,
    config_file_service_registration: fleetAcl.configFileToken,
  };
}
