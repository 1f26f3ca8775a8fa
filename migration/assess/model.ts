import type { PlannedLock } from '../operators/plan.ts';

/** What `grapevine assess` found. It is also the JSON that the command prints: later versions only add fields. */
export interface Assessment {
  readonly schema: 'assessment/1';
  readonly at: string;
  readonly verdict: Suitability;
  readonly consul: {
    readonly address: string;
    readonly datacenter: string;
    /** Empty: the token may not read it. */
    readonly version: string;
    readonly acl: 'off' | 'allow' | 'deny';
  };
  /** What a migration moves, as far as the token sees it. */
  readonly moves: {
    readonly keys: number;
    readonly bytes: number;
    readonly services: number;
    readonly nodes: number;
    readonly sessions: number;
    readonly preparedQueries: number;
    readonly initialCopyMs: number;
    /** What replication will read from Consul, in sentences. */
    readonly reads?: readonly string[];
  };
  /** What no step moves, why, and what to do about it. */
  readonly leftBehind: readonly string[];
  /** What must be so before a phase. */
  readonly needs: readonly { readonly phase: string; readonly what: string }[];
  /** For how long changes were counted. */
  readonly watchedMs: number;
  /** By the first segment of the keys: those that change most, then the largest. */
  readonly prefixes: readonly PrefixUse[];
  readonly prefixesOmitted: number;
  /** Lines of HCL that give the gateways the settings of Consul's servers. They hold no token. */
  readonly settings: readonly string[];
  readonly locks: { readonly count: number; readonly some: readonly PlannedLock[] };
  readonly distances: Distances;
  /** What the token could not see, and what could not be read. */
  readonly notSeen: readonly string[];
}

export interface Suitability {
  /** `little-gain`: it would work, and writes would get no faster. */
  readonly answer: 'yes' | 'little-gain' | 'no' | 'unknown';
  readonly reasons: readonly string[];
}

export interface PrefixUse {
  /** Empty: the keys without a slash. */
  readonly prefix: string;
  readonly keys: number;
  readonly bytes: number;
  /** A lower bound, since changes in quick succession count as one. Null: the prefix was not watched. */
  readonly changes: number | null;
}

/** Estimated from Consul's network coordinates. All times are round trips in milliseconds. */
export interface Distances {
  /** Null: it has no coordinate, or the token may not read it. Then there are no sites. */
  readonly leader: string | null;
  readonly servers: readonly { readonly node: string; readonly toLeaderMs: number | null }[];
  /** How long the leader waits for a majority of the servers. */
  readonly quorumMs: number;
  /** The leader's site first. */
  readonly sites: readonly Site[];
  /** The other datacenters of a federation. */
  readonly datacenters: readonly { readonly name: string; readonly roundTripMs: number }[];
}

/** Nodes that are near each other. */
export interface Site {
  /** One of its nodes. */
  readonly around: string;
  readonly nodes: number;
  readonly servers: number;
  /** The median of its nodes. */
  readonly toLeaderMs: number;
  /** A write to Consul. */
  readonly writeNowMs: number;
  /** A write to a key that this site owns, and to one that the site of today's leader owns. */
  readonly writeOwnKeyMs: number;
  readonly writeLeaderSiteKeyMs: number;
}
