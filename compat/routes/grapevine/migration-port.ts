import type { Caller } from '../../acl/access-control.ts';
import type { Reply } from '../../wire/http.ts';

/** What operators can read about a migration over HTTP. */
export type MigrationQuestion =
  | 'status'
  | 'gates'
  | 'usage'
  | 'plan'
  | 'quarantine'
  | 'report'
  | 'samples'
  | 'acl-check';

/** What operators can change in a migration over HTTP. */
export type MigrationCommand =
  | 'step'
  | 'pause'
  | 'resume'
  | 'breaker'
  | 'panic'
  | 'verify'
  | 'repair'
  | 'rehearse'
  | 'report-restart'
  | 'report-probe'
  | 'quarantine-drop'
  | 'accept-source'
  | 'acl-pause'
  | 'host';

/** `body`: JSON, or with a status of 400 or higher a message. */
export interface MigrationAnswer {
  readonly status: number;
  readonly body: unknown;
  /** For a 409: true if the conflict is transient, so that a retry may succeed. */
  readonly isPassing?: boolean | undefined;
}

/** Reads a path in another datacenter, with the caller's token. Rejects if no gateway of that datacenter responds. */
export type AskOtherDatacenter = (datacenter: string, path: string) => Promise<Reply>;

/** The migration as routes use it. It validates parameters and bodies itself, and names to the caller what that one may see. */
export interface MigrationPort {
  /** With `askOtherDatacenter`, a status has a row for each datacenter. */
  ask(
    what: MigrationQuestion,
    query: Readonly<Record<string, string>>,
    caller: Caller,
    askOtherDatacenter?: AskOtherDatacenter,
  ): Promise<MigrationAnswer>;
  execute(what: MigrationCommand, body: unknown, caller: Caller): Promise<MigrationAnswer>;
}
