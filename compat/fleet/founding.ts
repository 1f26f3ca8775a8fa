import { randomBytes } from 'node:crypto';
import { instant } from '../../src/io/host/clock.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { startBootstrapExpect } from '../../src/runtime/bootstrap-expect.ts';
import { nodeTimers } from '../../src/runtime/timers.ts';
import type { GroupValue } from '../../src/state/groups.ts';
import type { Store } from '../../src/state/store.ts';
import { groupOfRegion } from './auto-group.ts';
import type { RunningFleet } from './gossip-fleet.ts';

/** The id of a datacenter that an operator has founded after the loss of all servers. It has no migration, and never will. */
const againPrefix = '00000000';
const againTag = 'founds_again';

interface FoundingConfig {
  readonly bootstrapExpect: number;
  readonly autoGroup: boolean;
  readonly isAgain?: boolean;
}

/** Founds the datacenter under a new cluster id, unless this gateway belongs to one. With a `group`, that owns the root zone. */
export function found({ machine }: RunningFleet, store: Store, group?: GroupValue, isAgain = false): void {
  const id = isAgain ? againPrefix + randomBytes(4).toString('hex') : randomBytes(8).toString('hex');
  store.transact(() => {
    machine.found(id, instant(), group);
    machine.endBatch(instant());
  });
}

/**
 * With `bootstrap_expect` of two or more, the gateways found their datacenter together once they have met. Returns a function
 * that stops waiting for that.
 */
export function foundWithOthers(
  fleet: RunningFleet,
  store: Store,
  { bootstrapExpect: expect, autoGroup, isAgain = false }: FoundingConfig,
  log: Log,
): () => void {
  const { machine, loop, port } = fleet;
  if (expect < 2 || machine.cluster !== '') return () => undefined;
  const ownTags = machine.swim.self.facts.tags;
  const founding = startBootstrapExpect({
    expect,
    selfId: machine.nodeId,
    members: () =>
      machine.swim
        .members()
        .map(({ facts, state }) => ({ id: facts.id, name: facts.name, state, tags: facts.tags })),
    hasCluster: () => machine.cluster !== '',
    setTags: (tags) => {
      const asks = isAgain && Object.keys(tags).length > 0;
      loop.input({ kind: 'update-self', tags: { ...ownTags, ...tags, ...(asks && { [againTag]: '1' }) } });
    },
    join: (ids) => {
      const endpoints = ids.flatMap((id) => machine.swim.memberById(id)?.facts.endpoint ?? []);
      if (endpoints.length > 0) void port.join(endpoints, 'lan');
    },
    found: () => {
      const { region } = machine.swim.self.facts;
      const plan = autoGroup && expect >= 3 ? groupOfRegion(machine, region, expect) : undefined;
      if (plan?.kind === 'refused')
        log.warn({ reason: plan.message }, 'the servers form no group: the root zone has no standby');
      found(fleet, store, plan?.kind === 'group-create' ? plan.group : undefined, isAgain);
      // What the founding has changed reaches listeners with the next commit.
      loop.input({ kind: 'tick' });
    },
    setTimer: (run, afterMs) => nodeTimers.after(afterMs, run),
    onWaiting: (reason) => log.info({ reason }, 'no datacenter yet'),
  });
  const stop = port.onMembersChanged(founding.membersChanged);
  founding.membersChanged();
  return () => {
    stop();
    founding.stop();
  };
}

/** Does what `bootstrap` or `bootstrap_expect` would have done at the start. Returns a function that stops waiting for the others. */
export function foundAgain(fleet: RunningFleet, store: Store, config: FoundingConfig, log: Log): () => void {
  if (config.bootstrapExpect >= 2) return foundWithOthers(fleet, store, { ...config, isAgain: true }, log);
  found(fleet, store, undefined, true);
  fleet.loop.input({ kind: 'tick' });
  return () => undefined;
}

export function isFoundedAgain({ machine }: RunningFleet): boolean {
  return machine.cluster.startsWith(againPrefix);
}

/** Whether another gateway waits for this one in `foundAgain`. */
export function isAskedToFoundAgain({ machine }: RunningFleet): boolean {
  return machine.swim.members().some(({ state, facts }) => state === 'alive' && againTag in facts.tags);
}
