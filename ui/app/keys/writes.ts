import type { KeyEntry } from '../consul.ts';
import { ask } from '../live.ts';
import { token } from '../token.ts';
import { bytesOf, keyPath } from '../value.ts';
import type { Write } from '../write.ts';

/** Replaces only the version `cas`; with 0 it only creates the key. */
export function keyWrite(
  key: string,
  wanted: { readonly value: string | Uint8Array<ArrayBuffer>; readonly flags: string; readonly cas: number },
  ifRefused: string,
): Write {
  const { value, flags, cas } = wanted;
  const isApplied = async (): Promise<boolean> => {
    const now = await ask(keyPath(key), { secret: token.get() });
    if (!now.ok) return false;
    const [{ Value, Flags }] = now.body as readonly [KeyEntry];
    const [stored, sent] = [
      bytesOf(Value),
      typeof value === 'string' ? new TextEncoder().encode(value) : value,
    ];
    return Flags === flags && stored.length === sent.length && stored.every((byte, at) => byte === sent[at]);
  };
  return {
    method: 'PUT',
    path: `${keyPath(key)}?cas=${cas}&flags=${flags}`,
    body: value,
    ifRefused,
    isApplied,
  };
}

/** Whether a key, or a folder with `?keys`, does not exist. */
export async function isGone(path: string): Promise<boolean> {
  const now = await ask(path, { secret: token.get() });
  return !now.ok && now.problem.status === 404;
}
