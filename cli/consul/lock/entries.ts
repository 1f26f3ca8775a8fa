import { setTimeout } from 'node:timers/promises';
import { CommandFailure } from '../../../compat/client/failure.ts';
import { jsonOf, keyPath, type Api } from '../../../compat/client/api.ts';
import type { KvEntry } from '../kv/entry.ts';

export interface Found {
  readonly entries: readonly KvEntry[];
  /** For the next question, which then waits for a change. */
  readonly index: string;
}

export interface Asked {
  readonly index?: string;
  readonly waitMs?: number;
  readonly recurse?: boolean;
  readonly signal?: AbortSignal;
}

/** Reads a key, or all below a prefix, from whoever owns it. */
export async function readEntries(api: Api, key: string, asked: Asked = {}): Promise<Found> {
  const { status, headers, body } = await api.ask('GET', keyPath(key), {
    query: {
      consistent: '',
      index: asked.index,
      wait: asked.waitMs === undefined ? undefined : `${Math.ceil(asked.waitMs)}ms`,
      ...(asked.recurse === true ? { recurse: '' } : {}),
    },
    signal: asked.signal,
  });
  const index = String(headers['x-consul-index'] ?? '0');
  if (status === 404) return { entries: [], index };
  if (status === 200) return { entries: jsonOf<readonly KvEntry[]>(body), index };
  throw new UnexpectedStatus(status);
}

/** Writes a key; false where the condition in the query did not hold. */
export async function writeEntry(
  api: Api,
  key: string,
  query: Readonly<Record<string, string>>,
  value = '',
): Promise<boolean> {
  return api.json<boolean>('PUT', keyPath(key), { query, body: Buffer.from(value) });
}

export async function deleteEntry(api: Api, { Key, ModifyIndex }: KvEntry): Promise<boolean> {
  return api.json<boolean>('DELETE', keyPath(Key), { query: { cas: String(ModifyIndex) } });
}

class UnexpectedStatus extends CommandFailure {
  readonly status: number;

  constructor(status: number) {
    super(`Unexpected response code: ${status}`);
    this.status = status;
  }
}

const retryMs = 2000;

/**
 * Waits as long as `shouldWait` is true of the entries. A response with status 500 is asked for again, up to `retries` times in
 * a row: the server may be without a leader for a moment, and the lock is still held then.
 */
export async function untilLost(
  api: Api,
  key: string,
  options: { readonly recurse: boolean; readonly retries: number; readonly signal: AbortSignal },
  shouldWait: (entries: readonly KvEntry[]) => boolean,
): Promise<void> {
  const { recurse, retries, signal } = options;
  let index: string | undefined;
  for (let failures = 0; ;) {
    try {
      const found = await readEntries(api, key, {
        ...(index === undefined ? {} : { index }),
        recurse,
        signal,
      });
      if (!shouldWait(found.entries)) return;
      ({ index } = found);
      failures = 0;
    } catch (error) {
      if (signal.aborted || !(error instanceof UnexpectedStatus) || failures >= retries) return;
      failures += 1;
      await setTimeout(retryMs, undefined, { signal }).catch(() => undefined);
    }
  }
}
