import { scheduler } from '../../src/runtime/scheduler.ts';
import { Kind } from '../../src/state/kinds.ts';
import { keysBelow, scanKeys } from '../../src/state/scan-rows.ts';
import { keyOfTopic } from '../../src/state/topics.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';

export interface WatchedKeys {
  readonly prefix: string;
  /** Which keys below the prefix count. If omitted: only the key that equals it. */
  readonly counts?: ((key: string) => boolean) | undefined;
  /** An index of this gateway. */
  readonly index: number;
}

/** Resolves once this gateway's copy has a key or deletion above the index, or the signal aborts. */
export async function untilKeysChange(
  gateway: Pick<GatewayPort, 'view' | 'onCommit'>,
  { prefix, counts, index }: WatchedKeys,
  signal: AbortSignal,
): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const end = (): void => resolve();
  const isWatched = (key: string): boolean =>
    counts ? key.startsWith(prefix) && counts(key) : key === prefix;
  const isNewer = (key: string): boolean =>
    isWatched(key) && (gateway.view.get(Kind.kv, key)?.modifyIndex ?? 0) > index;
  signal.addEventListener('abort', end);
  const stop = gateway.onCommit((touched) => {
    for (const each of touched) {
      const key = keyOfTopic(each);
      if (key !== undefined && isNewer(key)) return end();
    }
  });
  try {
    if (signal.aborted || isNewer(prefix)) return;
    if (counts !== undefined) {
      for await (const page of scheduler.paced(scanKeys(gateway.view, keysBelow(prefix))))
        if (signal.aborted || page.some(({ key, modifyIndex }) => modifyIndex > index && counts(key))) return;
    }
    await promise;
  } finally {
    stop();
    signal.removeEventListener('abort', end);
  }
}
