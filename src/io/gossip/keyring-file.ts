import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod/mini';
import { StartupError } from '../../kernel/startup-error.ts';
import { Keyring } from './keyring.ts';
import { replaceFile } from '../host/replace-file.ts';

export interface LoadKeyringOptions {
  /** Where the keys are stored; undefined: in memory only (`disable_keyring_file`, or no data_dir). */
  readonly file: string | undefined;
  /** `-encrypt`, in base64. */
  readonly encrypt: string | undefined;
  readonly verifyIncoming: boolean;
  readonly verifyOutgoing: boolean;
}

export interface LoadedKeyring {
  /** Undefined when gossip is not encrypted. */
  readonly keyring: Keyring | undefined;
  /** For the operator's log. */
  readonly warning: string | undefined;
}

const advice =
  'put a copy of the file back, or remove it to begin again with the key of -encrypt, ' +
  'which must then be one that the other gateways have';

/** Path of a pool's keyring in a data directory. Paths and format are Consul's. */
export function keyringFile(dataDir: string, pool: 'lan' | 'wan'): string {
  return join(dataDir, 'serf', pool === 'lan' ? 'local.keyring' : 'remote.keyring');
}

/**
 * Loads the keyring. As in Consul, an existing file wins over `-encrypt`, because it has the keys of later rotations.
 * Without a file, one is created with the key of `-encrypt`.
 * @throws StartupError when the file cannot be used or written
 */
export function loadKeyring({ file, encrypt, ...verify }: LoadKeyringOptions): LoadedKeyring {
  if (file !== undefined && existsSync(file)) {
    const keys = readKeys(file);
    const persist = (all: readonly string[]): void => writeKeys(file, all);
    const keyring = usable(`${file}:`, `: ${advice}`, () => new Keyring({ keys, ...verify, persist }));
    const missing = encrypt !== undefined && !keyring.has(encrypt);
    return {
      keyring,
      warning: missing
        ? `keyring doesn't include key provided with -encrypt, using keyring: ${file}`
        : undefined,
    };
  }
  if (encrypt === undefined) return { keyring: undefined, warning: undefined };
  const persist = (all: readonly string[]): void => {
    if (file !== undefined) writeKeys(file, all);
  };
  const keyring = usable(
    'encrypt has invalid key:',
    '',
    () => new Keyring({ keys: [encrypt], ...verify, persist }),
  );
  persist(keyring.list());
  return { keyring, warning: undefined };
}

function usable<T>(where: string, what: string, make: () => T): T {
  try {
    return make();
  } catch (error) {
    throw new StartupError(`${where} ${(error as Error).message}${what}`);
  }
}

const keysForm = z.array(z.string());

/** @throws StartupError */
export function readKeys(file: string): readonly string[] {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (error) {
    throw new StartupError(
      `cannot read the keyring: ${(error as Error).message}: check its ownership and permissions`,
    );
  }
  // The error must not show the text: it has keys in it.
  let raw: unknown;
  try {
    raw = JSON.parse(text);
  } catch {
    throw new StartupError(`${file} is not JSON: ${advice}`);
  }
  const parsed = keysForm.safeParse(raw);
  if (!parsed.success) throw new StartupError(`${file} is not a list of keys in base64: ${advice}`);
  return parsed.data;
}

/**
 * On disk before a change of the keys takes effect: with an older keyring the gateway might be locked out when it
 * restarts.
 */
function writeKeys(file: string, keys: readonly string[]): void {
  replaceFile(file, JSON.stringify(keys, null, 2));
}
