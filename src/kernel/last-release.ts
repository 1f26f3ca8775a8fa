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
