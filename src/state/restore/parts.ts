import { Kind } from '../kinds.ts';
import type { RowView } from '../store.ts';
import { decodeValue, encodeValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';

/**
 * In this order, because a session needs its node, and a lock or a prepared query its session. ACLs go last, so that the token
 * of an interrupted restore can repeat it.
 */
export const kindsOfStage = {
  catalog: [Kind.node, Kind.service, Kind.check, Kind.coordinate],
  sessions: [Kind.session],
  keys: [Kind.kv, Kind.preparedQuery],
  ACLs: [Kind.acl],
} as const;

export type Stage = keyof typeof kindsOfStage;

export const stages = Object.keys(kindsOfStage) as readonly Stage[];

/** What one of several owners restores at once. */
export interface RestorePart {
  readonly stage: Stage;
  readonly ownerId: string;
  /** The prefixes of its zones. */
  readonly zones: readonly string[];
  /** The ids of all owners. That of the root zone is the first. */
  readonly owners: readonly string[];
}

/** Records which parts of a restore are not done. The owner of the root zone writes it. */
export interface RestoreProgress {
  readonly kind: 'restore-progress';
  readonly left: readonly string[];
}

export function putPartsLeft(scope: WriteScope, left: readonly string[]): void {
  if (left.length === 0) scope.delete(Kind.restoreProgress, '');
  else scope.put(Kind.restoreProgress, '', encodeValue({ left }));
}

/** The names of the parts that a running or interrupted restore has not finished. */
export function partsLeft(view: RowView): readonly string[] {
  const value = view.get(Kind.restoreProgress, '')?.value;
  return value ? decodeValue<Pick<RestoreProgress, 'left'>>(value).left : [];
}
