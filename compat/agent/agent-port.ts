import type { LogLevel, LogLine } from '../../src/kernel/log-line.ts';
import type { CheckValue, ServiceValue } from '../../src/state/values.ts';
import type { CheckStatus } from '../checks/thresholds.ts';
import type { FleetPort } from '../fleet/fleet-port.ts';
import type { JsonValue } from '../wire/go-json.ts';
import type { CheckRegistration, ServiceRegistration } from './registration.ts';

/** The outcome of a change to the agent. If `done`, it is durable; if refused, nothing was changed. */
export type AgentOutcome =
  | { readonly kind: 'done' }
  | { readonly kind: 'refused'; readonly status: 400 | 404 | 409 | 413 | 500; readonly message: string };

/** Where a service or check comes from: the API (stored), or the configuration (read again at each start). */
export type Source = 'api' | 'config';

/** The services and checks of this gateway's own agent, for `/v1/agent/…`. */
export interface LocalPort {
  /** By service id, as spelled at registration, ordered by id. */
  services(): ReadonlyMap<string, ServiceValue>;
  /** By check id, ordered by id. */
  checks(): ReadonlyMap<string, CheckValue>;
  /** `token`: the secret that the client sent; what it registers is published as long as that may write it. */
  registerService(registration: ServiceRegistration, token?: string): Promise<AgentOutcome>;
  deregisterService(id: string): Promise<AgentOutcome>;
  registerCheck(registration: CheckRegistration, token?: string): Promise<AgentOutcome>;
  deregisterCheck(id: string): Promise<AgentOutcome>;
  /** Sets the status of a TTL check and restarts its TTL. */
  updateCheck(id: string, status: CheckStatus, output: string): Promise<AgentOutcome>;
  /** Starts maintenance mode of a service, or of the node if the id is undefined. `reason` may be ''. */
  setMaintenance(serviceId: string | undefined, reason: string): Promise<AgentOutcome>;
  clearMaintenance(serviceId: string | undefined): Promise<AgentOutcome>;
  /** Resolves when services may have changed, after `waitMs`, or when `signal` aborts. */
  servicesChanged(waitMs: number, signal?: AbortSignal): Promise<void>;
  /** Whether script checks may be registered over HTTP (`enable_script_checks`). */
  readonly remoteScripts: boolean;
}

/** A member of the gossip pool, as Serf describes one to Consul's clients. */
export interface MemberInfo {
  readonly name: string;
  readonly address: string;
  readonly port: number;
  readonly tags: Readonly<Record<string, string>>;
  /** Serf's number: 1 alive, 2 leaving, 3 left, 4 failed. */
  readonly status: number;
}

/** Membership for the agent's endpoints. */
export interface ClusterPort {
  self(): MemberInfo;
  members(wan: boolean): readonly MemberInfo[];
  join(address: string, wan: boolean): Promise<AgentOutcome>;
  forceLeave(node: string, prune: boolean): Promise<AgentOutcome>;
  /** `ip:port` of the gateway that owns the root zone; '' while it cannot be reached. */
  leader(): string;
  /** `ip:port` of every live gateway of this datacenter. */
  peers(): readonly string[];
}

/** The process that the agent runs in. */
export interface ControlPort {
  /**
   * Starts a graceful stop, and resolves once the other gateways know that this one goes. The stop itself waits for open
   * requests, such as the one that called this.
   */
  leave(): Promise<void>;
  /** Why leaving now could lose data. Left out at a light agent, which stores no writes. */
  leaveProblem?(): Promise<string | undefined>;
  /** The same as SIGHUP. */
  reload(): Promise<AgentOutcome>;
}

export interface LogPort {
  /** Calls `line` for each new log line of at least this level. Returns a function that ends this. */
  subscribe(level: LogLevel, line: (line: LogLine) => void): () => void;
}

export interface MetricsPort {
  /** Consul's JSON format, for the last complete interval. */
  snapshot(): JsonValue;
  /** Prometheus' text format; undefined if `telemetry.prometheus_retention_time` disables it. */
  prometheus(): Promise<{ readonly contentType: string; readonly body: string }> | undefined;
}

export interface HostPort {
  /** The response of `/v1/agent/host`. */
  describe(): Promise<JsonValue>;
}

/** The content of `/v1/agent/self`, except membership. */
export interface SelfPort {
  /** True for a light agent. */
  readonly isClient?: boolean;
  /** `connect.ca_config.cluster_id` of an enabled mesh, which the test server of Consul's Go SDK sets. */
  readonly testClusterId?: string;
  /** The effective configuration under Consul's names. */
  debugConfig(): JsonValue;
  /** The sections of `consul info`. */
  stats(): Readonly<Record<string, Readonly<Record<string, string>>>>;
}

/** Everything that `/v1/agent/…` needs besides replicated state. In `RouteContext` it is `agent`. */
export interface AgentPort {
  readonly local: LocalPort;
  readonly cluster: ClusterPort;
  /** The fleet, for Grapevine's own endpoints. */
  readonly fleet: FleetPort;
  readonly control: ControlPort;
  readonly logs: LogPort;
  readonly metrics: MetricsPort;
  readonly host: HostPort;
  readonly self: SelfPort;
}
