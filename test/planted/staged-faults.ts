import type { PlantedFault } from './faults.ts';

/** Seeds of the simulator with only this fault, which is in test/sim/lib/staged. */
function seedsWith(fault: string, fleet = '--gateways 3'): Pick<PlantedFault, 'caughtBy' | 'simulatorFlags'> {
  return { caughtBy: 'simulator', simulatorFlags: `${fleet} --seconds 8 --faults ${fault}`.split(' ') };
}

const [group, migration] = ['--group --gateways 4', '--moves --gateways 3'];

/** Each has lost an acknowledged write, or has given a lock two holders. */
export const stagedFaults: readonly PlantedFault[] = [
  {
    name: 'staged: three servers that arrive one by one keep one copy',
    file: 'compat/fleet/auto-group.ts',
    change: ['nextGroup(machine, rules, newId, port.now());', 'undefined;'],
    ...seedsWith('late-servers', group),
  },
  {
    name: 'staged: a starting owner does not wait for the takeovers that its peers know',
    file: 'src/node/gateway-machine.ts',
    change: ['() => this.#missedTakeovers.areAwaited', '() => false'],
    ...seedsWith('returning-owner'),
  },
  {
    name: 'staged: a restarted group leads before its startup check is over',
    file: 'src/node/groups/groups.ts',
    change: ['this.#mayLead && !options.isStarting()', 'this.#mayLead'],
    ...seedsWith('returning-owner', group),
  },
  {
    name: 'staged: an owner carries out a write whose client has left',
    file: 'src/node/requests/owned-commands.ts',
    change: ['if (isAbandoned(command)) return done(abandoned, now);', ''],
    ...seedsWith('leaving-clients'),
  },
  {
    name: "staged: a write whose client has left stays in the queue of the group's leader",
    file: 'src/node/groups/group-leader.ts',
    change: ['if (isAbandoned(command)) return abandoned;', ''],
    ...seedsWith('leaving-clients', group),
  },
  {
    name: "staged: a takeover may leave some of an owner's zones with it",
    file: 'compat/routes/grapevine/zones.ts',
    change: ['all ? undefined : splitProblem(fleet, prefix)', 'undefined'],
    ...seedsWith('split-transaction'),
  },
  {
    name: 'staged: a rollback restores all locks in its write pause',
    file: 'migration/locks/rules/paused-locks.ts',
    change: ['const pausedLocksMax = 100;', 'const pausedLocksMax = Infinity;'],
    ...seedsWith('many-locks', migration),
  },
  {
    name: 'staged: a relayed record keeps the size of its former entry',
    file: 'src/node/replica/merging.ts',
    change: [
      'origin: origin.ref, seq, beside });\n  }\n\n  /** Removes',
      'origin: origin.ref, seq });\n  }\n\n  /** Removes',
    ],
    ...seedsWith('double-relays', migration),
  },
  {
    name: "staged: a swapped host's node without an ID counts as another host's",
    file: 'migration/reverse/rules/kept-node.ts',
    change: ['!hasLostId(node, found)', 'true'],
    ...seedsWith('lost-node-id', migration),
  },
  {
    name: 'staged: a server that cannot send tells its holders late',
    file: 'compat/fleet/lock-check.ts',
    change: ['this.#holders.failedAgoMs(lock);', 'Infinity;'],
    ...seedsWith('mute-server', group),
  },
];
