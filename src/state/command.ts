import type { AclCommand, AclOutcome } from './acl/commands.ts';
import type { AttachedNodeCommand } from './catalog/attached-nodes.ts';
import type { CatalogCommand, CatalogOutcome } from './catalog/catalog.ts';
import type { CollectTombstones, Collected } from './collect-tombstones.ts';
import type { ConflictCommand, ConflictOutcome } from './zones/conflicts.ts';
import type { LockIntent } from './sessions/intents.ts';
import type { GroupCommand } from './groups.ts';
import type { KvDelete, KvOutcome, KvPut } from './kv/kv.ts';
import type { LocalCommand, LocalOutcome } from './local-registers.ts';
import type { MigrationCommand, MigrationOutcome } from './migration/phases.ts';
import type { MirrorApply, MirrorOutcome } from './migration/mirror.ts';
import type { PreparedQueryCommand, PreparedQueryOutcome } from './catalog/prepared-queries.ts';
import type { Refusal } from './refusal.ts';
import type { Restore, RestoreOutcome } from './restore/restore.ts';
import type { SessionCreate, SessionDestroy, SessionOutcome } from './sessions/sessions.ts';
import type { Txn, TxnOutcome } from './kv/txn.ts';
import type { ZoneCommand, ZoneOutcome } from './zones/commands.ts';
import type { SharingCommand } from './sharing/commands.ts';
import type { RestoreProgress } from './restore/parts.ts';
import type { Author } from '../crdt/log-entry.ts';

/** Everything that changes state. Commands are data, so that a gateway can send one to the owner of the key. */
export type Command =
  | KvPut
  | KvDelete
  | Txn
  | SessionCreate
  | SessionDestroy
  | CatalogCommand
  | AttachedNodeCommand
  | PreparedQueryCommand
  | LocalCommand
  | MirrorApply
  | Restore
  | RestoreProgress
  | CollectTombstones
  | ZoneCommand
  | GroupCommand
  | LockIntent
  | ConflictCommand
  | MigrationCommand
  | SharingCommand
  | AclCommand;

/** A client's command. */
export type AuthoredCommand<C = Command> = C & {
  /** Set while the history of keys is on. */
  readonly author?: Author;
  /** Whether the client has left. A command that still waits is then dropped, or it could undo that client's next write. */
  readonly isAbandoned?: (() => boolean) | undefined;
};

export function isAbandoned(command: AuthoredCommand): boolean {
  return command.isAbandoned?.() === true;
}

export type CommandOutcome =
  | KvOutcome
  | TxnOutcome
  | SessionOutcome
  | CatalogOutcome
  | PreparedQueryOutcome
  | LocalOutcome
  | MirrorOutcome
  | RestoreOutcome
  | Collected
  | ZoneOutcome
  | ConflictOutcome
  | MigrationOutcome
  | AclOutcome
  | Refusal;

/** Submits a command. `done` is called once the outcome is durable. */
export type Propose = (command: Command, done: (outcome: CommandOutcome) => void) => void;
