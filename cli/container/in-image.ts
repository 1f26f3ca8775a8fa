import { accessSync, constants, existsSync, readFileSync } from 'node:fs';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { loadAgentConfig, type ConfigFailure } from '../../compat/config/load-config.ts';
import type { LoadOptions } from '../../compat/config/load-options.ts';
import { hasOwnBlock, hasRaftData, hasState } from '../agent/as-consul.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';

// An agent in the container image may have been given the command and the volumes of hashicorp/consul.

/** Loads the configuration with the data directory that fits. `volumes` is this image's directory, a colon, and Consul's. */
export async function loadInImage(
  options: LoadOptions,
  volumes: string,
): Promise<Result<AgentConfig, ConfigFailure>> {
  const [own = '', consul = ''] = volumes.split(':');
  const loadWith = (data_dir: string): ReturnType<typeof loadAgentConfig> =>
    loadAgentConfig({ ...options, flags: { ...options.flags, data_dir } });
  const plain = await loadAgentConfig(options);
  const isUnnamed =
    !plain.ok && plain.error.problems.some(({ message }) => message.startsWith('data_dir cannot be empty'));
  const loaded = isUnnamed ? await loadWith(own) : plain;
  if (!loaded.ok || loaded.value.stateInMemory) return loaded;
  const chosen = chooseDataDir(loaded.value, isUnnamed ? undefined : loaded.value.dataDir, own, consul);
  if (!chosen.ok) return err({ problems: [{ message: chosen.error }], warnings: [] });
  if (chosen.value !== loaded.value.dataDir) return loadWith(chosen.value);
  if (chosen.value === own || isMounted(chosen.value)) return loaded;
  // Consul's image declares its directory a volume, so its users may have mounted nothing there.
  const warning = `${chosen.value} is on no volume, so all data is lost when the container is replaced. Mount a volume there, or use ${own}`;
  return ok({ ...loaded.value, warnings: [...loaded.value.warnings, warning] });
}

/** The data directory, or why the agent must not start. */
function chooseDataDir(
  config: AgentConfig,
  named: string | undefined,
  own: string,
  consul: string,
): Result<string, string> {
  if (named === undefined && hasState(own) && hasState(consul)) {
    return err(
      `both ${own} and ${consul} hold Grapevine's data. Name the right one with -data-dir, or remove the other volume`,
    );
  }
  const dataDir = named ?? [own, consul].find(hasState) ?? (isMounted(consul) ? consul : own);
  if (hasState(dataDir)) return ok(dataDir);
  if (hasRaftData(dataDir)) {
    return err(
      `${dataDir} holds the Raft data of a Consul server, which Grapevine cannot read: it would start without your keys and ACLs. ` +
        'Start Consul on this volume again, and run "grapevine migrate init" (docs/containers.md)',
    );
  }
  const isForGrapevine = hasOwnBlock(config) || named?.startsWith(own) === true;
  if (!config.server && !isForGrapevine) {
    return err(
      'this client agent names no gateway. Add -gateway=SERVER:8500 for each server, which makes it a light agent ' +
        `(docs/light-agents.md). For a gateway that holds all data and is no server, add -data-dir=${own}`,
    );
  }
  if (existsSync(dataDir) && !isWritable(dataDir)) {
    const user = process.getuid?.();
    return err(`user ${user} cannot write to ${dataDir}. Run \`chown -R ${user}\` on what is mounted there`);
  }
  return ok(dataDir);
}

/** Also as a part of a mount, such as /consul. */
function isMounted(directory: string): boolean {
  return readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .some((line) => `${directory}/`.startsWith(`${line.split(' ')[4]}/`));
}

function isWritable(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}
