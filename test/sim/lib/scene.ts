import { expect } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { lose } from './lose.ts';
import { runSeed } from './run-seed.ts';
import type { Plan } from './plan.ts';

export const prefix = 'lent-0/';
export const ttlMs = 60_000;

export interface Scene {
  readonly fleet: Fleet;
  /** Owns the prefix, and coordinates its steps. */
  readonly owner: SimGateway;
  readonly other: SimGateway;
  readonly pass: (ms: number) => Promise<void>;
  readonly cutOver: () => Promise<void>;
}

/** Plays a script with three gateways and a prefix in `local-reads`. Answers how often each kind of thing happened. */
export async function play(
  script: (scene: Scene) => Promise<void>,
  groupSize = 0,
  plan: Partial<Plan> = {},
  seed = '1',
): Promise<Readonly<Record<string, number>>> {
  const { problems, migration } = await runSeed(seed, {
    limits: { moves: true, gatewaysMax: 3, faults: ['restore-backup'] },
    mutation: {
      name: 'one region, and sessions with a TTL',
      plan: {
        regions: 1,
        skewMs: 0,
        settleMs: 60_000,
        groupSize,
        migratesCatalog: false,
        shadowPercent: 0,
        ...plan,
      },
      options: (options) => ({ ...options, ttlMsOf: () => ttlMs }),
    },
    script: async (fleet, pass) => {
      const [owner, other] = [must(fleet.gateways[0]), must(fleet.gateways[2])];
      const cutOver = async (): Promise<void> => {
        fleet.migration.step(owner, prefix, () => {});
        await pass(5000);
        expect(fleet.migration.phaseOf(other, prefix)).toBe('cutover');
      };
      await pass(3000);
      await script({ fleet, owner, other, pass, cutOver });
    },
  });
  expect(problems).toEqual([]);
  return migration;
}

export function cutOff({ network }: Fleet, gateway: SimGateway): void {
  network.cut((a, b) => (a === gateway) !== (b === gateway));
}

/** For `forMs`, log entries are lost on their way to a gateway. Probes and calls arrive. */
export function loseEntries({ queue }: Fleet, gateway: SimGateway, forMs: number): void {
  const untilMs = queue.nowMs + forMs;
  lose([gateway], ({ family }) => family === 'replication' && queue.nowMs < untilMs);
}
