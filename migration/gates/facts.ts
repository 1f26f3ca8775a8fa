import type { MigrationKind, Phase, SourceAcl } from '../../src/state/migration/phases.ts';
import type { Reading } from '../once/acl-lists.ts';
import type { Gate, GateFinding } from '../gate.ts';
import type { VerdictsFact } from '../acl/fleet-verdicts.ts';
import type { UnmovedHolders } from '../locks/unmoved-holders.ts';
import type { SettingsStatus } from '../status.ts';
import type { SourceTraits } from './source-gates.ts';
import type { ReplicationProgress } from '../ports/parts.ts';
import type { UncopiedKeys } from '../consul/rules/uncopied-keys.ts';
import type { LeftBehind } from './left-behind.ts';
import type { Federation } from './federation.ts';
import type { LostLocks } from '../locks/lost-locks.ts';
import type { HiddenServices } from './node-names.ts';
import type { Cause } from '../ports/problem.ts';
import type { SwappedServers } from './swapped-servers.ts';

/** What the gates of a step are judged by, gathered from all gateways. */
export interface GateFacts {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly from: Phase;
  readonly to: Phase;
  /** The step that the rule is at now. */
  readonly step: number;
  readonly gateways: readonly GatewayFact[];
  readonly swappedServers?: SwappedServers | undefined;
  /** Why Consul cannot be asked; undefined: it can. */
  readonly sourceProblem: string | undefined;
  /** Consul's ACLs; undefined: nobody could find out about them. */
  readonly access: AccessFact | undefined;
  /** Whether the gateways can stand in for this Consul. Read only for a forward step. */
  readonly sourceTraits?: SourceTraits | undefined;
  /** The gateways' verdicts beside Consul's. Read only for a forward step into `local-reads` or `cutover`. */
  readonly verdicts?: VerdictsFact | undefined;
  /** Rules that the migration token lacks to see the whole catalog. Read for the same steps, of the catalog. */
  readonly unreadable?: readonly string[] | undefined;
  /** Permissions that reverse replication after a cutover needs and the migration token lacks; undefined: Consul does not tell. */
  readonly missingRights: readonly string[] | undefined;
  /** How far the copier is; undefined: it copies nothing of this, or there is no copier. */
  readonly progress: ReplicationProgress | undefined;
  /** Why replication is paused; undefined: it is not. */
  readonly paused: string | undefined;
  readonly lagMsMax: number;
  readonly repairs: { readonly keys: number; readonly oldestMs: number };
  /** The locks that the step would harm. */
  readonly locked: LostLocks;
  /** Read only for a cutover of keys. */
  readonly holders?: UnmovedHolders | undefined;
  /** The keys that were written directly at Consul in the report's window, the oldest first. Read for the same step. */
  readonly directWrites?: readonly { readonly key: string; readonly atMs: number }[] | undefined;
  /** Read only for a forward step into `local-reads` or `cutover`. */
  readonly settings?: SettingsStatus | undefined;
  /** Who still asks Consul's servers. Read only for the catalog's step to `final`. */
  readonly consulClients?: GateFinding | undefined;
  /** The last rehearsal. `current`: there has been no cutover or rollback since. */
  readonly rehearsal: { readonly atMs: number; readonly ok: boolean; readonly current: boolean } | undefined;
  /** Reverse replication; undefined: no gateway does it. */
  readonly reverse: ReverseFact | undefined;
  /** The highest index that Consul has shown, and the lowest that a gateway would show. */
  readonly indexes: { readonly source: number; readonly lowestAtGateways: number };
  /** Read only for a step into `cutover` or `final`. */
  readonly federation?: Federation | undefined;
  /** Read only for such a step of the catalog. */
  readonly leftBehind?: LeftBehind | undefined;
  /** Gateways whose DNS has no token, while Consul denies by default. */
  readonly dnsTokenless?: readonly string[];
  /** The gates of the report; empty: there is none. */
  readonly evidence: readonly Gate[];
  /** Read only for the catalog's forward step into `local-reads` or `cutover`. */
  readonly hiddenServices?: HiddenServices | undefined;
}

export interface GatewayFact {
  readonly name: string;
  readonly alive: boolean;
  /** The operator left it out, with a reason. */
  readonly without: boolean;
  /** The step of the rule that it has applied; undefined: it did not respond. */
  readonly step: number | undefined;
  /** Requests under way at that gateway that were routed before that step. */
  readonly older: number;
  readonly problem: string | undefined;
}

export interface AccessFact {
  readonly acl: SourceAcl;
  /** Whether the migration token may read policies at Consul. */
  readonly policiesReadable: boolean;
}

export interface ReverseFact {
  /** Entries that wait to be replicated back. */
  readonly pending: number;
  readonly lagMs: number;
  /** Contested keys. */
  readonly quarantined: number;
  /** Too many keys waited: the rollback needs a new copy. */
  readonly lost: boolean;
  /** Left out for the catalog. */
  readonly uncopied?: UncopiedKeys | undefined;
  readonly problem: string | undefined;
  readonly cause?: Cause | undefined;
}

/** What only the command knows at the import of ACLs. */
export interface CommandFacts extends Pick<Reading, 'usedMethodsLeft'> {
  readonly enterprise: string | undefined;
  readonly lacksKeyListPolicy: boolean;
}
