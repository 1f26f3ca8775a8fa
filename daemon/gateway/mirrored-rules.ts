import { unrestricted } from '../../compat/acl/access-control.ts';
import type { MigrationPort } from '../../compat/routes/grapevine/migration-port.ts';
import { ruleName } from '../../compat/snapshot/notes.ts';
import type { StatusBody } from '../../migration/status.ts';
import { phaseRules } from '../../src/state/migration/rules.ts';
import type { ReadView } from '../../src/state/store.ts';

/** See `GrapevineMeta.mirrored`. Only the gateway that copies knows it. */
export async function mirroredRules(view: ReadView, migration: MigrationPort): Promise<readonly string[]> {
  if (!phaseRules(view).some(({ phase }) => phase === 'mirror')) return [];
  const response = await migration.ask('status', {}, unrestricted);
  if (response.status !== 200) return [];
  return (response.body as StatusBody).gateways
    .flatMap(({ status }) => status?.rules ?? [])
    .filter(({ tail }) => tail?.backfilled === true && !tail.problem)
    .map(({ kind, prefix }) => ruleName({ of: kind, prefix }));
}
