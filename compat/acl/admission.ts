import { getAcl } from '../../src/state/acl/values.ts';
import type { Store } from '../../src/state/store.ts';
import type { FleetPort } from '../fleet/fleet-port.ts';
import { otherMembers } from './servers.ts';

// Every gateway of a fleet with ACLs must enforce them, and their secrets must not travel in plain text.

export const disabledProblem =
  'ACLs cannot be written through a gateway that would not enforce them: set acl { enabled = true } at this gateway, and restart it';

export const plaintextProblem =
  'ACLs hold secrets, which do not travel over gossip that is not encrypted: give all gateways one key with -encrypt ' +
  '(`grapevine keygen` prints one), and leave encrypt_verify_outgoing on';

function enforcesAcls(tags: Readonly<Record<string, string>>): boolean {
  return tags['acls'] === '1';
}

/** Why a gateway must not join a fleet that has ACLs; undefined: it may. */
export function aclJoinProblem(
  store: Store,
  tags: Readonly<Record<string, string>>,
  encrypted: boolean,
): string | undefined {
  if (getAcl(store, 'bootstrap', '') === undefined) return undefined;
  if (!encrypted) return plaintextProblem;
  return enforcesAcls(tags)
    ? undefined
    : 'this fleet has access control lists, which it would not enforce: set acl { enabled = true } there';
}

/** Why no token may be written now. */
export function writeProblem(fleet: FleetPort, isEncrypted: boolean): string | undefined {
  const others = otherMembers(fleet);
  const open = others.filter(({ facts }) => !enforcesAcls(facts.tags)).map(({ facts }) => facts.name);
  if (open.length > 0) {
    return (
      `ACLs cannot be written before every gateway enforces them: ${open.join(', ')} would not. Set ` +
      'acl { enabled = true } there'
    );
  }
  return others.length > 0 && !isEncrypted ? plaintextProblem : undefined;
}
