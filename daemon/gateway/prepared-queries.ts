import type { AccessControl } from '../../compat/acl/access-control.ts';
import { knownDatacenters } from '../../compat/fleet/datacenters.ts';
import type { GossipFleet } from '../../compat/fleet/gossip-fleet.ts';
import { PreparedQueries } from '../../compat/prepared-query/execution.ts';
import type { GatewayFacts } from '../../compat/routes/context.ts';
import { callerOf } from '../../compat/acl/permissions.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { DatacentersElsewhere } from './open-migration.ts';
import { askDatacenter } from '../../compat/fleet/other-datacenter.ts';
import type { Sharing } from '../../compat/sharing/open-sharing.ts';

/** How long another datacenter has for its response: resolvers wait five seconds for the whole. The value is an estimate. */
const answerMsMax = 4000;

/** The execution of prepared queries, with the fleet's other datacenters. */
export function openPreparedQueries(parts: {
  readonly view: ReadView;
  readonly gateway: GatewayFacts;
  readonly loop: DriveLoop;
  readonly fleet: GossipFleet;
  readonly access: AccessControl;
  readonly sharing: Sharing;
  readonly translateWanAddrs: boolean;
  /** Other datacenters that have no gateways yet; undefined: all have. */
  readonly elsewhere: () => DatacentersElsewhere | undefined;
}): PreparedQueries {
  const { view, gateway, loop, fleet, access, translateWanAddrs, elsewhere } = parts;
  const queries = new PreparedQueries({
    view,
    gateway,
    translateWanAddrs,
    scheduler,
    callerOf: (token) => {
      const resolution = access.resolve(token);
      return resolution instanceof Promise ? resolution.then(callerOf) : callerOf(resolution);
    },
    otherDatacenters: () => {
      const met = knownDatacenters(gateway.datacenter, fleet, view).slice(1);
      const others = elsewhere();
      return others === undefined ? met : others.names().then((names) => [...new Set([...met, ...names])]);
    },
    copyOf: (datacenter, service, token) => parts.sharing.reads.service(datacenter, service, token),
    askOther: (datacenter, path, token) => {
      const ask = askDatacenter(fleet, datacenter, {
        token: parts.sharing.permissions.tokenAbroad(token),
        answerMsMax,
      });
      if (ask !== undefined) return ask(path);
      const others = elsewhere();
      return others === undefined
        ? Promise.reject(new Error('no gateway in that datacenter is reachable'))
        : others.ask(datacenter, path, token);
    },
    random: Math.random,
    after: fleet.clock.after,
  });
  loop.onCommit((touched) => queries.touch(touched));
  return queries;
}
