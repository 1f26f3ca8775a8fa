import { chmodSync, chownSync, existsSync, lstatSync, readFileSync, unlinkSync } from 'node:fs';
import { StartupError } from '../../../src/kernel/startup-error.ts';

/** `unix_sockets` in the configuration. */
export interface UnixSocketAccess {
  /** Names or numbers. Default: those of the process. */
  readonly user?: string | undefined;
  readonly group?: string | undefined;
  /** Octal permission bits, such as `660`. Default: decided by the umask. */
  readonly mode: string | undefined;
}

/** Removes the socket file of a process that was killed, which would prevent listening. */
export function removeStaleSocket(path: string): void {
  if (existsSync(path) && lstatSync(path).isSocket()) unlinkSync(path);
}

/**
 * Sets the owner and permissions of a socket file.
 *
 * @throws StartupError for an unknown name, else the system's error
 */
export function grantAccess(path: string, { user, group, mode }: UnixSocketAccess): void {
  if (isSet(user) || isSet(group)) {
    // -1 changes nothing.
    const uid = isSet(user) ? idOf('user', user, '/etc/passwd') : -1;
    const gid = isSet(group) ? idOf('group', group, '/etc/group') : -1;
    chownSync(path, uid, gid);
  }
  if (mode !== undefined) chmodSync(path, parseInt(mode, 8));
}

function isSet(name: string | undefined): name is string {
  return name !== undefined && name !== '';
}

/** Looks a user or group up in its file, since Node has no function for it. The id is the third field. */
function idOf(what: string, name: string, file: string): number {
  if (/^\d+$/.test(name)) return Number(name);
  const line = readFileSync(file, 'utf8')
    .split('\n')
    .find((each) => each.startsWith(`${name}:`));
  const id = Number(line?.split(':')[2]);
  if (!Number.isInteger(id)) {
    throw new StartupError(`unix_sockets.${what} ${JSON.stringify(name)} is not known on this machine`);
  }
  return id;
}
