import type { Replies } from './all-gateways.ts';
import type { CheckHistory } from './check-history.ts';
import type { Dependencies } from './clients/cut-costs.ts';
import type { Used } from './clients/used.ts';
import type { Users } from './clients/users.ts';
import type { KeyRecorder } from './key-recorder.ts';
import type { RecentCounts } from './top.ts';

/** What the routes for incidents use. */
export interface IncidentPort {
  /** Undefined: the history of keys is off. */
  readonly keys: KeyRecorder | undefined;
  readonly checks: CheckHistory;
  /** Removes the history below a prefix at all gateways. */
  purge(prefix: string): Promise<Replies<unknown>>;
  /** Asks all gateways for their counts. */
  recentCounts(): Promise<Replies<RecentCounts>>;
  /** Asks all gateways who uses a token or a folder. */
  users(used: Used): Promise<Replies<Users>>;
  /** Asks all gateways what their clients need of other regions. */
  dependencies(): Promise<Replies<Dependencies>>;
  /** Reads a token's description with the permissions of `secret`. Undefined: it is not found in time. */
  describeToken(accessorId: string, secret: string): Promise<string | undefined>;
}
