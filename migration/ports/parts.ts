import type { Autopilot } from '../../compat/wire/autopilot.ts';
import type { Caller } from '../../compat/acl/access-control.ts';
import type { AclSettings } from '../../compat/acl/acl-settings.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import type { MigrationKind, MigrationSource, PhaseRule } from '../../src/state/migration/phases.ts';
import type { Row } from '../../src/state/store.ts';
import type { GatewayPort, SourceSettings } from './gateway-port.ts';
import type { UncopiedKeys } from '../consul/rules/uncopied-keys.ts';
import type { SourceProxy } from '../consul/proxy/source-proxy.ts';
import type { Consul } from '../consul/consul.ts';
import type { ConsulIdentity } from '../consul/cluster/consul-identity.ts';
import type { ResponseSink } from '../../compat/wire/response-counts.ts';
import type { Cause } from './problem.ts';
import type { SwappedServer } from './swapped-server.ts';

// What the parts of a migration share, and ask of each other.

/** The rules by which this gateway acts. */
export interface Phases {
  /** False: this gateway has just started and may have missed steps, so it serves no rule yet. */
  readonly known: boolean;
  readonly rules: readonly PhaseRule[];
  /** Undefined: the fleet has not agreed on a Consul. */
  readonly source: MigrationSource | undefined;
  /** The rule of a key; undefined: no rule is about it. */
  ofKey(key: string): PhaseRule | undefined;
  /** The rule of the catalog. */
  readonly catalog: PhaseRule | undefined;
  /** The rule that a prefix is in, and all rules below it. */
  under(prefix: string): readonly PhaseRule[];
  /** Returns a function that stops it. */
  onChange(listener: () => void): () => void;
}

export interface MigrationSettings {
  /** Undefined: this gateway has no `migration.source`, and refuses requests that Consul would serve. */
  readonly source: SourceSettings | undefined;
  /** This gateway's. If omitted: Consul's defaults. */
  readonly autopilot?: Autopilot;
  /** The identity of Consul, in place of one that is made of its servers. */
  readonly sourceId: string | undefined;
  /** The longest write pause of a cutover or rollback. */
  readonly writePauseMsMax: number;
  /** How far replication may be behind Consul at a step. */
  readonly lagMsMax: number;
  /** How many keys may wait for reverse replication. With more, a rollback first needs a full comparison. */
  readonly reverseKeysMax: number;
  /** The share of keys whose reads are compared, 0 to 100. */
  readonly shadowPercent: number;
  readonly shadowRequestsPerSecondMax: number;
  /** How long the permissions of Consul's tokens are cached, and the default tokens. */
  readonly acl: AclSettings;
  /** How much time the evidence for a cutover must cover. */
  readonly reportWindowMs: number;
  /** For how long a write that bypassed the gateways stops a cutover. */
  readonly bypassWindowMs: number;
  /** Whether the configuration in force sets a key, such as `dns_config.only_passing`. */
  readonly isSet: (key: string) => boolean;
  /** `grapevine.small_index_prefixes`, as it is after the last reload. If omitted: none. */
  readonly smallIndexPrefixes?: () => readonly string[];
  /** As `apiPortsOf`. Undefined: the gateway is no server, so `consul.service.consul` does not name it. */
  readonly apiPorts?: readonly string[] | undefined;
  /** Set on the machine of one of Consul's servers. */
  readonly server?: SwappedServer;
}

/** The gateway that copies from Consul, and copies the catalog back. */
export interface Copier {
  /** Whether it is this one. */
  readonly isThisGateway: boolean;
  /** A gateway that has priority has not yet told whether it has `migration.source`. This is the case right after a join. */
  readonly isProvisional?: boolean;
  /** Undefined: no gateway that is alive has `migration.source`. */
  readonly nodeName: string | undefined;
  /** Returns a function that stops it. */
  onChange(listener: () => void): () => void;
}

/** What every part of a migration is created with. Nothing of a part runs before its `start()`. */
export interface PartContext {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly settings: MigrationSettings;
  readonly copier: Copier;
  /** For this gateway's own requests. Undefined, as are `proxy` and `datacenters`, if it has no `migration.source`. */
  readonly consul: Consul | undefined;
  /** Forwards the requests of clients. */
  readonly proxy: SourceProxy | undefined;
  readonly identity: ConsulIdentity;
  /** The other datacenters that Consul knows. */
  readonly datacenters?: { readonly isIncomplete: boolean; names(): Promise<readonly string[]> } | undefined;
  readonly evidence: EvidenceSink;
  /** Resolves a client's token to its current permissions. */
  readonly callerOf: (token: string) => Caller | Promise<Caller>;
}

/** The context of the parts that exist only at a gateway with `migration.source`. */
export interface ConsulContext extends PartContext {
  readonly settings: MigrationSettings & { readonly source: SourceSettings };
  readonly consul: Consul;
  readonly proxy: SourceProxy;
}

export function hasConsul(context: PartContext): context is ConsulContext {
  return context.consul !== undefined;
}

/** False for a trial, which has none of the parts that write to Consul. */
export function writesToConsul(context: PartContext): context is ConsulContext {
  return hasConsul(context) && !isTrial(context);
}

/** The part of a context that reading Consul's inventory needs. `grapevine assess` provides it without a gateway. */
export interface SourceContext {
  readonly gateway: Pick<GatewayPort, 'datacenter' | 'nodeName' | 'clock' | 'wan'> &
    Partial<Pick<GatewayPort, 'view'>>;
  readonly phases: Pick<Phases, 'rules' | 'source'>;
  readonly settings: {
    readonly source:
      | Partial<Pick<SourceSettings, 'isReadOnly' | 'requestsPerSecondMax' | 'connectionsMax'>>
      | undefined;
    readonly acl: Pick<AclSettings, 'dnsToken'>;
    readonly autopilot?: Autopilot;
    readonly server?: SwappedServer;
    readonly smallIndexPrefixes?: () => readonly string[];
  };
  readonly consul: Consul;
}

/** Whether this is no migration, and only looks at Consul (fleet/trial.ts). */
export function isTrial({ settings }: Pick<SourceContext, 'settings'>): boolean {
  return settings.source?.isReadOnly === true;
}

export type ReplicationLag = Pick<ReplicationProgress, 'backfilled' | 'lagMs' | 'lagCause'>;

/** What steps and operators need from the replication from Consul. Only the copier has any progress to report. */
export interface ReplicationControl {
  /** How far replication of a rule is; undefined: it has not begun. */
  progress(of: MigrationKind, prefix: string): ReplicationProgress | undefined;
  /** The part of `progress` that regular rounds need. */
  lag(of: MigrationKind, prefix: string): ReplicationLag | undefined;
  pause(reason: string): void;
  resume(): void;
  /** Why an operator paused replication; undefined: it is not paused. */
  readonly paused: string | undefined;
  /** Allows or forbids the deletions that the breaker holds back below a prefix. False: there are none. */
  answerBreaker(prefix: string, allow: boolean): boolean;
  /** Makes the copy of a prefix's rule equal to Consul, for a cutover (replication/cutover/comparison.ts). */
  compareNow(of: MigrationKind, prefix: string, options: CompareOptions): Promise<Compared>;
  /** Waits until the direct changes that the catalog's cutover has missed are adopted, and returns their number. */
  closeCatalog(): Promise<number>;
}

export interface CompareOptions {
  readonly waitMs: number;
  /** Writes are paused, so only what has changed since the last call is read. */
  readonly isPaused?: boolean;
  /** The names of all gateways, which record their clients' writes from this call on. If omitted: some do not take part. */
  readonly gateways?: readonly string[] | undefined;
}

export interface Compared {
  readonly entries: number;
  readonly changed: number;
  /** False: a write that bypassed the gateways may have been missed. */
  readonly isWhole: boolean;
}

export interface ReplicationProgress {
  /** Everything was copied at least once. */
  readonly backfilled: boolean;
  readonly items: number;
  readonly bytes: number;
  /** Items at Consul; undefined: they are not counted yet. */
  readonly itemsTotal: number | undefined;
  readonly itemsPerSecond: number;
  /** How far this replica may be behind Consul. Infinity: that is not known. */
  readonly lagMs: number;
  /** A `LagCause`. Undefined: the lag is small, or no cause stands out. */
  readonly lagCause?: string | undefined;
  /** The lag of the status of checks alone. */
  readonly healthLagMs?: number | undefined;
  /** The age of the last search for changes that wake no watch. */
  readonly auditAgeMs?: number | undefined;
  /** Services and leaves of keys. `read`: their initial copy is over. `polled`: no connection is left to watch them. */
  readonly parts?: { readonly all: number; readonly read: number; readonly polled: number } | undefined;
  readonly etaMs: number | undefined;
  /** Why replication is slowed down, in words. Empty: it is not. */
  readonly throttledBy: readonly string[];
  /** What the mass-delete breaker asks; undefined: nothing. */
  readonly breaker: string | undefined;
  /** The index of Consul up to which everything was compared. */
  readonly verifiedThroughIndex: number;
  /** Left out for the catalog. */
  readonly uncopied?: UncopiedKeys | undefined;
  /** Why replication does not go on; undefined: it does. */
  readonly problem: string | undefined;
  readonly cause?: Cause | undefined;
}

/** A part of the migration of one gateway. */
export interface MigrationPart<Status extends object = object> {
  start(): void;
  /** Resolves when nothing of the part runs any more. */
  stop(): Promise<void>;
  /** What `migrate status` shows of the part: a JSON object. */
  status(): Status;
}

/** A read of a client as it was answered, to be compared with the other side. */
export interface ObservedRead {
  readonly request: ApiRequest;
  readonly answeredBy: 'source' | 'here';
  readonly status: number;
  readonly index: number;
  /** As it was sent; null: it was too long to be kept. */
  readonly body: Uint8Array | string | null;
  /** Content-Encoding of the body; left out: none. */
  readonly encoding?: string;
  readonly tookMs: number;
  /** When the client was answered (monotonic). If omitted: now. */
  readonly endedMs?: number;
  /** Content-Type; left out: not known. */
  readonly contentType?: string;
}

/** A write of a client that both sides have. */
export interface AcknowledgedWrite {
  readonly key: string;
  /** Consul's ModifyIndex. */
  readonly index: number;
  readonly deleted: boolean;
  /** When Consul had acknowledged, and when this gateway had it (monotonic milliseconds). */
  readonly sourceMs: number;
  readonly hereMs: number;
  /** The client's request, and when it came (monotonic): a client expects to read its own writes. */
  readonly request?: ApiRequest;
  readonly startedMs?: number;
}

/** A client's change of the catalog at Consul, which this gateway has stored since. */
export interface RelayedChange extends Required<Pick<AcknowledgedWrite, 'startedMs' | 'sourceMs'>> {
  /** The entries that it may have changed. */
  readonly entries: readonly Pick<Row, 'kind' | 'key'>[];
}

/** Takes what shadow reads compare and reports show. Its methods neither throw nor wait. */
export interface EvidenceSink {
  /**
   * Whether `observed` is to be called when this read is answered. Must be asked once of each read under compared rules,
   * since it counts them.
   */
  wants(request: ApiRequest, rules: readonly PhaseRule[]): boolean;
  /** As `Interceptor.responses`. */
  responses(): ResponseSink | undefined;
  /** When a client last resolved `consul.service.consul` (monotonic). */
  resolvedConsulMs?(): number;
  observed(observed: ObservedRead): void;
  acknowledged(write: AcknowledgedWrite): void;
  relayed(change: RelayedChange): void;
  /** Marks a moment in the chart of a report: a step, a fault, a new history of Consul. */
  mark(what: string, detail: string): void;
}
