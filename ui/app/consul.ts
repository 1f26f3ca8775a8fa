// What the gateway answers, as far as the pages show it.

export interface ServiceSummary {
  readonly Name: string;
  readonly Tags: readonly string[] | null;
  readonly InstanceCount: number;
  readonly ChecksPassing: number;
  readonly ChecksWarning: number;
  readonly ChecksCritical: number;
}

export interface Check {
  readonly Node: string;
  readonly CheckID: string;
  readonly Name: string;
  readonly Status: string;
  readonly Notes: string;
  readonly Output: string;
  readonly ServiceID: string;
  readonly ServiceName: string;
}

export interface Service {
  readonly ID: string;
  readonly Service: string;
  readonly Address: string;
  readonly Port?: number;
  readonly Tags: readonly string[] | null;
  readonly Meta: Readonly<Record<string, string>> | null;
  readonly Weights?: { readonly Passing: number; readonly Warning: number };
}

export interface Node {
  readonly Node: string;
  readonly Address: string;
  readonly Meta: Readonly<Record<string, string>> | null;
}

export interface Instance {
  readonly Node: Node;
  readonly Service: Service;
  readonly Checks: readonly Check[];
}

export interface WholeNode extends Node {
  readonly Services: readonly Service[];
  readonly Checks: readonly Check[];
}

export interface KeyEntry {
  readonly Key: string;
  /** Base64; null when empty. */
  readonly Value: string | null;
  /** Digits, because it may exceed 2^53. */
  readonly Flags: string;
  readonly Session?: string;
  readonly ModifyIndex: number;
}

export interface HeldSession {
  readonly Session: string;
  readonly Name: string;
  readonly Node: string;
  readonly TTL: string;
  readonly Behavior: string;
  readonly Keys: readonly string[];
  /** False: it may hold more keys, of which the gateways have no copy. */
  readonly KeysComplete?: boolean;
}

export interface Member {
  readonly ID: string;
  readonly Name: string;
  readonly Addr: string;
  readonly Region: string;
  readonly State: string;
  readonly RTTMs: number | null;
  readonly Self: boolean;
}

export interface Zone {
  readonly Prefix: string;
  readonly ExternalNodes: boolean;
  readonly Owner: string;
  readonly OwnerID: string;
  readonly Standbys: number;
  readonly Region: string;
  readonly Reachable: boolean;
  readonly Ready: boolean;
  readonly Problem: string;
}

export interface Group {
  readonly ID: string;
  readonly Name: string;
  readonly Region: string;
  readonly Leader: string;
  readonly FailureTolerance: number;
  readonly Servers: readonly { readonly Name: string; readonly Alive: boolean }[];
}

export interface Log {
  readonly Node: string;
  readonly Region: string;
  readonly Active: boolean;
  readonly Missing: number;
  readonly AgeMs: number | null;
}

/** A copy from another datacenter. */
export interface Copy {
  readonly Home: string;
  readonly Of: 'acl' | 'keys' | 'services';
  readonly Prefix: string;
  readonly AgeMs: number | null;
  readonly Rows: number;
  readonly BudgetUse: number;
  readonly Skipped: number;
  readonly SkippedExample: string;
  readonly Problem: string;
}

export interface FleetStatus {
  readonly Problems: readonly string[];
  readonly Copies?: readonly Copy[];
  readonly Members: readonly Member[];
  readonly Zones: readonly Zone[];
  readonly Groups: readonly Group[];
  readonly Origins: readonly Log[];
}

export interface Why {
  readonly Zone: Zone | null;
  readonly Writer: { readonly Node: string; readonly Region: string } | null;
  readonly Version: { readonly Written: string | null } | null;
  readonly LastContactMs: number | null;
  readonly Phase: string;
  readonly DecidedBySource: boolean;
}
