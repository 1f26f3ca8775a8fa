import { randomBytes } from 'node:crypto';
import { instant } from '../../src/io/host/clock.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { startBootstrapExpect } from '../../src/runtime/bootstrap-expect.ts';
import { nodeTimers } from '../../src/runtime/timers.ts';
import type { Store } from '../../src/state/store.ts';
import type { RunningFleet } from './gossip-fleet.ts';

/** Founds the datacenter under a new cluster id, unless this gateway belongs to one. */
export function found({ machine }: RunningFleet, store: Store): void {
  store.transact(() => {
    machine.found(randomBytes(8).toString('hex'), instant());
    machine.endBatch(instant());
  });
}

/**
 * With `bootstrap_expect` of two or more, the gateways found their datacenter together once they have met. Returns a function
 * that stops waiting for that.
 */
export function foundWithOthers(fleet: RunningFleet, store: Store, expect: number, log: Log): () => void {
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
    setTags: (tags) => loop.input({ kind: 'update-self', tags: { ...ownTags, ...tags } }),
    join: (ids) => {
      const endpoints = ids.flatMap((id) => machine.swim.memberById(id)?.facts.endpoint ?? []);
      if (endpoints.length > 0) void port.join(endpoints, 'lan');
    },
    found: () => found(fleet, store),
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
