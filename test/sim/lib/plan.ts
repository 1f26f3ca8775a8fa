import type { WorkloadMix } from './clients.ts';
import type { LinkFaults } from './network.ts';
import type { Rng } from './rng.ts';

export const faultKinds = [
  'partition-set',
  'partition-region',
  'partition-one-way',
  'slow-links',
  'narrow-links',
  'loss-burst',
  'slow-disk',
  'crash',
  'crash-before-commit',
  'crash-after-commit',
  'pause',
  'clock-step',
  'wrong-clock',
  'move',
  'restore-backup',
  'leave',
  'join',
  'handoff',
  'takeover',
] as const;

/** Further faults of a fleet with a group. */
export const groupFaultKinds = [
  'isolate',
  'planned-stop',
  'wipe',
  'slow-disks',
  'power-cut',
  'damage',
  'hung-disk',
  'large-session',
] as const;

/** Faults of several steps, in staged/. Each is for fleets with a group, with a migration, or without one. */
export const stagedKinds = {
  'late-servers': 'group',
  'mute-server': 'group',
  'returning-owner': 'no migration',
  'split-transaction': 'no migration',
  'leaving-clients': 'no migration',
  'many-locks': 'migration',
  'double-relays': 'migration',
  'lost-node-id': 'migration',
} as const;

export type StagedKind = keyof typeof stagedKinds;

export type FaultKind = (typeof faultKinds)[number] | (typeof groupFaultKinds)[number];

/** The random settings of a run. */
export interface Plan {
  readonly seed: string;
  readonly gateways: number;
  readonly regions: number;
  /** How long clients and faults go on, in ms. */
  readonly activeMs: number;
  /** How long the replicas have to become equal after all faults have ended. */
  readonly settleMs: number;
  readonly faults: readonly FaultKind[];
  readonly staged: readonly StagedKind[];
  readonly faultEveryMs: number;
  readonly links: Partial<LinkFaults>;
  /** How far a wall clock is wrong at most. */
  readonly skewMs: number;
  readonly driftPpm: number;
  /** How long tombstones are kept at least; undefined: none is collected. */
  readonly tombstoneMs: number | undefined;
  /** Mean time of a flush. */
  readonly flushMs: number;
  readonly zones: number;
  readonly keysPerPrefix: number;
  readonly clientsPerGateway: number;
  readonly thinkMs: number;
  readonly mix: WorkloadMix;
  /** See `WorkloadOptions`. */
  readonly valueBytes: number;
  readonly roams: boolean;
  /** How many further zones are lent to a source Consul and taken back. */
  readonly lentZones: number;
  /** Whether the catalog is migrated beside those zones. */
  readonly migratesCatalog: boolean;
  /** Whether the programs of `SharedKeys` run. They need a migration, and one region. */
  readonly sharesKeys?: boolean;
  /** The share of reads that the migration compares with Consul. */
  readonly shadowPercent: number | undefined;
  /** `migration.limits.lag`. Left out: a minute. */
  readonly lagMsMax?: number;
  /** `migration.limits.requests_per_second` */
  readonly requestsPerSecondMax: number;
  /** How many of the first gateways are a group; 0 for none. */
  readonly groupSize: number;
}

export interface PlanLimits {
  readonly gatewaysMin?: number;
  readonly gatewaysMax?: number;
  readonly regionsMax?: number;
  readonly activeMsMax?: number;
  /** With a migration: zones that are lent to a source Consul and taken back. */
  readonly lent?: boolean;
  /** With nothing but a migration, and few faults between its moves: many more of them are made. */
  readonly moves?: boolean;
  /** With `moves`: in one region, with the programs of `SharedKeys`. */
  readonly shared?: boolean;
  /** With a group that owns the root zone, and at whose leader many faults aim. */
  readonly group?: boolean;
  /** Only these; all by default. */
  readonly faults?: readonly (FaultKind | StagedKind)[];
}

/**
 * Draws the plan of a run. As in swarm testing (Groce et al., 2012), each run leaves out some kinds of faults and
 * operations, since some defects show only without them.
 */
export function planOf(seed: string, rng: Rng, limits: PlanLimits = {}): Plan {
  const named = limits.faults?.filter((kind): kind is FaultKind => !(kind in stagedKinds));
  const kinds = named ?? [...faultKinds, ...(limits.group === true ? groupFaultKinds : [])];
  const share = rng.pick([0, 0.15, 0.3, 0.5, 1]);
  const sometimes = (weight: number, probability: number): number => (rng.chance(probability) ? weight : 0);
  const lossy = rng.chance(0.6);
  const plan: Plan = {
    seed,
    gateways: rng.between(limits.gatewaysMin ?? 3, limits.gatewaysMax ?? 9),
    regions: rng.between(2, limits.regionsMax ?? 4),
    activeMs: rng.between(8000, limits.activeMsMax ?? 25_000),
    settleMs: 180_000,
    faults: kinds.filter(
      (kind) =>
        limits.faults !== undefined || (kind === 'narrow-links' ? rng.split(kind) : rng).chance(share),
    ),
    staged: stagedOf(rng, limits),
    faultEveryMs: rng.range(500, 5000),
    links: lossy
      ? {
          loss: rng.pick([0, 0.01, 0.02, 0.1, 0.25]),
          duplication: rng.pick([0, 0, 0.02, 0.2]),
          reordering: rng.pick([0, 0.05, 0.3]),
          reorderMs: rng.pick([5, 50, 400]),
          jitterMs: rng.pick([0, 1, 10]),
        }
      : {},
    skewMs: rng.pick([0, 10, 500, 60_000]),
    driftPpm: rng.pick([0, 20, 200]),
    tombstoneMs: rng.pick([undefined, 0, 500, 3000]),
    flushMs: rng.pick([0.1, 0.5, 3, 15]),
    zones: rng.between(0, 3),
    keysPerPrefix: rng.between(1, 4),
    clientsPerGateway: rng.between(1, 2),
    thinkMs: rng.pick([60, 150, 400]),
    mix: {
      put: 10,
      cas: sometimes(8, 0.7),
      remove: sometimes(4, 0.6),
      removeTree: sometimes(0.5, 0.3),
      txn: sometimes(3, 0.5),
      consistentRead: 6,
      localRead: 15,
      lock: sometimes(8, 0.6),
      session: sometimes(1, 0.5),
      catalog: sometimes(3, 0.4),
    },
    lentZones: limits.lent === true ? rng.between(1, 2) : 0,
    requestsPerSecondMax: 10_000,
    groupSize: 0,
    valueBytes: rng.pick([0, 0, 2000, 300_000]),
    roams: rng.chance(0.5),
    // Other plans have clients that register without HTTP, and would not expect Consul to own the catalog.
    migratesCatalog: limits.moves === true && rng.split('catalog').chance(0.5),
    shadowPercent: rng.split('shadow').pick([0, 100]),
    ...(limits.moves === true && {
      lentZones: 1,
      zones: 0,
      clientsPerGateway: 0,
      faultEveryMs: 20_000,
      links: { jitterMs: 1 },
      faults: named ?? ['crash', 'partition-set'],
    }),
    ...(limits.shared === true && { regions: 1, sharesKeys: true }),
  };
  if (limits.group !== true) return plan;
  const isGrowing = plan.staged.includes('late-servers');
  return {
    ...plan,
    groupSize: plan.gateways >= 5 && rng.chance(0.3) && !isGrowing ? 5 : 3,
    faultEveryMs: plan.faultEveryMs / 2,
  };
}

function stagedOf(rng: Rng, { faults, group, lent, moves }: PlanLimits): readonly StagedKind[] {
  const migration = lent === true || moves === true;
  const fits = { group: group === true && !migration, migration, 'no migration': !migration };
  return (Object.keys(stagedKinds) as StagedKind[]).filter(
    (kind) => fits[stagedKinds[kind]] && (faults?.includes(kind) ?? rng.split(kind).chance(0.25)),
  );
}
