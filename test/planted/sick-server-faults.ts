import type { PlantedFault } from './faults.ts';

/** Seeds with a group of three, and only these kinds of faults. */
function seedsWith(faults: string): Pick<PlantedFault, 'caughtBy' | 'simulatorFlags'> {
  return { caughtBy: 'simulator', simulatorFlags: ['--group', '--gateways', '3', '--faults', faults] };
}

/** Each removes one thing that keeps a server's clock or disk, or one large command, from harming its group. */
export const sickServerFaults: readonly PlantedFault[] = [
  {
    name: 'sick servers: stamps follow the own wall clock',
    file: 'src/node/fleet-clock.ts',
    change: ['if (this.#voters.length === 0 && !expectsPeers) return now;', 'return now;'],
    ...seedsWith('wrong-clock'),
  },
  {
    name: 'sick servers: all servers issue the same fresh indexes',
    file: 'src/kernel/stamp.ts',
    change: ['period + 2 * indexSuffix + 1', 'period + 1'],
    ...seedsWith('clock-step,handoff'),
  },
  {
    name: 'sick servers: a damaged row is not fetched again',
    file: 'src/node/replica/replica-core.ts',
    change: ['this.lostDots = lostDots(options.store);', ''],
    ...seedsWith('damage'),
  },
  {
    name: 'sick servers: the end of a session is one batch',
    file: 'src/node/groups/group-writer.ts',
    change: ['room: { bytes: batchBytesMax, records: batchRecordsMax },', ''],
    ...seedsWith('large-session'),
  },
  {
    name: 'sick servers: a leader whose disk hangs keeps its place',
    file: 'src/group/leader.ts',
    change: ['const successor = isOutrun ?', 'const successor = false ?'],
    ...seedsWith('hung-disk'),
  },
];
