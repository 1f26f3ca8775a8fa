import { TokenBucket } from '../kernel/token-bucket.ts';
import type { Follow, Size } from '../state/sharing/settings.ts';

export interface Budget extends Size {
  readonly rowsPerSecond: number;
  readonly bytesPerSecond: number;
}

/** Keys and services count against their home and against all homes. ACLs have a budget of their own, so no flood delays them. */
export type BudgetSettings = Readonly<Record<'per_home' | 'all_homes' | 'acl', Budget>>;

const mib = 1024 * 1024;

/** The values are estimates. */
export const defaultBudgets: BudgetSettings = {
  per_home: { rows: 50_000, bytes: 32 * mib, rowsPerSecond: 200, bytesPerSecond: mib },
  all_homes: { rows: 250_000, bytes: 128 * mib, rowsPerSecond: 1000, bytesPerSecond: 5 * mib },
  acl: { rows: 100_000, bytes: 64 * mib, rowsPerSecond: 1000, bytesPerSecond: 5 * mib },
};

/** One budget and the copies that share it. */
class Account {
  readonly name: keyof BudgetSettings;
  readonly limits: Budget;
  readonly copies = new Set<Size>();
  readonly #rows: TokenBucket;
  readonly #bytes: TokenBucket;

  constructor(name: keyof BudgetSettings, limits: Budget, nowMs: number) {
    this.name = name;
    this.limits = limits;
    this.#rows = new TokenBucket(limits.rowsPerSecond, limits.rowsPerSecond, nowMs);
    this.#bytes = new TokenBucket(limits.bytesPerSecond, limits.bytesPerSecond, nowMs);
  }

  /** The used part of the limit with this much more. Above 1, it does not fit. */
  use(of: keyof Size, more: number): number {
    let used = more;
    for (const copy of this.copies) used += copy[of];
    return used / this.limits[of];
  }

  reserve({ rows, bytes }: Size, nowMs: number): number {
    return Math.max(this.#rows.reserve(nowMs, rows), this.#bytes.reserve(nowMs, bytes));
  }
}

/** What one copy may still take. */
export interface Allowance {
  /** The setting that forbids the copy to grow by this much; undefined if it may. */
  exceededBy(growth: Size): string | undefined;
  /** The fullest of its size budgets, from 0 to 1. */
  use(): number;
  /** Resolves when this much may be written. Copies wait in the order in which they asked. */
  pay(size: Size, sleep: (ms: number) => Promise<void>): Promise<void>;
  close(): void;
}

const measures = ['rows', 'bytes'] as const;

/** The budgets of one follower. */
export class Budgets {
  readonly #settings: BudgetSettings;
  readonly #monoMs: () => number;
  readonly #accounts = new Map<string, Account>();

  constructor(settings: BudgetSettings, monoMs: () => number) {
    this.#settings = settings;
    this.#monoMs = monoMs;
  }

  /** `size` is the copy's present size, whenever it is read. */
  open({ home, feed }: Pick<Follow, 'home' | 'feed'>, size: Size): Allowance {
    const accounts =
      feed.of === 'acl'
        ? [this.#account('acl')]
        : [this.#account('per_home', home), this.#account('all_homes')];
    for (const { copies } of accounts) copies.add(size);
    return {
      exceededBy: (growth) => {
        for (const account of accounts) {
          const of = measures.find((each) => growth[each] > 0 && account.use(each, growth[each]) > 1);
          if (of !== undefined) return `sharing.${account.name}.max_${of} = ${account.limits[of]}`;
        }
        return undefined;
      },
      use: () => Math.min(1, Math.max(...accounts.flatMap((each) => measures.map((of) => each.use(of, 0))))),
      pay: async (paid, sleep) => {
        // The home's own budget comes first, so a flood waits there and delays no other home.
        for (const account of accounts) {
          const waitMs = account.reserve(paid, this.#monoMs());
          if (waitMs > 0) await sleep(waitMs);
        }
      },
      close: () => {
        for (const { copies } of accounts) copies.delete(size);
      },
    };
  }

  #account(name: keyof BudgetSettings, home = ''): Account {
    const key = `${name} ${home}`;
    const account = this.#accounts.get(key) ?? new Account(name, this.#settings[name], this.#monoMs());
    this.#accounts.set(key, account);
    return account;
  }
}
