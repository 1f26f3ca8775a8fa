import type { Caller } from '../../compat/acl/access-control.ts';
import type { AclSettings } from '../../compat/acl/acl-settings.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import type { MigrationKind, MigrationSource, PhaseRule } from '../../src/state/migration/phases.ts';
import type { GatewayPort, SourceSettings } from './gateway-port.ts';
import type { UncopiedKeys } from '../consul/rules/uncopied-keys.ts';
import type { SourceProxy } from '../consul/proxy/source-proxy.ts';
import type { Consul } from '../consul/consul.ts';
import type { ConsulIdentity } from '../consul/cluster/consul-identity.ts';

// What the parts of a migration share, and ask of each other.

/** The rules by which this gateway acts. */
export interface Phases {
  /** False: this gateway has just started, may have missed steps, and answers for no rule yet. */
  readonly known: boolean;
  readonly rules: readonly PhaseRule[];
  /** Undefined: the fleet has not agreed on a source. */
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
  /** Undefined: this gateway has no Consul configured, and refuses requests that Consul would answer. */
  readonly source: SourceSettings | undefined;
  /** The identity of Consul, in place of one that is made of its servers. */
  readonly sourceId: string | undefined;
  /** How long a move of authority may hold writes. */
  readonly holdMsMax: number;
  /** How far copying may be behind Consul at a step. */
  readonly lagMsMax: number;
  /** Keys that may wait to be copied back; with more the way back needs a new copy. */
  readonly reverseKeysMax: number;
  /** The share of keys whose reads are compared, 0 to 100. */
  readonly shadowPercent: number;
  readonly shadowRequestsPerSecondMax: number;
  /** How long what Consul's tokens may do is believed, and the tokens of those who name none. */
  readonly acl: AclSettings;
  /** How much time the evidence for a cutover must cover. */
  readonly reportWindowMs: number;
}

/** The gateway that copies from Consul, and copies the catalog back. */
export interface Copier {
  /** Whether it is this one. */
  readonly isHere: boolean;
  /** A gateway that would come first has not been asked yet whether it has `migration.source`. So it is right after a join. */
  readonly isProvisional?: boolean;
  /** Undefined: no gateway that lives has `migration.source`. */
  readonly nodeName: string | undefined;
  /** Returns a function that stops it. */
  onChange(listener: () => void): () => void;
}

/**
 * Gateways whose own answers are open to everybody though Consul has ACLs. While there are any, nothing that was written to
 * the fleet is copied to Consul: anybody may have written it.
 */
export interface OpenGateways {
  names(): readonly string[];
  /** Returns a function that stops it. */
  onChange(listener: () => void): () => void;
}

/** What every part is made with. Nothing of a part runs before its `start()`. */
export interface PartContext {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly settings: MigrationSettings;
  readonly copier: Copier;
  /** For this gateway's own requests. Undefined, as the next two: it has no `migration.source`. */
  readonly consul: Consul | undefined;
  /** Forwards the requests of clients. */
  readonly proxy: SourceProxy | undefined;
  readonly identity: ConsulIdentity;
  /** The other datacenters that Consul knows. */
  readonly datacenters?: { names(): Promise<readonly string[]> } | undefined;
  readonly evidence: EvidenceSink;
  /** What a token of a client allows by now. Left out: everything. */
  readonly callerOf?: (token: string) => Caller | Promise<Caller>;
  /** Left out: there are none. */
  readonly openGateways?: OpenGateways;
}

/** What the parts are made with that only a gateway with `migration.source` has. */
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

/** What reading Consul's inventory takes of a gateway. `grapevine assess` has this much without one. */
export interface SourceContext {
  readonly gateway: Pick<GatewayPort, 'datacenter' | 'nodeName' | 'monoMs' | 'wan'>;
  readonly phases: Pick<Phases, 'rules' | 'source'>;
  readonly settings: {
    readonly source: Pick<SourceSettings, 'isReadOnly'> | undefined;
    readonly acl: Pick<AclSettings, 'dnsToken'>;
  };
  readonly consul: Consul;
}

/** Whether this is no migration, and only looks at Consul (fleet/trial.ts). */
export function isTrial({ settings }: Pick<SourceContext, 'settings'>): boolean {
  return settings.source?.isReadOnly === true;
}

/** What steps and operators ask of the copying from Consul. Only the copier has anything to tell. */
export interface TailControl {
  /** How far the copying of a rule is; undefined: it has not begun. */
  progress(of: MigrationKind, prefix: string): TailProgress | undefined;
  pause(reason: string): void;
  resume(): void;
  /** Why an operator paused copying; undefined: it is not paused. */
  readonly paused: string | undefined;
  /** Allows or forbids the deletions that the breaker holds back below a prefix. False: there are none. */
  answerBreaker(prefix: string, allow: boolean): boolean;
  /**
   * Reads everything below a prefix consistently, and stores here what differs. Answers how much that was. `isHeld`: writes are
   * held, so keys are left out that are proved unchanged on both sides since the last call.
   */
  compareNow(
    of: MigrationKind,
    prefix: string,
    waitMs: number,
    isHeld?: boolean,
  ): Promise<{ readonly entries: number; readonly changed: number }>;
}

export interface TailProgress {
  /** Everything was copied at least once. */
  readonly backfilled: boolean;
  readonly items: number;
  readonly bytes: number;
  /** Items at Consul; undefined: they are not counted yet. */
  readonly itemsTotal: number | undefined;
  readonly itemsPerSecond: number;
  /** How far this replica may be behind Consul. Infinity: that is not known. */
  readonly lagMs: number;
  readonly etaMs: number | undefined;
  /** Why copying is slowed down, in words. Empty: it is not. */
  readonly throttledBy: readonly string[];
  /** What the mass-delete breaker asks; undefined: nothing. */
  readonly breaker: string | undefined;
  /** The index of Consul up to which everything was compared. */
  readonly verifiedThroughIndex: number;
  /** Left out for the catalog, and by a copier of an earlier release. */
  readonly uncopied?: UncopiedKeys | undefined;
  /** Why copying does not go on; undefined: it does. */
  readonly problem: string | undefined;
}

/** A part of the migration of one gateway. */
export interface MigrationPart {
  start(): void;
  /** Resolves when nothing of the part runs any more. */
  stop(): Promise<void>;
  /** What `migrate status` shows of the part: a JSON object. */
  status(): object;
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
  /** When the client was answered (monotonic). Left out: now. */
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

/** Takes what shadow reads compare and reports show. Its methods neither throw nor wait. */
export interface EvidenceSink {
  /**
   * Whether `observed` is to be called when this read is answered. Must be asked once of each read under compared rules,
   * since it counts them. Left out: always.
   */
  wants?(request: ApiRequest, rules: readonly PhaseRule[]): boolean;
  observed(observed: ObservedRead): void;
  acknowledged(write: AcknowledgedWrite): void;
  /** Marks a moment in the chart of a report: a step, a fault, a new history of Consul. */
  mark(what: string, detail: string): void;
}
