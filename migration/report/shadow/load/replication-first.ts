import type { Clock } from '../../../../src/kernel/clock.ts';
import type { ReplicationLag } from '../../../ports/parts.ts';

export interface ReplicationFirstOptions {
  readonly clock: Pick<Clock, 'sleep'>;
  /** The lag of each rule that this gateway replicates. */
  readonly lags: () => readonly Pick<ReplicationLag, 'lagMs' | 'lagCause'>[];
  readonly lagMsMax: number;
  readonly signal: AbortSignal;
}

const pollMs = 100;
/** The rest of the limit is left for the work that has already begun. */
const lagShare = 1 / 3;
/** All delays of one comparison together. A cutover waits nine minutes for its result. */
const delayMsMax = 120_000;

/**
 * Returns what one whole comparison awaits before each request: a delay while replication is late for want of this gateway's core.
 * Otherwise the comparison before a cutover would cause the lag that blocks it.
 */
export function replicationFirst({
  clock,
  lags,
  lagMsMax,
  signal,
}: ReplicationFirstOptions): () => Promise<void> {
  let leftMs = delayMsMax;
  let delay: Promise<void> | undefined;
  const isLate = (): boolean =>
    lags().some(({ lagMs, lagCause }) => lagCause === 'core' && lagMs > lagShare * lagMsMax);
  const wait = async (): Promise<void> => {
    for (; leftMs > 0 && !signal.aborted && isLate(); leftMs -= pollMs) await clock.sleep(pollMs, signal);
  };
  return () => (delay ??= wait().finally(() => (delay = undefined)));
}
