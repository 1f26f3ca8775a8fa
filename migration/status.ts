import type { MigrationKind, Phase } from '../src/state/migration/phases.ts';
import type { UncopiedKeys } from './consul/rules/uncopied-keys.ts';
import type { ReadRate } from './consul/read-meter.ts';
import type { Cause } from './ports/problem.ts';
import type { ServerMachine, SwapState } from './ports/swapped-server.ts';

// The response of `GET /v1/grapevine/migration/status`. Gateways build it with these types, and the commands and the UI read it
// with them. A fleet may have gateways of the last release, so a new field is optional. Fields that no program reads
// are not all listed.

export interface StatusBody {
  readonly source: {
    readonly id: string;
    readonly timeline: number;
    readonly acl?: string;
    readonly servers?: readonly string[];
  } | null;
  /** Whether the gateways have imported Consul's ACLs, and enforce their own copy. */
  readonly ownAcls?: boolean;
  readonly hosts?: HostCounts | null;
  readonly settings?: SettingsStatus | null;
  /** As in `settings`, but also before the first step. */
  readonly isCleanupOff?: true | undefined;
  /** The copier's node name. */
  readonly runner: string | null;
  /** For how long this gateway has known no copier. */
  readonly withoutRunnerMs?: number | undefined;
  /** `migration.limits.lag`. */
  readonly lagMsMax?: number;
  readonly rehearsal?: {
    readonly atMs: number;
    readonly ok: boolean;
    readonly by?: string | undefined;
  } | null;
  readonly rules: readonly StoredRule[];
  readonly gateways: readonly GatewayAnswer[];
  /** Only with `?datacenters`. Empty without a federation. */
  readonly datacenters?: readonly DatacenterRow[];
}

export interface DatacenterRow {
  readonly name: string;
  readonly state: DatacenterState | null;
  /** Why `state` is null, or what still needs Consul although the datacenter is finished; '' otherwise. */
  readonly problem: string;
}

export interface DatacenterState {
  /** The earliest phase of its rules. Null: it migrates nothing. */
  readonly phase: Phase | null;
  /** The greatest lag of replication in either direction. */
  readonly lagMs: number | null;
  readonly hostsLeft: number | null;
  /** Whose ACLs its gateways enforce. */
  readonly acls: 'own' | 'consul' | 'off';
  readonly isFinished: boolean;
  /** The addresses of its swapped servers. */
  readonly servers?: readonly string[];
}

export interface StoredRule {
  readonly kind: MigrationKind;
  readonly prefix: string;
  readonly phase: Phase;
  readonly step: number;
  readonly sinceMs: number;
  readonly reason: string;
  /** The gates that were skipped for the last step. */
  readonly overridden: readonly string[];
  /** Set for the rule of a rehearsal. */
  readonly rehearsal?: boolean;
}

/** How the gateways' configuration compares with that of Consul's servers. */
export interface SettingsStatus {
  /** Consul departs from its default, and these gateways have not set the key. `value` is Consul's, in HCL. */
  readonly missing: readonly {
    readonly key: string;
    readonly value: string;
    readonly gateways: readonly string[];
  }[];
  /** The same for the keys that stop no step. */
  readonly advised?: SettingsStatus['missing'];
  /** Ports of Consul's API, as `http:8500`, on which some gateway does not listen. `refuses`: clients resolve `consul.service.consul`. */
  readonly closedPorts?: { readonly ports: readonly string[]; readonly refuses: boolean };
  /** Why the comparison is incomplete. */
  readonly unchecked: readonly string[];
  /** Whether asking again may complete it. */
  readonly isPending: boolean;
  /** Consul's server has a default token, and clients of the gateways now lack its permissions. */
  readonly lostDefaultToken: boolean;
  /** At a swapped server, autopilot's cleanup was turned off through the API, as a swap may advise. */
  readonly isCleanupOff?: true;
}

/** How far the hosts are swapped. */
export interface HostCounts {
  /** Light agents, failed ones included. */
  readonly swapped: number;
  /** Consul's client agents that are alive. Null: Consul does not tell. */
  readonly left: { readonly count: number; readonly names: readonly string[] } | null;
  /** The light agents that Consul knows as `grapevine-NAME`. */
  readonly prefixed?: { readonly count: number; readonly names: readonly string[] };
}

export interface GatewayAnswer {
  readonly name: string;
  readonly alive: boolean;
  /** Why `status` is null. */
  readonly problem: string | null;
  readonly status: GatewayStatus | null;
}

/** What one gateway reports about itself. */
export interface GatewayStatus {
  readonly node?: string;
  readonly runner?: string | null;
  /** False: it has just started, and serves no rule yet. */
  readonly known: boolean;
  readonly hasSource: boolean;
  /** `migration.tls_server_name`. */
  readonly sourceServerName?: string | undefined;
  readonly rules: readonly RuleStatus[];
  readonly steps?: StepsStatus;
  readonly parts?: Partial<PartsStatus>;
}

export interface StepsStatus {
  /** The step that the gateway coordinates now. */
  readonly busy: string | null;
  readonly stage?: string | null;
  readonly lastMove: string | null;
}

/** The state of a rule at one gateway. */
export interface RuleStatus {
  readonly kind: MigrationKind;
  readonly prefix: string;
  readonly phase: Phase;
  readonly step: number;
  /** Writes that are under way. */
  readonly open?: number;
  /** Requests under way that were routed before this step. */
  readonly older?: number;
  /** Replication from Consul. Only the copier has it. */
  readonly tail?: {
    readonly backfilled: boolean;
    readonly items: number;
    readonly itemsTotal?: number | null | undefined;
    readonly bytes?: number;
    readonly itemsPerSecond: number;
    readonly lagMs: number | null;
    readonly healthLagMs?: number | null | undefined;
    readonly auditAgeMs?: number | null | undefined;
    readonly parts?: { readonly all: number; readonly read: number; readonly polled: number } | undefined;
    readonly etaMs?: number | null | undefined;
    readonly throttledBy: readonly string[];
    readonly breaker?: string | null | undefined;
    readonly verifiedThroughIndex?: number;
    readonly uncopied?: UncopiedKeys | null | undefined;
    readonly problem?: string | null | undefined;
    readonly cause?: Cause | null | undefined;
  } | null;
  readonly repairs?: { readonly keys: number; readonly oldestMs: number };
  readonly reverse?:
    | {
        readonly pending: number;
        readonly lagMs: number | null;
        /** The number of contested keys. */
        readonly quarantined: number;
        readonly lost: boolean;
        /** Keys whose names Consul refuses. */
        readonly leftOut?: UncopiedKeys | undefined;
        readonly uncopied?: UncopiedKeys | null | undefined;
        readonly problem?: string | null | undefined;
        readonly cause?: Cause | null | undefined;
      }
    | null
    | undefined;
}

/** By the names of the parts in migrator.ts. A gateway has only the parts of its role. */
export interface PartsStatus {
  /** Only on a swapped server. */
  readonly server: ServerMachine & { readonly state: SwapState; readonly isConsulServing: boolean };
  /** `reads`: all requests of the migration itself to Consul. */
  readonly tail: {
    readonly reads?: ReadRate;
    /** The reason. */
    readonly paused?: string | undefined;
    readonly otherCluster?: { readonly found: string } | undefined;
    readonly problem?: string | undefined;
  };
  readonly sessions: {
    readonly mode: string;
    /** The number of twins, whose sessions still need Consul. */
    readonly paired: number;
    readonly complete: boolean;
    readonly problem: string | null;
  };
  /** Locks that the keeper holds although Consul owns their keys. `problem`: why one cannot be taken from it. */
  readonly strandedLocks: { readonly count: number; readonly problem: string | null };
  /** `source` is null without `migration.source`. */
  readonly dual: {
    readonly source?: {
      readonly takesTurns?: boolean;
      readonly address?: string | undefined;
      readonly trouble?: string | null | undefined;
    } | null;
  };
  readonly founding: { readonly seenId: string | null; readonly problem: string | null };
  readonly bypass: {
    readonly looksAt: readonly string[];
    readonly waiting: number;
    readonly total: number;
    /** Writes that bypassed the gateways within `migration.bypass_window`, and the newest of them. */
    readonly recent: number;
    readonly some: readonly { readonly key: string; readonly atMs: number; readonly deleted: boolean }[];
  };
}
