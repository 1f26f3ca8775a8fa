import type { Scheduler } from '../../src/kernel/scheduler.ts';
import { IndexMax } from '../../src/state/catalog/reads.ts';
import { Kind } from '../../src/state/kinds.ts';
import { copiedInstances } from '../../src/state/sharing/copied-services.ts';
import {
  allServices,
  covers,
  feedText,
  followOfAcls,
  followOfKey,
  followOfServices,
  followsOf,
  progressOf,
} from '../../src/state/sharing/settings.ts';
import type { StoredFollow } from '../../src/state/sharing/settings.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { Caller } from '../acl/access-control.ts';
import type { Confirmation, FleetPort, Freshness } from '../fleet/fleet-port.ts';
import { forOwnClients } from '../fleet/wan-answers.ts';
import { checkedInstances, type CheckedInstance, type CopiedService } from '../prepared-query/instances.ts';
import { serveLocally, type RoutedRequest } from '../routes/serve-locally.ts';
import { isOtherDatacenter } from '../routes/datacenter.ts';
import { withCaller } from '../acl/permissions.ts';
import { TopicMemo } from '../watch/topic-memo.ts';
import { failure, type Read, type Reply } from '../wire/http.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import { wholeAnswer } from '../wire/take-answer.ts';
import { copyDemand } from './copy-demand.ts';
import type { CopyStates } from './copy-states.ts';
import type { HomePermissions } from './home-permissions.ts';
import { silentText } from '../fleet/watched-calls.ts';

export interface CopyReadsOptions {
  readonly view: ReadView;
  readonly scheduler: Scheduler;
  readonly fleet: Pick<FleetPort, 'freshness' | 'confirm'>;
  readonly states: CopyStates;
  readonly permissions: HomePermissions;
  /** Resolves once this gateway has all that the copy's home had before the call, or with the reason why it has not. */
  readonly catchUp: (follow: StoredFollow) => Promise<string | undefined>;
  readonly translateWanAddrs: boolean;
  readonly discoveryStaleMsMax: number;
  /** Whether a gateway of this datacenter is taken to respond. */
  readonly reaches: (datacenter: string) => boolean;
}

interface Serving {
  readonly follow: StoredFollow;
  readonly freshness: Freshness;
  /** With the permissions that the token has at home. */
  readonly caller: Caller;
  readonly isHomeSilent: boolean;
}

/** Instances that are kept decoded for DNS and prepared queries. The value is an estimate. */
const memoRowsMax = 100_000;

const listPath = '/v1/catalog/services';
const servicePaths: ReadonlySet<string> = new Set(['/v1/health/service/', '/v1/catalog/service/', listPath]);

/** Serves clients from copies of other datacenters, where a copy can: see the table in docs/datacenters.md. */
export class CopyReads {
  readonly #options: CopyReadsOptions;
  readonly #memo: TopicMemo;

  constructor(options: CopyReadsOptions) {
    this.#options = options;
    this.#memo = new TopicMemo(options.view, memoRowsMax, options.scheduler);
  }

  /** Whether this datacenter has ever shared or followed anything. */
  get hasShared(): boolean {
    return this.#options.view.tableIndex(Kind.sharing) > 0;
  }

  /** Call it with the topics of every commit. */
  touch(topics: ReadonlySet<string>): void {
    this.#memo.touch(topics);
  }

  /** As `FleetPort.freshness`. Keys of a copy are as old as the copy. */
  freshness(scope: ReadScope): Freshness {
    const follow = this.#followOf(scope);
    const ofCopy = follow && this.#options.states.freshness(follow);
    return follow && ofCopy ? { ...ofCopy, home: follow.home } : this.#options.fleet.freshness(scope);
  }

  /** As `FleetPort.confirm`. Keys of a copy are confirmed by one comparison with their home. */
  async confirm(scope: ReadScope): Promise<Confirmation> {
    const follow = this.#followOf(scope);
    const reason = follow && (await this.#options.catchUp(follow));
    if (follow === undefined || reason === undefined) return this.#options.fleet.confirm(scope);
    return { kind: 'unconfirmed', zone: follow.feed.prefix, owner: `datacenter ${follow.home}`, reason };
  }

  /** Undefined: the request is served or forwarded as if there were no copy. */
  answer({ request, route, context, options }: RoutedRequest): Read | Reply | undefined {
    const { view, states } = this.#options;
    const { translateWanAddrs = this.#options.translateWanAddrs } = context;
    if (followsOf(view).length === 0 || request.method !== 'GET') return undefined;
    const ofKey = route.path === '/v1/kv/' ? followOfKey(view, request.rest) : undefined;
    if (!isOtherDatacenter(request, context)) {
      if (ofKey === undefined || states.freshness(ofKey) !== undefined) return undefined;
      const copy = `the copy of ${feedText(ofKey.feed)} from datacenter ${ofKey.home}`;
      return failure(500, `No cluster leader: ${copy} is not complete yet. See "grapevine follow"`);
    }
    const home = request.query.get('dc');
    // Distances are known only at home.
    const isService = servicePaths.has(route.path) && !request.query.has('near');
    const discoveryMs = isService ? context.discoveryStaleMsMax || this.#options.discoveryStaleMsMax : 0;
    const demand = copyDemand(request, options, discoveryMs);
    if (demand === undefined || request.caller.refusal) return undefined;
    const servingNow = (): Serving | undefined => {
      const follow = isService
        ? this.#followOfService(home, route.path === listPath ? allServices : request.rest)
        : ofKey && followOfKey(view, request.rest);
      const found = follow?.home === home ? this.#serving(follow, request.token) : undefined;
      if (found === undefined) return undefined;
      const ageMsMax = found.isHomeSilent
        ? demand.ageMsMax
        : Math.min(demand.ageMsMax, demand.preferredMsMax);
      return found.freshness.lastContactMs > ageMsMax ? undefined : found;
    };
    const serving = servingNow();
    if (serving === undefined) return undefined;
    const { follow, caller, freshness } = serving;
    const asHome = { ...context, gateway: { ...context.gateway, datacenter: home }, servicesOf: home };
    const result = serveLocally({ request: withCaller(request, caller), route, context: asHome });
    if (result.kind !== 'read') return result.kind === 'reply' ? result : undefined;
    const copy = {
      freshness: () => states.freshness(follow) ?? freshness,
      serves: () => servingNow() !== undefined,
    };
    const read = { ...result, copy };
    if (!isService) return read;
    const evaluate: Read['evaluate'] = (...given) => {
      if (!translateWanAddrs) return result.evaluate(...given);
      const whole = wholeAnswer(result.evaluate(...given));
      return { ...whole, body: forOwnClients({ ...whole, kind: 'reply' }, request, true).body };
    };
    return { ...read, key: `copy ${home} ${translateWanAddrs} ${result.key}`, evaluate };
  }

  /** For DNS and prepared queries. Undefined: no copy can serve this token. */
  service(home: string, service: string, token: string): CopiedService | undefined {
    const follow = this.#followOfService(home, service);
    const serving = follow && this.#serving(follow, token);
    if (serving === undefined) return undefined;
    const { freshness, caller, isHomeSilent } = serving;
    const visible = (all: readonly CheckedInstance[]): readonly CheckedInstance[] =>
      all.filter(
        (each) =>
          caller.permissions.allows('service', each.service.service, 'read') &&
          caller.permissions.allows('node', each.node.node, 'read'),
      );
    return {
      ageMs: freshness.lastContactMs,
      isHomeSilent,
      instances: () => {
        const all = this.#memo.get(`${home} ${service.toLowerCase()}`, function* (view, dependencies) {
          return checkedInstances(
            yield* copiedInstances(view, dependencies, new IndexMax(), home, service),
            home,
          );
        });
        return all instanceof Promise ? all.then(visible) : visible(all);
      },
    };
  }

  /** Undefined: the copy cannot serve this token now. */
  #serving(follow: StoredFollow, token: string): Serving | undefined {
    const { view, states, permissions } = this.#options;
    const freshness = states.freshness(follow);
    const isHomeSilent = this.#isSilent(follow);
    if (freshness === undefined) return undefined;
    // A copy that is no longer updated serves only while its home is unreachable. So does one whose ACLs are no longer updated,
    // because the home may know of a revocation.
    const acls = follow.facts?.acls === 'off' ? undefined : followOfAcls(view);
    const hasAcls = acls === undefined || states.freshness(acls)?.knownLeader === true;
    if (!isHomeSilent && !(freshness.knownLeader && hasAcls)) return undefined;
    const caller = permissions.callerAt(follow, token);
    return caller && { follow, freshness, caller, isHomeSilent };
  }

  #isSilent({ id, home }: StoredFollow): boolean {
    const { view, reaches } = this.#options;
    return progressOf(view).copies[id]?.problem.endsWith(silentText) === true || !reaches(home);
  }

  #followOfService(home: string, service: string): StoredFollow | undefined {
    const follow = followOfServices(this.#options.view, home);
    return follow?.facts && covers(follow.facts.services, service) ? follow : undefined;
  }

  #followOf(scope: ReadScope): StoredFollow | undefined {
    if (scope.kind !== 'key' && scope.kind !== 'prefix') return undefined;
    return followOfKey(this.#options.view, scope.kind === 'key' ? scope.key : scope.prefix);
  }
}
