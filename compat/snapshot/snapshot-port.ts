import type { Demand } from '../wire/freshness.ts';

export interface Refused {
  readonly kind: 'refused';
  readonly message: string;
}

/** The outcome of a restore. If refused, nothing was changed, unless the message says so. `notes`: what was left out. */
export type RestoreResult =
  | {
      readonly kind: 'restored';
      readonly written: number;
      readonly deleted: number;
      readonly notes: readonly string[];
    }
  | Refused;

/** Saves and restores archives of the gateway's state. */
export interface SnapshotPort {
  /**
   * Makes a consistent copy and returns its archive as a stream. The stream must be read or closed: temporary files
   * are removed when it ends.
   */
  save(consistency: Demand['consistency']): Promise<AsyncIterable<Uint8Array> | Refused>;
  /** Verifies the whole archive before anything is replaced. */
  restore(archive: AsyncIterable<Uint8Array>): Promise<RestoreResult>;
}
