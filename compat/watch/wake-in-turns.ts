/** Runs work in a later round of the event loop. */
export type InTurn = (work: () => void) => Promise<void>;

/** Wakes the first clients now, and the others some at a time, so that new requests are served in between. */
export function wakeInTurns<T>(
  clients: readonly T[],
  wake: (client: T) => void,
  inTurn: InTurn,
  /** To answer so many takes a few milliseconds. */
  wokenAtOnceMax = 200,
): Promise<void> {
  const wakeFrom = (at: number): void => clients.slice(at, at + wokenAtOnceMax).forEach(wake);
  const wakeOthers = async (): Promise<void> => {
    for (let at = wokenAtOnceMax; at < clients.length; at += wokenAtOnceMax) await inTurn(() => wakeFrom(at));
  };
  wakeFrom(0);
  return wakeOthers();
}
