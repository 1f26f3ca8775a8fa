import { immortalLocks } from '../locks/lost-locks.ts';
import type { ConsulContext } from '../ports/parts.ts';
import { judgeAclReplication } from './federation.ts';
import { judgeRows, type Gate } from './gates.ts';
import { readSourceTraits } from './source-gates.ts';
import type { AclOrigin } from '../acl/acl-origin.ts';
import type { AskVerdicts } from '../acl/fleet-verdicts.ts';

/** What `grapevine migrate acl` asks before the fleet takes over Consul's ACLs. */
export interface TakeOverCheck {
  readonly gates: readonly Gate[];
  /** Whether Consul's servers were seen to have `enable_key_list_policy`. */
  readonly keyListPolicy: boolean;
}

export async function checkTakeOver(
  context: ConsulContext,
  origin: AclOrigin,
  askVerdicts: AskVerdicts,
): Promise<TakeOverCheck> {
  const [sourceTraits, verdicts, replication] = await Promise.all([
    readSourceTraits(context),
    askVerdicts(0),
    judgeAclReplication(context),
  ]);
  const locked = immortalLocks(context);
  return {
    gates: judgeRows(({ atImport }) => atImport?.({ sourceTraits, verdicts, replication, locked })),
    // This is asked after the comparison, during which any token may have revealed the setting.
    keyListPolicy: verdicts.kind === 'compared' && (await origin.tokens.keyListPolicy('')),
  };
}
