import { migrationSource } from '../../src/state/migration/rules.ts';
import { readAclPrimary } from '../consul/read/inventory.ts';
import { heardDatacenters } from '../ports/heard-datacenters.ts';
import type { PartContext } from '../ports/parts.ts';
import type { StepRefusal } from './authority-move.ts';

/**
 * Why a secondary cannot roll back: its Consul replicates ACLs from the primary's Consul, which gets no revocation after the primary's
 * import. Every gateway of a secondary stores the primary's write pause before that import (../acl/global-acl-writes.ts).
 */
export async function primaryImportRefusal({
  gateway,
  consul,
}: Pick<PartContext, 'gateway' | 'consul'>): Promise<
  (StepRefusal & { readonly status: number }) | undefined
> {
  const importers = heardDatacenters(gateway.view).filter(({ acls }) => acls.state !== 'consul');
  if (importers.length === 0 || migrationSource(gateway.view)?.acl === 'off') return undefined;
  const read = consul && (await readAclPrimary(consul.forClient, gateway.datacenter));
  // While Consul does not respond, any other datacenter may be the primary. A secondary's new leader reports no replication at first.
  const importer = importers.find(
    ({ name }) => read?.ok !== true || name === (read.value || gateway.primaryDatacenter),
  );
  if (importer === undefined) return undefined;
  const isPassing = importer.acls.state === 'paused';
  const refused = isPassing
    ? `datacenter ${importer.name} is importing the ACLs, or has been unreachable since it began: try again in 30 s`
    : `datacenter ${importer.name} has imported the ACLs, so there is no rollback: Consul lacks new tokens, and accepts revoked ones. ` +
      'Nothing was changed. Complete the migration with "grapevine migrate finish"';
  return { refused, status: 409, ...(isPassing && { isPassing }) };
}
