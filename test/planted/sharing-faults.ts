import type { PlantedFault } from './faults.ts';

const simulation = ['sim/sharing/federation', 'copies converge after faults'] as const;

/** The rules of sharing between datacenters, each taken out. */
export const sharingFaults: readonly PlantedFault[] = [
  {
    name: 'sharing: a new gateway at home does not read consistently first',
    file: 'src/sharing/home.ts',
    change: [
      'mustConfirm ? await confirm(feed) : undefined',
      'isConsistent ? await confirm(feed) : undefined',
    ],
    caughtBy: simulation,
  },
  {
    name: 'sharing: a rebuilt home is followed',
    file: 'src/sharing/copy-loop.ts',
    change: ['cluster !== this.follow.cluster', 'false'],
    caughtBy: simulation,
  },
  {
    name: 'sharing: a token is written before its policies',
    file: 'src/sharing/copy-writer.ts',
    change: ['linksOf(feed, row).filter((key) => !ready.has(key))', '[] as string[]'],
    caughtBy: ['sim/sharing/copies', 'get no token before its policy'],
  },
  {
    name: 'sharing: a policy is deleted before its tokens have changed',
    file: 'src/sharing/copy-writer.ts',
    change: ['if (isLinkTarget(feed, key)) this.#pending.set', 'if (false) this.#pending.set'],
    caughtBy: simulation,
  },
];
