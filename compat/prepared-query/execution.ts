import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { Steps } from '../../src/kernel/steps.ts';
import { namesByAddress } from '../../src/state/catalog/reads.ts';
import { shuffled } from '../../src/kernel/shuffle.ts';
import { nodeValue } from '../../src/state/catalog/catalog.ts';
import { sortedByDistance } from '../../src/state/catalog/coordinates.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView, RowView } from '../../src/state/store.ts';
import { topic, type Dependencies } from '../../src/state/topics.ts';
import type { PreparedQueryValue } from '../../src/state/values.ts';
import type { Caller } from '../acl/access-control.ts';
import { TopicMemo } from '../watch/topic-memo.ts';
import { isJsonObject } from '../wire/go-json.ts';
import { decodeJsonBody } from '../wire/json-body.ts';
import { askInOrder, failoverOrder, mayFailOver, type After } from './failover.ts';
import {
  instanceOf,
  instancesHere,
  isWanted,
  type CheckedInstance,
  type CopiedService,
} from './instances.ts';
import { lookUp } from './lookup.ts';
import { withWanAddresses } from './wan-addresses.ts';

/** What the execution of queries needs of the gateway around it. */
export interface ExecutionPorts {
  readonly view: ReadView;
  readonly scheduler: Scheduler;
  readonly gateway: { readonly nodeName: string; readonly datacenter: string };
  /** The permissions of a token, by its secret. */
  readonly callerOf: (token: string) => Caller | Promise<Caller>;
  /** The other datacenters that are known, the nearest first. */
  readonly otherDatacenters: () => readonly string[] | Promise<readonly string[]>;
  /** Sends a GET request to the HTTP API of another datacenter. Rejects when it is silent for too long. */
  readonly askOther: (
    datacenter: string,
    path: string,
    token: string,
  ) => Promise<{ readonly status: number; readonly body: string | Uint8Array }>;
  /** The local copy of a service in another datacenter; undefined if there is none that can serve this token. */
  readonly copyOf?: (datacenter: string, service: string, token: string) => CopiedService | undefined;
  /** Whether instances of other datacenters are shown with their `wan` addresses. */
  readonly translateWanAddrs: boolean;
  /** From 0 up to 1, exclusive. */
  readonly random: () => number;
  readonly after: After;
}

/** A request to execute a query. */
export interface Execution {
  readonly idOrName: string;
  readonly caller: Caller;
  /** The secret of the caller's token, for other datacenters. */
  readonly token: string;
  /** Sorts by the distance from this node, before what the query says; '' for what it says. */
  readonly near: string;
  /** What `_agent` stands for. Default: this gateway's node. */
  readonly agentNode?: string;
  /** Default: the gateway's setting. */
  readonly translateWanAddrs?: boolean | undefined;
  /** The address of the client, for queries that sort by `_ip`. */
  readonly clientIp: string;
  /** 0: all instances. */
  readonly limit: number;
  readonly consistency: 'default' | 'stale' | 'consistent';
}

export type Executed =
  | {
      readonly kind: 'done';
      readonly query: PreparedQueryValue;
      readonly instances: readonly CheckedInstance[];
      /** Where the instances are. */
      readonly datacenter: string;
      /** How many other datacenters were asked. */
      readonly failovers: number;
      /** The token may not see some instances of this datacenter. */
      readonly isFiltered: boolean;
    }
  | { readonly kind: 'unknown' }
  | { readonly kind: 'failed'; readonly status: 403 | 500; readonly message: string };

/** Instances of services that are kept decoded. The value is an estimate. */
const memoRowsMax = 100_000;
/** The node that a distance is measured from is among the first this many, if distances are known at all. */
const nearestLooked = 10;

/** In the copy of a dead datacenter all checks stay passing. So a failover trusts only a younger one without asking. */
const copyAgeMsMax = 5000;

/** Executes prepared queries: in this datacenter, and in other datacenters where this one has no healthy instance. */
export class PreparedQueries {
  readonly #ports: ExecutionPorts;
  readonly #memo: TopicMemo;

  constructor(ports: ExecutionPorts) {
    this.#ports = ports;
    this.#memo = new TopicMemo(ports.view, memoRowsMax, ports.scheduler);
  }

  /** Forgets what depends on these topics. Call it after each commit. */
  touch(topics: Iterable<string>): void {
    this.#memo.touch(topics);
  }

  /** A promise only where a token or another datacenter must be asked, or much of the catalog read. */
  execute(execution: Execution): Executed | Promise<Executed> {
    const found = lookUp(this.#ports.view, execution.idOrName);
    if (found.kind === 'unknown') return found;
    if (found.kind === 'failed') return { ...found, status: 500 };
    const { query } = found;
    const caller = query.token === '' ? execution.caller : this.#ports.callerOf(query.token);
    return whenKnown(caller, (known) => this.#executeFor(known, query, execution));
  }

  #executeFor(caller: Caller, query: PreparedQueryValue, execution: Execution): Executed | Promise<Executed> {
    if (caller.refusal !== undefined) return { kind: 'failed', ...caller.refusal };
    // Such a query was copied from a Consul.
    if (query.service.connect) {
      const message = `prepared query '${query.name}' is for the service mesh, which gateways do not have`;
      return { kind: 'failed', status: 500, message };
    }
    const name = query.service.service.toLowerCase();
    const { datacenter } = this.#ports.gateway;
    const here = this.#memo.get(`service ${name}`, (view, dependencies) =>
      instancesHere(view, dependencies, name, datacenter),
    );
    return whenKnown(here, (all) =>
      whenKnown(this.#nearNode(execution.near || query.service.near, execution), (from) => {
        const { permissions } = caller;
        const wanted = all.filter((instance) => isWanted(instance, query.service));
        const seen = wanted.filter(
          ({ service, node }) =>
            permissions.allows('service', service.service, 'read') &&
            permissions.allows('node', node.node, 'read'),
        );
        const instances = limited(this.#sorted(shuffled(seen, this.#ports.random), from), execution.limit);
        // As in Consul, the anonymous token is not told.
        const isFiltered = seen.length < wanted.length && caller.accessorId !== '';
        return this.#orFailOver(
          { kind: 'done', query, instances, datacenter, failovers: 0, isFiltered },
          execution,
        );
      }),
    );
  }

  #orFailOver(done: Extract<Executed, { kind: 'done' }>, execution: Execution): Executed | Promise<Executed> {
    const { otherDatacenters } = this.#ports;
    const { instances, query } = done;
    if (instances.length > 0) return done;
    const { failover } = query.service;
    if (!mayFailOver(failover)) return done;
    return whenKnown(otherDatacenters(), (known) => {
      const order = failoverOrder(failover, known);
      return order.length === 0 ? done : this.#failOver(done, order, execution);
    });
  }

  #sorted(instances: readonly CheckedInstance[], from: string): readonly CheckedInstance[] {
    const { view } = this.#ports;
    if (from === '') return instances;
    const sorted = [...sortedByDistance(view, from, instances, ({ node }) => node.node)];
    const own = sorted.findIndex(({ node }) => node.node.toLowerCase() === from.toLowerCase());
    const [first, nearest] = [sorted[0], sorted[own]];
    if (first === undefined || nearest === undefined || own >= nearestLooked) return sorted;
    sorted[0] = nearest;
    sorted[own] = first;
    return sorted;
  }

  /** The node that distances are measured from; '' if there is none. */
  #nearNode(near: string, { clientIp, agentNode }: Execution): string | Promise<string> {
    if (near !== '_ip') return near === '_agent' ? (agentNode ?? this.#ports.gateway.nodeName) : near;
    return whenKnown(this.#memo.get('addresses', nodesByAddress), (names) => names.get(clientIp) ?? '');
  }

  async #failOver(
    nothing: Extract<Executed, { kind: 'done' }>,
    order: readonly string[],
    { token, limit, consistency, translateWanAddrs = this.#ports.translateWanAddrs }: Execution,
  ): Promise<Executed> {
    const { askOther, random, after } = this.#ports;
    const { query } = nothing;
    const mode = consistency === 'default' ? '' : `?${consistency}`;
    // As in Consul, a response without instances names the datacenter that responded last.
    let empty = nothing;
    const choose = (datacenter: string, all: readonly CheckedInstance[]): typeof nothing | undefined => {
      const instances = all.filter((each) => isWanted(each, query.service));
      if (instances.length > 0) {
        return { ...nothing, datacenter, instances: limited(shuffled(instances, random), limit) };
      }
      empty = { ...nothing, datacenter };
      return undefined;
    };
    const fromCopy = async (datacenter: string, copy: CopiedService): Promise<typeof nothing | undefined> => {
      const all = await copy.instances();
      return choose(
        datacenter,
        translateWanAddrs ? instancesOf(`[${all.map((each) => each.json()).join(',')}]`, true) : all,
      );
    };
    const { service } = query.service;
    const copyIn = (datacenter: string): CopiedService | undefined =>
      consistency === 'consistent'
        ? undefined
        : this.#ports.copyOf?.(datacenter, service, query.token || token);
    /** The datacenters that have not responded. Their copies come last. */
    const silent = new Set<string>();
    const ask = async (datacenter: string): Promise<typeof nothing | undefined> => {
      const copy = copyIn(datacenter);
      if (copy?.isHomeSilent === false && copy.ageMs < copyAgeMsMax) return fromCopy(datacenter, copy);
      silent.add(datacenter);
      if (copy?.isHomeSilent === true) return undefined;
      const path = `/v1/health/service/${encodeURIComponent(service)}${mode}`;
      const { status, body } = await askOther(datacenter, path, query.token || token);
      if (status < 500) silent.delete(datacenter);
      return status === 200 ? choose(datacenter, instancesOf(body, translateWanAddrs)) : undefined;
    };
    const result = await askInOrder(order, ask, after);
    let { found } = result;
    for (const datacenter of silent) {
      const copy = found === undefined ? copyIn(datacenter) : undefined;
      if (copy !== undefined) found = await fromCopy(datacenter, copy);
    }
    return { ...(found ?? empty), failovers: result.asked };
  }
}

function instancesOf(body: string | Uint8Array, translateWan: boolean): readonly CheckedInstance[] {
  const parsed = decodeJsonBody(typeof body === 'string' ? new TextEncoder().encode(body) : body);
  if (!parsed.ok || !Array.isArray(parsed.value)) return [];
  return parsed.value
    .filter(isJsonObject)
    .map((entry) => instanceOf(translateWan ? withWanAddresses(entry) : entry))
    .filter((instance) => instance !== undefined);
}

function nodesByAddress(view: RowView, dependencies: Dependencies): Steps<ReadonlyMap<string, string>> {
  dependencies.add(topic.nodes);
  return namesByAddress(view.live(Kind.node), (row) => {
    const { address, node } = nodeValue(row);
    return [address, node];
  });
}

function whenKnown<T, U>(value: T | Promise<T>, use: (known: T) => U | Promise<U>): U | Promise<U> {
  return value instanceof Promise ? value.then(use) : use(value);
}

function limited<T>(items: readonly T[], limit: number): readonly T[] {
  return limit > 0 ? items.slice(0, limit) : items;
}
