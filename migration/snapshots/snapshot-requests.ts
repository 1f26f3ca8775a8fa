import type { ProxiedRequest } from '../../compat/http/interceptor.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { failure, type Reply } from '../../compat/wire/http.ts';
import { authorityOf, clientRules } from '../../src/state/migration/phases.ts';
import type { PartContext } from '../ports/parts.ts';
import type { Routed } from '../routing/routed-request.ts';
import type { Sides } from '../routing/sides.ts';
import { completeBackup } from './complete-backup.ts';

/** Serves `/v1/snapshot` during a migration from the side that has all data, and refuses it if neither side has. */
export function routeSnapshot(context: PartContext, asked: RoutedRequest, { consul }: Sides): Routed {
  const { phases, settings } = context;
  // The backup jobs of a swapped server have not been changed, and reverse replication keeps Consul complete.
  const isConsulComplete =
    asked.context.acl?.isOn !== true && clientRules(phases.rules).every(({ phase }) => phase !== 'final');
  if (settings.server !== undefined && isConsulComplete && asked.request.method === 'GET') {
    const pass = (): ProxiedRequest | Reply => consul.pass(asked);
    return asked.request.query.has('stale') ? pass() : completeBackup(context, asked.request.caller, pass);
  }
  const authorities = new Set(clientRules(phases.rules).map(({ phase }) => authorityOf(phase)));
  const ownsAcls = asked.context.acl?.isOn === true || (phases.source?.acl ?? 'off') === 'off';
  if (authorities.size === 1 && authorities.has('here') && !ownsAcls && asked.request.method === 'GET') {
    return failure(
      409,
      'Consul still owns the ACLs, so the snapshot of a gateway would lack all tokens and policies. Until "grapevine migrate ' +
        'finish", save both: "consul snapshot save" at a Consul server, and "grapevine snapshot save" at a gateway',
    );
  }
  if (authorities.size === 1) return authorities.has('here') ? undefined : consul.passUnruled(asked);
  return failure(
    409,
    'Consul and the gateways each own a part of this datacenter, so neither side\'s snapshot is complete. "consul ' +
      'snapshot" at Consul saves its part, and "grapevine snapshot" at a gateway all that the gateways hold',
  );
}
