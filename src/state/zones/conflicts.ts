import { Kind } from '../kinds.ts';
import { deleteKv, putKv, type KvDelete, type KvPut } from '../kv/kv.ts';
import { refused, type Refusal } from '../refusal.ts';
import type { ReadView, SetAside, Store } from '../store.ts';
import type { PreparedQueryCommand } from '../catalog/prepared-queries.ts';
import {
  decodeKv,
  decodeValue,
  type CheckValue,
  type NodeValue,
  type PreparedQueryValue,
  type ServiceValue,
} from '../values.ts';
import type { CatalogDeregister, CatalogRegister } from '../catalog/catalog.ts';
import type { WriteScope } from '../write-scope.ts';
import { keySeparator } from '../catalog/key.ts';

/**
 * Writes a conflict of this gateway again, as a new write. Only the owner of its zone may do so. Other gateways send
 * the command of `replayOf` to the owner and note the success with `conflict-mark`.
 */
export interface ConflictReplay {
  readonly kind: 'conflict-replay';
  /** `SetAside.id`. */
  readonly id: number;
}

export interface ConflictMark {
  readonly kind: 'conflict-mark';
  readonly id: number;
}

/** Removes a conflict from this gateway permanently. */
export interface ConflictDrop {
  readonly kind: 'conflict-drop';
  readonly id: number;
}

export type ConflictCommand = ConflictReplay | ConflictMark | ConflictDrop;

/** `found`: whether this gateway has a conflict of this id. */
export type ConflictOutcome = { readonly kind: 'conflict'; readonly found: boolean } | Refusal;

export function conflictById(view: Pick<ReadView, 'setAside'>, id: number): SetAside | undefined {
  if (!Number.isSafeInteger(id)) return undefined;
  const [first] = view.setAside('conflicts', id - 1, 1);
  return first?.id === id ? first : undefined;
}

export function applyConflictCommand(
  scope: WriteScope,
  store: Store,
  { kind, id }: ConflictCommand,
): ConflictOutcome {
  const conflict = conflictById(store, id);
  if (conflict === undefined) return { kind: 'conflict', found: false };
  switch (kind) {
    case 'conflict-drop':
      store.removeSetAside('conflicts', conflict.id);
      break;
    case 'conflict-replay':
      if (conflict.kind === Kind.migration) {
        return refused('a step of a migration is not written again: make it again', 409);
      }
      replay(scope, conflict);
      store.markReplayed(conflict.id);
      break;
    case 'conflict-mark':
      store.markReplayed(conflict.id);
  }
  return { kind: 'conflict', found: true };
}

function replay(scope: WriteScope, conflict: SetAside): void {
  const { kind, key, value, ix } = conflict;
  const command = replayOf(conflict);
  if (command?.kind === 'kv-put') putKv(scope, command);
  else if (command?.kind === 'kv-delete') deleteKv(scope, command);
  else if (value === null) scope.delete(kind, key);
  else scope.put(kind, key, value, ix);
}

/**
 * Whether a conflict released a lock, or deleted a locked key, as the end of a session does. Its replay would overwrite or delete
 * the key of the lock's next holder. A plain write resets the lock's index, and a tombstone keeps the holder.
 */
export function isLockRelease({ kind, value, ix }: SetAside): boolean {
  if (kind !== Kind.kv) return false;
  if (value === null) return ix !== null;
  const { session, lockIndex } = decodeKv(value);
  return session === '' && lockIndex > 0;
}

type Replay = KvPut | KvDelete | CatalogRegister | CatalogDeregister | PreparedQueryCommand;

/**
 * The write that the client of a conflict had asked for. A lock is not taken again. Undefined when the conflict is
 * no write of a client.
 */
export function replayOf({ kind, key, value }: SetAside): Replay | undefined {
  if (kind === Kind.kv) {
    if (value === null) return { kind: 'kv-delete', key };
    const { flags, value: bytes } = decodeKv(value);
    return { kind: 'kv-put', key, flags, value: bytes, mode: { kind: 'plain' } };
  }
  if (kind === Kind.preparedQuery) {
    if (value === null) return { kind: 'prepared-query-delete', id: key };
    return { kind: 'prepared-query-put', query: decodeValue<PreparedQueryValue>(value), isNew: true };
  }
  const [node = '', part = ''] = key.split(keySeparator);
  if (value === null) {
    return {
      kind: 'catalog-deregister',
      node,
      serviceId: kind === Kind.service ? part : '',
      checkId: kind === Kind.check ? part : '',
    };
  }
  const onlyName = { id: '', node, address: '', taggedAddresses: null, meta: null };
  const register = { kind: 'catalog-register', node: onlyName, skipNodeUpdate: true, checks: [] } as const;
  switch (kind) {
    case Kind.node:
      return { ...register, node: decodeValue<NodeValue>(value), skipNodeUpdate: false };
    case Kind.service:
      return { ...register, service: decodeValue<ServiceValue>(value) };
    case Kind.check:
      return { ...register, checks: [decodeValue<CheckValue>(value)] };
    default:
      return undefined;
  }
}
