// What gateways and light agents of release 0.9 still read, and this release only sends. The next release deletes this file, and
// with it every use of it. Nothing here may be read back.

/** In the reply to the call `hello`. Without these, 0.9 turns gates red, stops reverse replication, and refuses `swap -keep-node`. */
export const peerFlags = {
  enforcesAcl: true,
  copiesQueries: true,
  keepsLocks: true,
  keepsNodes: true,
} as const;

/** In the reply to the call `settings`. Without it, 0.9 compares fewer keys. */
export const settingsFlags = { knowsAllKeys: true } as const;

/** In Consul's settings within that reply. 0.9 requires the field, and uses `allDepartures`. */
export const consulSettingsFields = { departures: [] } as const;

/** In the register that describes Consul. Without it, 0.9 only warns of some settings that must stop a step. */
export const sourceFlags = { comparesAllSettings: true } as const;

/** In the gossip messages `want` and `sync-vector`, whose fields are positional. 0.9 requires these numbers, and ignores them. */
export const wantFields = { safeStampS: 0 } as const;
export const vectorFields = { collectedBelow: 0, seenStampS: 0 } as const;

/** In a light agent's request to attach. Without it, a gateway of 0.9 sends names that the agent's clients may not read. */
export const attachFlags = { readsDigests: true } as const;

/** In a gateway's response to `ready`. Without it, a light agent of 0.9 that has kept its node at Consul avoids the gateway. */
export const readinessFlags = { keepsNodes: true } as const;

/** In its response to `attach`. Without it, that agent sends its whole node with each change, in a field that is no longer read. */
export const attachedFlags = { takesChanges: true } as const;

/** In the reply to the call `report-facts`. Without it, a report that 0.9 makes does not say what the problems of replication are. */
export const reportFactsFlags = { areTroublesPublic: true } as const;

/** In a gateway's response to CONNECT. Without it, a light agent of 0.9 sends no pings on a multiplexed connection. */
export const pingsHeaderLine = 'x-grapevine-pings: 1\r\n';

/** 0.9 cannot decode the call `revocations`, so it is not sent there. */
export const hearsRevocations = ({ protocolMax }: { readonly protocolMax: number }): boolean =>
  protocolMax > 7;

/** Nor can it decode the call `log-position`, or the message `forward-cancel`. */
export const [hearsLogPositions, hearsCancellations] = [hearsRevocations, hearsRevocations];

const noTimes = { count: 0, sum: 0, max: 0, zero: 0, buckets: [] };
const noAgreement = { asked: 0, agreed: 0, unknown: 0 };
const noBins = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 20_000, 30_000, 60_000].map(
  (tMs) => ({ tMs, fresh: 0, stale: 0, unknown: 0 }),
);
const cellFields = { ages: [60_000, 300_000, 600_000].map((ageMs) => ({ ageMs, n: 0, open: 0 })) };
const scopeFields = {
  versionsBehind: [],
  visibility: { own: noBins, zone: noBins, all: noBins },
  agreement: { zone: noAgreement, all: noAgreement },
};

/** For the reply to the call `evidence`, and for `evidence.json` after a downgrade. 0.9 refuses evidence without these counters. */
export function withOldCounters<
  T extends { readonly cells: readonly { readonly wake: object }[]; readonly scopes: readonly object[] },
>(counted: T): T {
  return {
    ...counted,
    cells: counted.cells.map((cell) => ({
      ...cell,
      ...cellFields,
      wake: { ...cell.wake, later: noTimes, earlier: noTimes },
    })),
    scopes: counted.scopes.map((scope) => ({ ...scope, ...scopeFields })),
  };
}
