export interface Gate {
  readonly name: string;
  /** `unknown` is never green. */
  readonly state: 'green' | 'red' | 'unknown';
  readonly detail: string;
  /** Keys that `detail` names: an operator is shown those that the token may read. Left out: none. */
  readonly keys?: readonly string[];
  /** `detail` names nodes or services, in quotes. They are shown to a token that may read the whole catalog. */
  readonly namesCatalog?: true;
  /** The gate is green and blocks nothing, but the operator should read `detail`. */
  readonly warns?: true;
  /**
   * What the step would open to everybody although Consul denies it: `app/*`, or `catalog`. `-override` does not skip such a
   * gate. The command must name this value with `-opens`.
   */
  readonly opens?: string;
  /** What passes the gate while it is not green: only `-skip NAME`, or nothing. Left out: `-skip NAME` or `-override`. */
  readonly passedBy?: 'skip' | 'nothing';
  /** The gate is red for something that has happened, and passes by this time (wall clock) unless it happens again. */
  readonly passesAtMs?: number;
  /** The gate may pass by itself within this time, so `migrate run` waits that long each time that it turns red. */
  readonly waitMs?: number;
  /** Of `report-window`: the `-evidence` by which the report's gates were judged. Left out: none. */
  readonly evidence?: string;
  /** Of `acl-verdicts`: the accessor ids of the tokens that were not checked. */
  readonly unchecked?: readonly string[];
}

/** What a gate finds. */
export type GateFinding = Omit<Gate, 'name' | 'passedBy'>;
