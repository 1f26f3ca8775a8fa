import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentConfig } from './agent-config.ts';

/** The files and directories whose changes `auto_reload_config` follows: those of the configuration, and credentials. */
export function watchedPaths({
  loadOptions,
  httpsTls,
  gatewayTls,
  hostListener,
  migration,
  checks: { agentTls },
}: AgentConfig): readonly string[] {
  const certificates = [httpsTls, agentTls, gatewayTls, hostListener?.tls, migration].flatMap((tls) => [
    tls?.certFile,
    tls?.keyFile,
    tls?.caFile,
  ]);
  const directories = [httpsTls, agentTls, gatewayTls, hostListener?.tls].map((tls) => tls?.caPath);
  return [
    ...loadOptions.paths,
    ...new Set([...certificates, ...directories, migration.tokenFile].flatMap((path) => path || [])),
  ];
}

/** A text that changes when one of these files does, or a file in one of these directories. Links are followed. */
export async function fingerprint(paths: readonly string[]): Promise<string> {
  const lines: string[] = [];
  for (const path of paths) {
    const names = await readdir(path).catch(() => undefined);
    for (const file of names?.toSorted().map((name) => join(path, name)) ?? [path]) {
      const stats = await stat(file).catch(() => undefined);
      if (stats?.isFile() === true)
        lines.push(`${file} ${stats.ino} ${stats.size} ${stats.mtimeMs} ${stats.ctimeMs}`);
    }
  }
  return lines.join('\n');
}

/**
 * Calls `onChange` when the files differ from `seen` and have then stayed the same for one interval, so that a certificate and its
 * key are taken together. It polls: events of the file system miss replaced links, as in Kubernetes, and network drives.
 */
export async function watchFiles(
  paths: readonly string[],
  seen: string,
  onChange: () => Promise<void>,
  signal: AbortSignal,
  intervalMs = 1000,
): Promise<void> {
  let [applied, last] = [seen, seen];
  while (await delay(intervalMs, true, { signal, ref: false }).catch(() => false)) {
    const now = await fingerprint(paths);
    if (now === last && now !== applied && !signal.aborted) {
      applied = now;
      await onChange();
    }
    last = now;
  }
}
