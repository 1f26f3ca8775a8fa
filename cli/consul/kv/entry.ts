import { CommandFailure, during } from '../../../compat/client/failure.ts';
import { calledAsConsul } from '../../../compat/client/program-name.ts';
import { jsonOf, keyPath, unexpected, type Api } from '../../../compat/client/api.ts';
import { namesAndValues } from '../tabbed.ts';

/** An entry of `/v1/kv`. */
export interface KvEntry {
  readonly Key: string;
  readonly Flags: number | bigint;
  readonly Value: string | null;
  readonly CreateIndex: number | bigint;
  readonly ModifyIndex: number | bigint;
  readonly LockIndex: number;
  readonly Session?: string;
}

/** None where the key does not exist, or nothing below the prefix. */
export function readKeys<T>(
  api: Api,
  key: string,
  query: Readonly<Record<string, string>>,
): Promise<readonly T[]> {
  const read = async (): Promise<readonly T[]> => {
    const { status, body } = await api.ask('GET', keyPath(key), { query });
    if (status === 404) return [];
    if (status === 200) return jsonOf<readonly T[]>(body);
    throw unexpected(status, body);
  };
  return during('Error querying Consul agent', read());
}

export function valueOf({ Value }: KvEntry): Buffer {
  return Buffer.from(Value ?? '', 'base64');
}

export function detailsOf(entry: KvEntry, value: 'plain' | 'base64' | 'none'): Buffer {
  const valueRow = ['Value', value === 'base64' ? (entry.Value ?? '') : valueOf(entry)] as const;
  const rows = namesAndValues([
    ['CreateIndex', String(entry.CreateIndex)],
    ['Flags', String(entry.Flags)],
    ['Key', entry.Key],
    ['LockIndex', String(entry.LockIndex)],
    ['ModifyIndex', String(entry.ModifyIndex)],
    ['Session', entry.Session ?? '-'],
    ...(value === 'none' ? [] : [valueRow]),
  ]);
  return value === 'none' ? Buffer.concat([rows, Buffer.from('\n')]) : rows;
}

/** Keys do not begin with a slash; people do write one. */
export function withoutSlash(key: string): string {
  return key.startsWith('/') ? key.slice(1) : key;
}

/** The path of a key that is written. Called as `consul`, the program refuses a slash in front, as Consul's does. */
function pathToWrite(key: string): string {
  if (key.startsWith('/') && calledAsConsul()) {
    throw new CommandFailure(`Invalid key. Key must not begin with a '/': ${key}`);
  }
  return keyPath(withoutSlash(key));
}

/** Whether the key was written. */
export async function writeKey(
  api: Api,
  key: string,
  query: Readonly<Record<string, string>>,
  value: Buffer,
): Promise<boolean> {
  return (await api.done('PUT', pathToWrite(key), { query, body: value })).toString().trim() === 'true';
}
