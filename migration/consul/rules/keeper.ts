/**
 * The name of the *keeper*: the session that holds at Consul the gateways' locks after a cutover, so that nobody can take
 * them there. It has no TTL, no checks and no lock-delay.
 */
export const keeperName = 'grapevine keeper';

export const canaryName = 'grapevine canary';

/** The sessions that the gateways create at Consul for themselves. */
export const ownSessionNames: readonly string[] = [canaryName, keeperName];
