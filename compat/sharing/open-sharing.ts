import { randomUUID } from 'node:crypto';
import type { Log } from '../../src/io/host/logging.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { nodeTimers } from '../../src/runtime/timers.ts';
import type { BudgetSettings } from '../../src/sharing/budgets.ts';
import type { CopyPorts } from '../../src/sharing/copy-loop.ts';
import { FeedFollower } from '../../src/sharing/feed-follower.ts';
import { Home } from '../../src/sharing/home.ts';
import { preview } from '../../src/sharing/preview.ts';
import { followOfAcls, type Feed, type StoredFollow } from '../../src/state/sharing/settings.ts';
import { watchedCalls } from '../fleet/watched-calls.ts';
import type { MemberView } from '../fleet/fleet-port.ts';
import type { Acl, AclHome } from '../acl/fleet-acl.ts';
import type { Pool } from '../fleet/fleet-port.ts';
import type { RunningFleet } from '../fleet/gossip-fleet.ts';
import { gatewaysIn, otherDatacenter } from '../fleet/other-datacenter.ts';
import type { SharingPort } from '../routes/grapevine/sharing-port.ts';
import { withQuery } from '../wire/http.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import { CopyReads } from './copy-reads.ts';
import { CopyStates } from './copy-states.ts';
import { HomePermissions } from './home-permissions.ts';
import type { Propose } from '../../src/state/command.ts';
import { isUnrestricted } from '../acl/access-control.ts';

export interface SharingParts {
  readonly fleet: RunningFleet;
  /** Called only after `start`. */
  readonly acl: () => Acl;
  readonly propose: Propose;
  readonly budgets: BudgetSettings;
  readonly valueBytesMax: number;
  readonly translateWanAddrs: boolean;
  readonly discoveryStaleMsMax: number;
  readonly log: Pick<Log, 'info' | 'warn'>;
  readonly onDefect: (error: unknown) => void;
}

export interface Sharing {
  readonly port: SharingPort;
  readonly reads: CopyReads;
  readonly permissions: Pick<HomePermissions, 'tokenAbroad' | 'requestAbroad'>;
  readonly aclHome: AclHome;
  /** Responds to a follower of another datacenter, or a gateway of this one that needs a copy to catch up. */
  readonly serve: (body: Uint8Array, pool: Pool) => Promise<Uint8Array>;
  start(): void;
  stop(): void;
}

const root: ReadScope = { kind: 'key', key: '' };
/** A comparison with a slow home takes up to 10 s. */
const catchUpMsMax = 12_000;

/** The owners of which scopes write a feed. Any gateway may write a token, at a login. */
function scopesOf({ of, prefix }: Feed): readonly ReadScope[] {
  if (of === 'keys') return [{ kind: 'prefix', prefix }];
  return of === 'acl' ? [root, { kind: 'sessions' }] : [{ kind: 'catalog' }];
}

/** Connects sharing between datacenters (src/sharing) to a gateway. */
export function openSharing(parts: SharingParts): Sharing {
  const { acl, log } = parts;
  const { machine, loop, port: fleet } = parts.fleet;
  const { replica } = machine;
  const { view } = replica;
  const wallMs = (): number => Date.now();
  const calls = watchedCalls(fleet, 'wan');
  const sharers = (datacenter: string): readonly MemberView[] => calls.ordered(gatewaysIn(fleet, datacenter));
  const ports: CopyPorts = {
    view,
    scheduler,
    wallMs,
    monoMs: () => performance.now(),
    after: (ms, run) => nodeTimers.after(ms, run),
    valueBytesMax: parts.valueBytesMax,
    propose: (command) => new Promise((resolve) => parts.propose(command, resolve)),
    gatewaysOf: (datacenter) => sharers(datacenter).map(({ facts }) => facts),
    hasLeft: (datacenter) => {
      const known = fleet.members('wan').filter(({ facts }) => facts.datacenter === datacenter);
      return known.length > 0 && known.every(({ state }) => state === 'left');
    },
    call: (id, body, waitMs) => {
      const member = fleet.members('wan').find(({ facts }) => facts.id === id);
      if (member === undefined) return Promise.resolve({ ok: false, error: 'not a member now' });
      const others = sharers(member.facts.datacenter).filter(({ facts }) => facts.id !== id);
      return calls.call(member, { service: 'share', body, waitMs, isRepeatable: true, others });
    },
  };
  const confirm = async (scopes: readonly ReadScope[]): Promise<string | undefined> => {
    if (!fleet.isComplete) return 'it does not have the data of its datacenter yet';
    const failed = (await Promise.all(scopes.map((scope) => fleet.confirm(scope)))).find(
      (each) => each.kind === 'unconfirmed',
    );
    return failed && `${failed.owner || 'nobody'}: ${failed.reason}`;
  };
  const acls = (): string => {
    if (acl().port.isOn) return followOfAcls(view)?.cluster ?? fleet.clusterId;
    const anonymous = acl().access.resolve('');
    return 'caller' in anonymous && isUnrestricted(anonymous.caller) ? 'off' : 'consul';
  };
  const home = new Home({
    ...ports,
    newId: randomUUID,
    cluster: () => fleet.clusterId,
    access: () => ({
      acls: acls(),
      defaultPolicy: acl().port.defaultPolicy,
      keyListPolicy: acl().port.keyListPolicy,
    }),
    confirm: (feed) => confirm(scopesOf(feed)),
    lagMs: (feed) => fleet.freshness(scopesOf(feed)[0] ?? root).lastContactMs,
  });
  const follower = new FeedFollower({
    ...ports,
    budgets: parts.budgets,
    isWriter: () => !machine.isStarting && replica.zoneReady({ prefix: '' }),
    onProblem: (copy, problem) =>
      problem === ''
        ? log.info({ copy }, 'the copy advances again')
        : log.warn({ copy, problem }, 'the copy does not advance'),
    onDefect: parts.onDefect,
  });
  const catchUp = async ({ id }: StoredFollow): Promise<string | undefined> => {
    const writer = machine.actorOf(replica.zones.find(({ prefix }) => prefix === '')?.ownerId ?? '');
    if (writer === undefined) return 'the root zone has no owner that can write the copy now';
    if (writer === machine.nodeId) return follower.catchUp(id);
    const result = await fleet.call(writer, 'share', Buffer.from(id), catchUpMsMax);
    return result.ok ? confirm([root]) : result.error;
  };
  const states = new CopyStates({ view, fleet, wallMs, seenOf: (origin) => replica.writer(origin)?.seen });
  const permissions = new HomePermissions({ view, acls, fleetMs: fleet.clock.fleetMs });
  const { translateWanAddrs, discoveryStaleMsMax } = parts;
  const reaches = (datacenter: string): boolean =>
    gatewaysIn(fleet, datacenter).some((each) => !calls.isDown(each));
  const reads = new CopyReads({
    view,
    scheduler,
    fleet,
    states,
    permissions,
    catchUp,
    translateWanAddrs,
    discoveryStaleMsMax,
    reaches,
  });
  const stopHearing = loop.onCommit((touched) => {
    for (const part of [home, follower, permissions, reads]) part.touch(touched);
  });
  const ask: SharingPort['ask'] = async (datacenter, request) => {
    const forward = otherDatacenter(fleet, datacenter);
    if (forward === undefined) throw new Error(`no gateway in ${datacenter} is reachable`);
    return forward(permissions.requestAbroad(withQuery(request, 'dc', datacenter)));
  };
  return {
    port: {
      ask,
      propose: ports.propose,
      confirm: () => confirm([root]),
      preview: (copy) => preview(ports, copy),
      freshness: (follow) => states.freshness(follow),
    },
    reads,
    permissions,
    aclHome: { ask, catchUp, ageMs: (follow) => states.freshness(follow)?.lastContactMs },
    serve: async (body, pool) => {
      if (pool === 'wan') return home.answer(body);
      const problem = await follower.catchUp(Buffer.from(body).toString('utf8'));
      if (problem !== undefined) throw new Error(problem);
      return new Uint8Array();
    },
    start: () => follower.look(),
    stop: () => {
      stopHearing();
      follower.stop();
    },
  };
}
