import { randomUUID } from 'node:crypto';
import type { RouteContext } from '../../compat/routes/context.ts';
import { mirrorDigest } from '../../migration/consul/rules/digest.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { freshnessCheck } from '../../compat/fleet/before-read.ts';
import { spaceStatus } from '../../compat/fleet/disk-space.ts';
import { monoMs, type Core } from './open-core.ts';
import type { Services } from './open-services.ts';

/** All that the routes of the HTTP API may use. */
export function routeContext(core: Core, services: Services): RouteContext {
  const { current, store, space, fleet, gateway } = core;
  const { config } = current;
  const { server } = core.options;
  const { agent, acl, migration, sharing, incidents, lightAgents, certificates, events } = services;
  const { keyChanges, sessionRenewals, renewals, preparedQueries, snapshots } = services;
  return {
    view: store,
    gateway,
    limits: {
      kvValueBytesMax: config.limits.kvValueBytesMax,
      txnBytesMax: config.limits.txnBytesMax,
      txnOpsMax: 128,
      sessionTtlMsMin: config.sessionTtlMsMin,
      waits: { defaultMs: config.http.waitMsDefault, maxMs: config.http.waitMsMax },
    },
    fleetMs: () => fleet.port.clock.fleetMs(),
    monoMs,
    newId: randomUUID,
    freshness: freshnessCheck({
      freshness: (scope) => sharing.reads.freshness(fleet.port.clientScope(scope)),
      confirm: (scope) => sharing.reads.confirm(fleet.port.clientScope(scope)),
      catchUp: (scopes) => fleet.port.catchUp(scopes),
      isOwnedIn: (region, scope) => fleet.port.isOwnedIn(region, scope),
      locks: fleet.port.locks,
      unfinished: fleet.port.unfinished,
      copyOfConsul: migration.copyOfConsul,
      ownWritesWait: { msMax: config.rpcHoldMs, sleep: (ms) => fleet.loop.sleep(ms) },
    }),
    isComplete: () => fleet.port.isComplete,
    untilComplete: () => fleet.port.untilComplete(current.config.rpcHoldMs),
    keyChanges,
    tombstonesNeededFrom: () => migration.tombstonesNeededFrom(),
    certificateWarnings: () => certificates.warnings(),
    accessProblem: () => server?.accessProblem,
    isInPlace: server !== undefined,
    space: () => spaceStatus(fleet, space),
    sessionSearch: sessionRenewals,
    sessions: {
      renew: (id) => {
        renewals.add();
        return sessionRenewals.renew(id);
      },
    },
    preparedQueries,
    events,
    snapshots,
    scheduler,
    mirrorDigest,
    agent: agent.port,
    lightAgents,
    migration: migration.port,
    sharing: sharing.port,
    incidents: incidents.port,
    clientCounts: incidents.counts,
    acl: acl.port,
  };
}
