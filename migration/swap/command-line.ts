import { realpathSync } from 'node:fs';
import { resolve } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { loadAgentConfig } from '../../compat/config/load-config.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { findConsulProcess } from './consul-process.ts';
import { loses, type Finding } from './findings.ts';
import { argumentsOf } from './processes.ts';

// What Consul's agent has from its command line, and a swap would not get.

type Flag = readonly [name: string, value: string];

/** A word that does not begin with a dash is the value of the flag before it. */
function flagsOf(words: readonly string[]): readonly Flag[] {
  return words.flatMap((word, at): Flag[] => {
    const [, name, value] = /^--?([\w-]+)(?:=(.*))?$/s.exec(word) ?? [];
    const next = words[at + 1] ?? '';
    return name === undefined ? [] : [[name, value ?? (next.startsWith('-') ? '' : next)]];
  });
}

/** Empty: the path does not exist, or is hidden. */
function realPath(path: string): string {
  try {
    return realpathSync.native(path);
  } catch {
    return '';
  }
}

const isPath = ([name]: Flag): boolean => name === 'config-dir' || name === 'config-file';

/** A directory counts even while it is empty, because a later file in it would never be read. */
export function pathFindings(config: AgentConfig): readonly Finding[] {
  const found = process.platform === 'linux' ? findConsulProcess(config) : undefined;
  if (found?.ok !== true) return [];
  const { pid } = found.value;
  const own = new Set([...config.loadOptions.paths, ...config.sources].map(realPath));
  const directory = realPath(`/proc/${pid}/cwd`) || process.cwd();
  return flagsOf(argumentsOf(pid))
    .filter(isPath)
    .filter(([, path]) => ![...own, ''].includes(realPath(resolve(directory, path))))
    .map(([name, path]) =>
      loses(
        `Consul's agent reads ${path}, and this command does not, so no reload would apply what is put there: add -${name}=${path}`,
      ),
    );
}

/** The configuration with the flags `-hcl` of Consul's agent. */
export async function withConsulHcl(config: AgentConfig): Promise<AgentConfig> {
  const hcl = consulFlags(config)?.flatMap(([name, value]) => (name === 'hcl' ? value : [])) ?? [];
  const loaded = await loadAgentConfig({ ...config.loadOptions, hcl });
  if (!loaded.ok) throw new StartupError(renderProblems(loaded.error.problems));
  return loaded.value;
}

function consulFlags(config: AgentConfig): readonly Flag[] | undefined {
  const found = process.platform === 'linux' ? findConsulProcess(config) : undefined;
  return found?.ok === true ? flagsOf(argumentsOf(found.value.pid)) : undefined;
}

/** The identity of the node and `-hcl` are compared by themselves, and a light agent has no use for the rest. */
const comparedElsewhere =
  /^(hcl|node|node-id|datacenter|data-dir|bind|advertise|join|rejoin|retry-.*|ui|disable-host-node-id)$/;

/** For an agent that does not show its settings. */
export function flagFindings(config: AgentConfig): readonly Finding[] {
  const flags = consulFlags(config);
  const remedy = 'or give it a token with agent:read on this node';
  if (flags === undefined)
    return [loses(`the flags of Consul's agent cannot be read: run this command on its machine, ${remedy}`)];
  const given = new Set(flagsOf(process.argv).map((flag) => flag.join('=')));
  // Values are not shown, because they may be secrets.
  const missing = flags
    .filter((flag) => !isPath(flag) && !comparedElsewhere.test(flag[0]) && !given.has(flag.join('=')))
    .map(([name]) => `-${name}`);
  return missing.length === 0
    ? []
    : [loses(`Consul's agent runs with ${missing.join(', ')}: pass the same to this command, ${remedy}`)];
}
