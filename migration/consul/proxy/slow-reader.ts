import type { KeepBody } from '../../../compat/http/response/body-store.ts';

/** How long a client may leave a chunk unread while others need its connection. */
const patienceMs = 100;

/**
 * A long response of Consul, at the pace of its reader. If that reader is slow while `isCrowded`, the rest is fetched and stored, which
 * frees the connection.
 */
export async function* forSlowReader(
  body: AsyncIterable<Uint8Array>,
  isCrowded: () => boolean,
  keep: KeepBody,
): AsyncGenerator<Uint8Array> {
  const chunks = body[Symbol.asyncIterator]();
  let keeping: ReturnType<KeepBody> | undefined;
  let isWithReader = false;
  const timer = setInterval(() => {
    if (!isWithReader || !isCrowded()) return;
    clearInterval(timer);
    keeping = keep({ [Symbol.asyncIterator]: () => chunks });
    // The reader gets the error when it comes that far.
    keeping.catch(() => undefined);
  }, patienceMs).unref();
  try {
    for (;;) {
      const next = await chunks.next();
      if (next.done === true) return;
      isWithReader = true;
      yield next.value;
      isWithReader = false;
      if (keeping !== undefined) break;
    }
    const kept = await keeping;
    if (!kept.ok) throw new Error(kept.error);
    yield* kept.value.stored?.chunks() ?? [kept.value.body];
  } finally {
    clearInterval(timer);
    keeping?.then((kept) => kept.ok && kept.value.stored?.release()).catch(() => undefined);
  }
}
