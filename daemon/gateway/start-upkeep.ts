import { instant } from '../../src/io/host/clock.ts';
import { startHousekeeping } from '../../src/runtime/housekeeping.ts';
import type { Migration } from './open-migration.ts';
import { watchDisk } from '../../compat/fleet/disk-space.ts';
import { monoMs, type Core } from './open-core.ts';

/** Starts to remove old tombstones, and to watch the database file and the free space. Returns a function that stops it. */
export function startUpkeep(core: Core, migration: Migration): () => void {
  const {
    options,
    current: { config },
    store,
    replica,
    space,
    fleet,
    log,
    databaseProblem,
  } = core;
  const { loop, machine } = fleet;
  const stopHousekeeping = startHousekeeping({
    loop,
    monoMs,
    highestIndex: () => replica.highestIndex,
    stableStamp: () => {
      const needed = [machine.stableStamp(instant()), migration.tombstonesNeededFrom()];
      const known = needed.filter((each) => each !== undefined);
      return known.length === 0 ? undefined : Math.min(...known);
    },
    tombstoneMs: 15 * 60_000,
    intervalMs: 60_000,
    checkFile: () => {
      const problem = databaseProblem?.();
      if (problem !== undefined) options.onFatal(problem);
    },
  });
  const stopWatchingDisk =
    config.stateInMemory || config.dataDir === undefined
      ? undefined
      : watchDisk(
          fleet,
          space,
          config.dataDir,
          () => store.size(),
          (err) => log.warn({ err }, 'the free space of data_dir is not known'),
        );
  return () => {
    stopHousekeeping();
    stopWatchingDisk?.();
  };
}
