import type { Caller } from '../acl/access-control.ts';
import type { MemberInfo } from '../agent/agent-port.ts';
import type { DisplacedHost } from './displaced-host.ts';
import type { Answer, AttachRequest, HeartbeatRequest, LeaveRequest, Readiness } from './protocol.ts';
import type { ResponseSink } from '../wire/response-counts.ts';

export type FoundName = { readonly Node: string; readonly Service?: string; readonly Distance?: number };

/**
 * Finds a node, or else a service, with an IP `address`; without one, a node whose name ends in a dot and `below`. Returns one at
 * most. With a `service`: all nodes of its usable instances that have a `RegionDistance`.
 * Undefined: the catalog cannot be read now.
 */
export type NameSearch = (
  question: { readonly below: string; readonly address: string; readonly service?: string },
  caller: Caller,
) => Promise<readonly FoundName[] | undefined>;

/** A gateway's side of light agents, for its endpoints. */
export interface LightAgentsPort {
  /** Why this gateway takes no agents now; undefined if it does. */
  readonly problem: string | undefined;
  readonly readiness: Readiness;
  /** How many gateways and light agents the datacenter has. */
  readonly memberCount: number;
  /** The hosts of the datacenter whose token has lost `node:write`. */
  readonly lackingToken: readonly string[];
  readonly attachments: {
    has(id: string): boolean;
    hears(node: string): boolean;
    nodeOf(id: string): string | undefined;
    /** During a mass failure, the number of silent hosts that keep their last state; else 0. */
    readonly inMassFailure: number;
    /** The nodes of the agents that have `verify_outgoing` and use plain HTTP. */
    readonly violatingTls: readonly string[];
    readonly displaced: readonly DisplacedHost[];
    readonly hasHomeSeed: boolean | undefined;
    attach(request: AttachRequest, isHostListener?: boolean): Promise<Answer>;
    heartbeat(request: HeartbeatRequest): Answer | Promise<Answer>;
    /** Resolves with whether the node was removed. */
    leave(request: LeaveRequest): Promise<boolean>;
  };
  /** As `Interceptor.responses`. */
  readonly responses?: ResponseSink | undefined;
  readonly searchNames: NameSearch;
  /** All light agents of the datacenter, as Consul shows its clients. */
  members(): readonly MemberInfo[];
  /** Undefined: the name is not that of a light agent. */
  forceLeave(node: string): Promise<void> | undefined;
}
