import type { PlantedFault } from './faults.ts';

export const freshnessFaults: readonly PlantedFault[] = [
  {
    name: 'freshness: a handler decides a 404 before the check',
    file: 'compat/routes/serve-locally.ts',
    change: ['? route.reads(request)', '? []'],
    caughtBy: ['sim/roaming', 'no fault'],
  },
  {
    name: 'freshness: a list over two phases does not ask the leader',
    file: 'migration/routing/key-router.ts',
    change: [
      'await context.freshness.beforeRead(keysRead(request), options)',
      'context.freshness.unasked(keysRead(request))',
    ],
    caughtBy: ['sim/own-writes', 'at a standby that lacks it'],
  },
  {
    name: 'freshness: a list over two phases claims the age 0',
    file: 'migration/routing/merged-lists.ts',
    change: ['fresh.lastContactMs,', '0,'],
    caughtBy: ['sim/own-writes', 'has the age of the copy'],
  },
  {
    name: 'freshness: a registration is not announced',
    file: 'migration/routing/group-peers.ts',
    change: ['if (!this.isAnnouncing) return;', 'if (this.#context.phases.known) return;'],
    caughtBy: ['sim/roaming', 'no fault'],
  },
  {
    name: 'freshness: the copy is trusted at once in local-reads',
    file: 'migration/routing/group-peers.ts',
    change: ['isOutOfTouch || this.#settledStep !== phases.catalog?.step', 'isOutOfTouch'],
    caughtBy: ['sim/roaming', 'no fault'],
  },
  {
    name: "freshness: a migration goes by its host's wall clock",
    file: 'daemon/gateway/run-migration.ts',
    change: ['clock: port.clock,', 'clock: { ...port.clock, fleetMs: () => Date.now() },'],
    caughtBy: ['sim/held-locks', 'an hour ahead'],
  },
  {
    name: "freshness: Consul's tokens expire by the host's wall clock",
    file: 'migration/acl/source-access.ts',
    change: ['expiryClockMs: () => gateway.clock.fleetMs()', 'expiryClockMs: () => Date.now()'],
    caughtBy: ['sim/token-expiry', 'token of Consul'],
  },
];
