import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isJsonObject, parseJson, type JsonObject } from '../../compat/wire/go-json.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';

/** A file's time is coarse, so a second change may leave it as it is. Only an older time shows that nothing has changed. */
const settledMs = 2000;

interface Known<T> {
  /** Undefined: the file had only just changed. */
  readonly stamp: string | undefined;
  readonly value: T;
}

/**
 * A directory in which Consul keeps one JSON file for each entry. A file is read again only if it has changed. Consul renames every
 * file into place, so the time of the directory shows whether any has.
 */
export class JsonDirectory<T> {
  readonly #path: string;
  readonly #decode: (file: string, content: JsonObject | undefined) => T;
  #files = new Map<string, Known<T>>();
  #all: Known<readonly T[]> = { stamp: undefined, value: [] };

  constructor(path: string, decode: (file: string, content: JsonObject | undefined) => T) {
    this.#path = path;
    this.#decode = decode;
  }

  /**
   * Without temporary files, and without those that Consul removes meanwhile. While nothing changes, it returns the same array.
   * @throws StartupError
   */
  read(): readonly T[] {
    const stamp = stampOf(this.#path);
    if (stamp !== undefined && stamp === this.#all.stamp) return this.#all.value;
    const names =
      ifExists(this.#path, () => readdirSync(this.#path))?.filter((name) => /^[\da-f]+$/.test(name)) ?? [];
    const files = new Map<string, Known<T>>();
    for (const name of names.toSorted()) {
      const known = this.#readFile(name);
      if (known !== undefined) files.set(name, known);
    }
    const isSame =
      files.size === this.#files.size && [...files].every(([name, known]) => known === this.#files.get(name));
    this.#files = files;
    this.#all = { stamp, value: isSame ? this.#all.value : Array.from(files.values(), ({ value }) => value) };
    return this.#all.value;
  }

  #readFile(name: string): Known<T> | undefined {
    const file = join(this.#path, name);
    const [stamp, known] = [stampOf(file), this.#files.get(name)];
    if (stamp !== undefined && stamp === known?.stamp) return known;
    const text = ifExists(file, () => readFileSync(file, 'utf8'));
    if (text === undefined) return undefined;
    const parsed = parseJson(text);
    return {
      stamp,
      value: this.#decode(file, parsed.ok && isJsonObject(parsed.value) ? parsed.value : undefined),
    };
  }
}

function stampOf(path: string): string | undefined {
  const stats = ifExists(path, () => statSync(path));
  if (stats === undefined) return 'missing';
  const { ino, mtimeMs, size } = stats;
  return Math.abs(Date.now() - mtimeMs) > settledMs ? `${ino} ${mtimeMs} ${size}` : undefined;
}

function ifExists<T>(path: string, read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return undefined;
    throw new StartupError(
      `cannot read ${path} (${code}): run the swap as the user that runs Consul's agent`,
    );
  }
}
