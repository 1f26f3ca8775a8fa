import type { Steps } from '../../src/kernel/steps.ts';
import { checkValue } from '../../src/state/catalog/catalog.ts';
import { timeOf, type StatusChange } from '../../src/state/journal.ts';
import type { Row } from '../../src/state/store.ts';
import { plural } from '../text/format.ts';
import type { CheckHistoryBody, ShownCheck, StatusSince } from './bodies.ts';

/** A server that is further behind an owner says that it may have missed changes. */
export const behindMs = 10_000;

const changesPerCheck = 10;
const bytesMax = 16 * 1024 * 1024;
const checksShown = 200;

interface Seen extends StatusChange {
  /** False: the check arrived with this status, or after a gap. Earlier writes may have had the status too. */
  readonly isExact: boolean;
}

/** The last changes of each check's status that this gateway has seen. They are in memory, and nothing is replicated. */
export class CheckHistory {
  /** The check that changed longest ago comes first, and is forgotten first. Its newest change comes first. */
  readonly #changes = new Map<string, readonly Seen[]>();
  #bytes = 0;
  /** No change since then was missed or forgotten. */
  #lookingSinceMs: number;

  constructor(startedMs: number) {
    this.#lookingSinceMs = startedMs;
  }

  /** To be called while this gateway may be missing writes. When it catches up, it gets only the last version of each check. */
  mayMissUntil(nowMs: number): void {
    this.#lookingSinceMs = Math.max(this.#lookingSinceMs, nowMs);
  }

  add(change: StatusChange): void {
    const name = nameOf(change);
    const earlier = this.#changes.get(name) ?? [];
    // Most checks come and go without ever failing.
    if (earlier.length === 0 && [change.from, change.to].every((each) => each === null || each === 'passing'))
      return;
    const isExact = change.from !== null && change.atMs > this.#lookingSinceMs;
    const changes = [{ ...change, isExact }, ...earlier].slice(0, changesPerCheck);
    this.#changes.delete(name);
    this.#changes.set(name, changes);
    this.#bytes += bytesOf(changes) - bytesOf(earlier);
    if (this.#bytes > bytesMax) this.#forgetSome();
  }

  /** What is known of these checks, as far as the caller may see them. */
  *read(
    rows: Iterable<Row>,
    visible: { seesCheck(service: string, node: string): boolean },
  ): Steps<Omit<CheckHistoryBody, 'Server'>> {
    const [failing, changed]: [ShownCheck[], ShownCheck[]] = [[], []];
    let total = 0;
    for (const row of rows) {
      yield;
      const check = row.value && checkValue(row);
      if (!check || !visible.seesCheck(check.serviceName, check.node)) continue;
      total += 1;
      // The ID may have belonged to a check of another service before.
      const changes = (this.#changes.get(nameOf(row)) ?? []).filter(
        ({ service }) => service === check.serviceName,
      );
      if (check.status === 'passing' && changes.length === 0) continue;
      (check.status === 'passing' ? changed : failing).push({
        Node: check.node,
        CheckID: check.checkId,
        Name: check.name,
        ServiceID: check.serviceId,
        Status: check.status,
        Output: check.output,
        Since: this.#since(
          row,
          changes.find(({ to }) => to === check.status),
        ),
        Changes: changes.map(({ atMs, to, output }) => ({
          Time: new Date(atMs).toISOString(),
          Status: to,
          Output: output,
        })),
      });
    }
    const sorted = [failing, changed].flatMap((some) =>
      some.toSorted((a, b) => (a.Since.Time < b.Since.Time ? 1 : -1)),
    );
    const more = sorted.length - checksShown;
    return {
      LookingSince: new Date(this.#lookingSinceMs).toISOString(),
      FailingSince: sorted[failing.length - 1]?.Since ?? null,
      Checks: sorted.slice(0, checksShown),
      Total: total,
      Notes: more > 0 ? [`The changes of ${plural(more, 'more check')} are left out: ask for one node.`] : [],
    };
  }

  #since(row: Row, change: Seen | undefined): StatusSince {
    const writtenMs = timeOf(undefined, row);
    const isOfOtherService = change === undefined && this.#changes.has(nameOf(row));
    // The check may have flapped in a gap after the last change that was seen, unless nothing has written it since.
    const knownMs = isOfOtherService ? writtenMs : Math.min(writtenMs, this.#lookingSinceMs);
    const isLast = change !== undefined && change.atMs >= knownMs;
    return {
      Time: new Date(isLast ? change.atMs : knownMs).toISOString(),
      OrEarlier: !(isLast && change.isExact),
    };
  }

  #forgetSome(): void {
    for (const [name, changes] of this.#changes) {
      if (this.#bytes <= 0.9 * bytesMax) return;
      this.#changes.delete(name);
      this.#bytes -= bytesOf(changes);
      this.mayMissUntil(changes[0]?.atMs ?? 0);
    }
  }
}

function nameOf({ kind, key }: Pick<Row, 'kind' | 'key'>): string {
  return `${kind} ${key}`;
}

function bytesOf(changes: readonly StatusChange[]): number {
  return changes.reduce(
    (sum, { key, from, to, service, output }) =>
      sum + 300 + `${key}${key}${from}${to}${service}${output}`.length,
    0,
  );
}
