import type { Preview } from '../../../src/sharing/preview.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { followsOf, progressOf } from '../../../src/state/sharing/settings.ts';
import type { Feed, Follow, StoredFollow } from '../../../src/state/sharing/settings.ts';
import type { ReadView } from '../../../src/state/store.ts';
import type { Freshness } from '../../fleet/fleet-port.ts';
import type { ApiRequest, Reply } from '../../wire/http.ts';

/** Sharing between datacenters, for the endpoints that show and change it. */
export interface SharingPort {
  propose(command: Command): Promise<CommandOutcome>;
  /** Resolves once this gateway has all that the owner of the root zone had, or with the reason why it has not. */
  confirm(): Promise<string | undefined>;
  /** Rejects with a text for operators. */
  preview(copy: Pick<Follow, 'home' | 'feed'>): Promise<Preview>;
  /** Undefined until this gateway has had the complete copy. */
  freshness(follow: StoredFollow): Freshness | undefined;
  /** Forwards a request to another datacenter. Rejects if none of its gateways responds. */
  ask(datacenter: string, request: ApiRequest): Promise<Reply>;
}

/** A copy as `status`, the metrics and the UI show it. */
export interface CopyRow {
  readonly Home: string;
  readonly Of: Feed['of'];
  readonly Prefix: string;
  /** For a copy of services: the services that it covers. */
  readonly Services: readonly string[];
  /** Null until it has been complete. */
  readonly AgeMs: number | null;
  readonly Rows: number;
  readonly Bytes: number;
  /** The fullest of its size budgets, from 0 to 1. */
  readonly BudgetUse: number;
  readonly Skipped: number;
  readonly SkippedExample: string;
  /** Why it does not advance; '' if no call has failed. */
  readonly Problem: string;
}

export function copyRows(view: ReadView, sharing: SharingPort | undefined): readonly CopyRow[] {
  const { copies } = progressOf(view);
  return followsOf(view).map((follow) => {
    const progress = copies[follow.id];
    return {
      Home: follow.home,
      Of: follow.feed.of,
      Prefix: follow.feed.prefix,
      Services: follow.facts?.services ?? [],
      AgeMs: sharing?.freshness(follow)?.lastContactMs ?? null,
      Rows: progress?.rows ?? 0,
      Bytes: progress?.bytes ?? 0,
      BudgetUse: progress?.budgetUse ?? 0,
      Skipped: progress?.skipped ?? 0,
      SkippedExample: progress?.skippedWhy ?? '',
      Problem: progress?.problem ?? '',
    };
  });
}
