import { randomUUID } from 'node:crypto';
import { accessSync, constants, existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { isSupervised } from '../../migration/swap/container.ts';
import { errorText } from '../../src/kernel/error-text.ts';

// The image's entry point. It takes Grapevine's commands, and the commands and variables that users of hashicorp/consul give.

/** Commands of Grapevine that are also the names of common programs. */
const ownCommands = new Set(['agent', 'info', 'join', 'login', 'watch']);

/** Replaces this process by the program that the words name. */
export function enter(words: readonly string[]): void {
  try {
    const [program = '', ...rest] = commandOf(words, process.env);
    // Read by in-image.ts, which chooses between them once the configuration is known.
    const env = { ...process.env, GRAPEVINE_IMAGE_VOLUMES: '/var/lib/grapevine:/consul/data' };
    const path = findProgram(program);
    if (path === undefined || process.execve === undefined) throw new Error(`${program} cannot be started`);
    process.execve(path, [program, ...rest], env);
  } catch (error) {
    console.error(`==> ${errorText(error)}`);
    process.exitCode = 1;
  }
}

function commandOf(words: readonly string[], env: NodeJS.ProcessEnv): readonly string[] {
  const [first = ''] = words;
  const isNamed = first === 'consul' || first === 'grapevine';
  const isForeign = !isNamed && !ownCommands.has(first) && findProgram(first) !== undefined;
  const configDir = env['CONSUL_CONFIG_DIR'] || '/consul/config';
  const localConfig = writeLocalConfig(env['CONSUL_LOCAL_CONFIG'] ?? '', configDir, !isForeign);
  if (isForeign) return words;
  const [program = '', command, ...flags] = isNamed ? words : ['grapevine', ...words];
  if (command !== 'agent') return isNamed ? words : [program, ...words];
  // Consul's image adds nothing to `consul agent`, and the site's Consul must get the flags that it had there.
  if (isNamed && isSupervised()) return [...words, ...localConfig];

  const dataDir = env['CONSUL_DATA_DIR'] || (isSupervised() ? '/consul/data' : '');
  const named = flags.map((flag, at) =>
    (flag.includes('=') ? flag : `${flag}=${flags[at + 1]}`).replace(/^--|\/$/g, (end) => end.slice(1)),
  );
  // The user's own flags come last, and so win.
  return [
    program,
    command,
    ...addressFlag('client', 'CONSUL_CLIENT_INTERFACE', env),
    ...addressFlag('bind', 'CONSUL_BIND_INTERFACE', env),
    ...(dataDir === '' ? [] : [`-data-dir=${dataDir}`]),
    ...(named.includes(`-config-dir=${configDir}`) ? [] : [`-config-dir=${configDir}`]),
    ...localConfig,
    ...flags,
  ];
}

/** Returns the flag for the file, if that is not in the directory. `mayMove`: the program takes such a flag. */
function writeLocalConfig(text: string, directory: string, mayMove: boolean): readonly string[] {
  if (text === '') return [];
  const file = join(directory, 'local.json');
  try {
    // Consul's image has written it as root.
    if (!existsSync(file) || readFileSync(file, 'utf8').trim() !== text.trim())
      writeFileSync(file, `${text}\n`);
    return [];
  } catch (cause) {
    if (!mayMove)
      throw new Error(
        `CONSUL_LOCAL_CONFIG cannot be written to ${file}. Let user ${process.getuid?.()} write there, or use the command \`agent\`.`,
        { cause },
      );
  }
  // A mounted directory is often not this user's. /dev/shm can be written even where the root is read-only.
  const moved = `/dev/shm/CONSUL_LOCAL_CONFIG.${randomUUID()}.json`;
  writeFileSync(moved, `${text}\n`, { mode: 0o600, flag: 'wx' });
  return [`-config-file=${moved}`];
}

/** With the IPv4 address of the interface that a variable names. */
function addressFlag(flag: string, variable: string, env: NodeJS.ProcessEnv): readonly string[] {
  const name = env[variable];
  if (!name) return [];
  const all = networkInterfaces();
  const found = all[name]?.find(({ family }) => family === 'IPv4');
  if (found === undefined)
    throw new Error(
      `${variable} names no interface with an IPv4 address. Choose from: ${Object.keys(all).join(', ')}`,
    );
  return [`-${flag}=${found.address}`];
}

function findProgram(name: string): string | undefined {
  const paths = name.includes('/')
    ? [name]
    : (process.env['PATH'] ?? '').split(':').map((each) => join(each, name));
  return paths.find((path) => {
    try {
      accessSync(path, constants.X_OK);
      return statSync(path).isFile();
    } catch {
      return false;
    }
  });
}
