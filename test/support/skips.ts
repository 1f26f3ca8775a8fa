import { gateNames } from '../../migration/gates/gates.ts';

/** These protect data and permissions, so a test that skips one of them names it. */
const kept = ['servers-swapped', 'all-keys-copied', 'node-names', 'acl-verdicts'];

/** The `skip` of a step in a test that has no time for evidence. */
export const mostGates: readonly string[] = gateNames.filter((name) => !kept.includes(name));

/** The same as flags of `migrate phase`. */
export const skipMostGates: readonly string[] = mostGates.map((name) => `-skip=${name}`);
