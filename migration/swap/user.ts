import { lstatSync, statSync, type Stats } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { blocks, loses, type Finding } from './findings.ts';

/**
 * Whether this user may swap. Ask before any script runs and any file is written: Consul's user can change the scripts of checks and
 * the files that name them, and could not read what another user writes. So -force does not overrule this.
 *
 * `ownFile`: a file of an earlier swap, whose owner goes on as the agent's user.
 */
export function userFindings({ dataDir = '', sources }: AgentConfig, ownFile: string): readonly Finding[] {
  const own = process.geteuid?.();
  const swapper = ownerOf(ownFile);
  if (own === undefined || swapper === own) return [];
  // Consul writes no file node-id if its configuration has the ID.
  const consul = swapper ?? ownerOf(join(dataDir, 'node-id')) ?? ownerOf(join(dataDir, 'serf'));
  // Where no agent has run yet, root trusts only its own files.
  const authors = own === 0 ? [dataDir, ...sources].map((file) => ownerOf(file, statSync)) : [];
  const owner = consul ?? authors.find((uid) => uid !== undefined && uid !== 0) ?? own;
  if (owner === own || (owner === 0 && swapper !== undefined)) return [];
  return [
    (owner === 0 ? loses : blocks)(
      `Consul's files belong to user ${owner}, and this command runs as user ${own}: run it with "${sudoText(owner)}"`,
    ),
  ];
}

/** The words to put before a command that needs another user, by default root. Plain `sudo` would drop the token and the address. */
export function sudoText(uid?: number, env: NodeJS.ProcessEnv = process.env): string {
  const names = Object.keys(env).filter(
    (name) => /^(CONSUL|GRAPEVINE)_(HTTP_|CA|CLIENT_|TLS_)\w+$/.test(name) && env[name],
  );
  return [
    'sudo',
    ...(names.length === 0 ? [] : [`--preserve-env=${names.toSorted().join()}`]),
    ...(uid === undefined ? [] : [`-u '#${uid}'`]),
  ].join(' ');
}

/** Root does the work as a directory's owner, who must read what it writes, and could make root follow a link. */
export function asOwner({ uid, gid }: Pick<Stats, 'uid' | 'gid'>, work: () => void): void {
  if (process.geteuid?.() !== 0) return work();
  const ownGid = process.getegid?.() ?? 0;
  const ownGroups = process.getgroups?.() ?? [];
  // Root has no groups to hide from itself, and in a rootless container it may not change them.
  const setGroups = (groups: readonly number[]): void =>
    uid === 0 ? undefined : process.setgroups?.(groups);
  try {
    setGroups([gid]);
    process.setegid?.(gid);
    process.seteuid?.(uid);
    return work();
  } finally {
    process.seteuid?.(0);
    process.setegid?.(ownGid);
    setGroups(ownGroups);
  }
}

/** Undefined: the file is missing or hidden. By default a link counts itself, because anybody can link to a file of root. */
function ownerOf(
  file: string,
  stat: (file: string) => { readonly uid: number } = lstatSync,
): number | undefined {
  try {
    return stat(file).uid;
  } catch {
    return undefined;
  }
}
