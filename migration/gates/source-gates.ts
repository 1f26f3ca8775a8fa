import type { SourceContext } from '../ports/parts.ts';
import { enterpriseProblem, readDatacenter, storedDatacenter } from '../consul/cluster/source-traits.ts';
import { hidesSilently } from '../replication/rules/catalog-decision.ts';
import { aclOfSource } from '../acl/acl-origin.ts';
import { unnamed } from '../acl/ask-servers.ts';
import { closedPortsText, missingSettingsText } from '../status-troubles.ts';
import type { SettingsStatus } from '../status.ts';
import type { GateFinding } from '../gate.ts';
import { namingCatalog } from '../ports/naming.ts';
import type { MigrationKind } from '../../src/state/migration/phases.ts';

// Gates about Consul itself. They are red only for what is known: whether Consul responds is another gate's business, and a
// migration whose Consul has died must still reach `final`.

export interface SourceTraits {
  readonly ownDatacenter: string;
  /** Undefined: Consul does not respond, and the fleet has not stored it. */
  readonly datacenter: string | undefined;
  /** Why this Consul Enterprise cannot be migrated. */
  readonly enterprise: string | undefined;
}

export async function readSourceTraits({ gateway, phases, consul }: SourceContext): Promise<SourceTraits> {
  const [datacenter, enterprise] = await Promise.all(
    [readDatacenter, enterpriseProblem].map((read) => read(consul).catch(() => undefined)),
  );
  return {
    ownDatacenter: gateway.datacenter,
    datacenter: datacenter ?? storedDatacenter(phases.source),
    enterprise,
  };
}

export function judgeDatacenter(sourceTraits: SourceTraits | undefined): GateFinding {
  if (sourceTraits?.datacenter === undefined)
    return { state: 'green', detail: "Consul does not tell its datacenter's name" };
  const { datacenter, ownDatacenter } = sourceTraits;
  if (datacenter === ownDatacenter)
    return { state: 'green', detail: `Consul and the gateways are both in ${datacenter}` };
  return {
    state: 'red',
    detail:
      `Consul's datacenter is ${datacenter} and the gateways' is ${ownDatacenter}, so scoped policies, DNS names and ?dc= would ` +
      `mean the wrong one. Roll back to passthrough, then start the gateways with -datacenter=${datacenter} and empty data directories`,
  };
}

export function judgeEdition(sourceTraits: SourceTraits | undefined): GateFinding {
  return sourceTraits?.enterprise === undefined
    ? { state: 'green', detail: 'no namespaces or partitions were found' }
    : { state: 'red', detail: sourceTraits.enterprise };
}

/**
 * The rules that the migration token lacks to see the whole catalog, if Consul does not say when it leaves entries out. Where
 * it does, replication notices it. Undefined: Consul could not be asked.
 */
export async function readUnreadable({
  phases,
  consul,
}: SourceContext): Promise<readonly string[] | undefined> {
  const acl = phases.source?.acl;
  if (acl === 'off') return [];
  if (acl === undefined) return undefined;
  const { token } = consul;
  try {
    const { version } = await consul.reader.self();
    if (!hidesSilently({ aclsEnabled: true, tokenGiven: token !== '', version })) return [];
    const told = await aclOfSource(consul).verdicts(token, acl);
    const denied = told?.verdicts.filter(
      ({ resource, access, allowed }) =>
        (resource === 'node' || resource === 'service') && access === 'read' && !allowed,
    );
    return denied?.map(({ resource, name }) =>
      name.endsWith(unnamed)
        ? `${resource}_prefix ${JSON.stringify(name.slice(0, -unnamed.length))}`
        : `${resource} ${JSON.stringify(name)}`,
    );
  } catch {
    return undefined;
  }
}

export function judgeCatalogPermissions(unreadable: readonly string[] | undefined): GateFinding {
  if (unreadable === undefined)
    return { state: 'unknown', detail: 'Consul does not tell what the migration token may read' };
  if (unreadable.length === 0) return { state: 'green', detail: 'Consul hides nothing without saying so' };
  return {
    state: 'red',
    ...namingCatalog(
      (mark) =>
        `the migration token may not read ${mark(unreadable.slice(0, 5).join(', '))}, and this Consul does not say when it leaves ` +
        'entries out, so the gateways may lack them: give the token read on all nodes and services',
    ),
  };
}

export function judgeSettings(settings: SettingsStatus | undefined, of: MigrationKind): GateFinding {
  if (settings === undefined) return { state: 'unknown', detail: 'the settings were not compared' };
  const { missing, advised = [], unchecked, isPending } = settings;
  const closed = of === 'catalog' ? settings.closedPorts : undefined;
  const lacks = [
    ...(missing.length > 0 ? [missingSettingsText(missing)] : []),
    ...(closed ? [closedPortsText(closed)] : []),
  ];
  if (missing.length > 0 || closed?.refuses) return { state: 'red', detail: lacks.join('. ') };
  const detail = [
    ...(unchecked.length > 0
      ? [
          `the settings of Consul's servers were not compared with those of every gateway: ${unchecked.join('; ')}`,
        ]
      : []),
    ...(advised.length > 0 ? [missingSettingsText(advised)] : []),
    ...lacks,
  ].join('. ');
  if (detail === '')
    return {
      state: 'green',
      detail: "the gateways set every key in which Consul's servers depart from the default",
    };
  return isPending ? { state: 'unknown', detail } : { state: 'green', warns: true, detail };
}
