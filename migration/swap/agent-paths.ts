import { accessSync, constants, existsSync } from 'node:fs';
import { dirname } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';

/** The files that an agent creates outside its data directory, each with its key in the configuration. */
export function createdFiles(config: AgentConfig): readonly (readonly [key: string, path: string])[] {
  const { pidFile, log, httpListeners, httpsListeners } = config;
  return [
    ...(pidFile === undefined ? [] : [['pid_file', pidFile] as const]),
    ...(log.file === undefined ? [] : [['log_file', log.file] as const]),
    ...[...httpListeners, ...httpsListeners].flatMap((each) =>
      each.kind === 'unix' ? [['addresses', each.path] as const] : [],
    ),
  ];
}

/** Why this process could not write the file; undefined if it could. */
export function unwritableFile(key: string, path: string | undefined): string | undefined {
  try {
    if (path !== undefined) accessSync(existsSync(path) ? path : dirname(path), constants.W_OK);
    return undefined;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return `${key} ${JSON.stringify(path)} cannot be written (${code}): create its directory for this user, or change the key`;
  }
}
