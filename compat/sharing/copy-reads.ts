import type { Scheduler } from '../../src/kernel/scheduler.ts';
import { IndexMax } from '../../src/state/catalog/reads.ts';
import { copiedInstances } from '../../src/state/sharing/copied-services.ts';
import {
  covers,
  feedText,
  followOfKey,
  followOfServices,
  followsOf,
  progressOf,
} from '../../src/state/sharing/settings.ts';
import type { StoredFollow } from '../../src/state/sharing/settings.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { Confirmation, FleetPort, Freshness } from '../fleet/fleet-port.ts';
import { forOwnClients } from '../fleet/wan-answers.ts';
import { checkedInstances, type CheckedInstance, type CopiedService } from '../prepared-query/instances.ts';
import { answerHere, type Asked } from '../routes/answer-here.ts';
import { isOtherDatacenter } from '../routes/datacenter.ts';
import { withCaller } from '../routes/rights.ts';
import { TopicMemo } from '../watch/topic-memo.ts';
import { failure, type Read, type Reply } from '../wire/http.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import { wholeAnswer } from '../wire/take-answer.ts';
import type { CopyStates } from './copy-states.ts';
import type { HomeRights } from './home-rights.ts';
import { silentText } from '../fleet/watched-calls.ts';

export interface CopyReadsOptions {
  readonly view: ReadView;
  readonly scheduler: Scheduler;
  readonly fleet: Pick<FleetPort, 'freshness' | 'confirm'>;
  readonly states: CopyStates;
  readonly rights: HomeRights;
  /** Resolves once this gateway has all that the copy's home had before the call, or with the reason why it has not. */
  readonly catchUp: (follow: StoredFollow) => Promise<string | undefined>;
  readonly translateWanAddrs: boolean;
  /** Whether a gateway of this datacenter is taken to respond. */
  readonly reaches: (datacenter: string) => boolean;
}

/** Instances that are kept decoded for DNS and prepared queries. Guess. */
const memoRowsMax = 100_000;

const servicePaths: ReadonlySet<string> = new Set(['/v1/health/service/', '/v1/catalog/service/']);

/** Answers clients from copies of other datacenters, where a copy can: see the table in docs/datacenters.md. */
export class CopyReads {
  readonly #options: CopyReadsOptions;
  readonly #memo: TopicMemo;

  constructor(options: CopyReadsOptions) {
    this.#options = options;
    this.#memo = new TopicMemo(options.view, memoRowsMax, options.scheduler);
  }

  /** Call it with the topics of every commit. */
  touch(topics: ReadonlySet<string>): void {
    this.#memo.touch(topics);
  }

  /** As `FleetPort.freshness`. Keys of a copy are as old as the copy. */
  freshness(scope: ReadScope): Freshness {
    const follow = this.#followOf(scope);
    return (follow && this.#options.states.freshness(follow)) ?? this.#options.fleet.freshness(scope);
  }

  /** As `FleetPort.confirm`. Keys of a copy are confirmed by one comparison with their home. */
  async confirm(scope: ReadScope): Promise<Confirmation> {
    const follow = this.#followOf(scope);
    const reason = follow && (await this.#options.catchUp(follow));
    if (follow === undefined || reason === undefined) return this.#options.fleet.confirm(scope);
    return { kind: 'unconfirmed', zone: follow.feed.prefix, owner: `datacenter ${follow.home}`, reason };
  }

  /** Undefined: the request is answered or forwarded as if there were no copy. */
  answer({ request, route, context, options }: Asked): Read | Reply | undefined {
    const { view, states, rights } = this.#options;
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
    const follow = isService ? this.#followOfService(home, request.rest) : ofKey;
    if (follow?.home !== home || options.consistency !== 'stale' || request.caller.refusal) return undefined;
    const before = states.freshness(follow);
    if (before === undefined || before.lastContactMs > (options.maxStaleMs || Infinity)) return undefined;
    if (!this.#mayServe(follow, before)) return undefined;
    const caller = rights.callerAt(follow, request.token);
    if (caller === undefined) return undefined;
    const asHome = { ...context, gateway: { ...context.gateway, datacenter: home }, servicesOf: home };
    const result = answerHere({ request: withCaller(request, caller), route, context: asHome });
    if (result.kind !== 'read') return result.kind === 'reply' ? result : undefined;
    const read = { ...result, copyFreshness: () => states.freshness(follow) ?? before };
    if (!isService) return read;
    const evaluate: Read['evaluate'] = (...given) => {
      if (!translateWanAddrs) return result.evaluate(...given);
      const whole = wholeAnswer(result.evaluate(...given));
      return { ...whole, body: forOwnClients({ ...whole, kind: 'reply' }, request, true).body };
    };
    return { ...read, key: `copy ${home} ${translateWanAddrs} ${result.key}`, evaluate };
  }

  /** For DNS and prepared queries. Undefined: no copy can answer this token. */
  service(home: string, service: string, token: string): CopiedService | undefined {
    const follow = this.#followOfService(home, service);
    const freshness = follow && this.#options.states.freshness(follow);
    const caller =
      follow && freshness && this.#mayServe(follow, freshness)
        ? this.#options.rights.callerAt(follow, token)
        : undefined;
    if (freshness === undefined || caller === undefined) return undefined;
    const visible = (all: readonly CheckedInstance[]): readonly CheckedInstance[] =>
      all.filter(
        (each) =>
          caller.rights.allows('service', each.service.service, 'read') &&
          caller.rights.allows('node', each.node.node, 'read'),
      );
    return {
      ageMs: freshness.lastContactMs,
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

  /** A copy that is incomplete or no longer updated serves only while its home is unreachable. */
  #mayServe({ id, home }: StoredFollow, { knownLeader }: Freshness): boolean {
    const { view, reaches } = this.#options;
    return (
      knownLeader || !reaches(home) || progressOf(view).copies[id]?.problem.endsWith(silentText) === true
    );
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
