import type { Command, CommandOutcome } from '../../../src/state/command.ts';

/** Why something cannot be done or known now, as a text for the client. It may try again. */
export interface Unavailable {
  readonly problem: string;
}

/** Renews sessions. The TTL of a session runs on the gateway that created it. */
export interface SessionRenewals {
  /** Restarts the TTL of a session. False when it has no TTL or has just expired. */
  renew(id: string): boolean | Promise<boolean | Unavailable>;
}

/** Finds sessions that have not arrived at this gateway. */
export interface SessionSearch {
  /** Undefined if what this replica says of the session can be trusted. Else resolves once it can, or with the problem. */
  find(id: string): Promise<Unavailable | undefined> | undefined;
  /** For the write that has waited for a search. */
  propose(command: Command): Promise<CommandOutcome>;
}
