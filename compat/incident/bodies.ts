// The responses of the endpoints for incidents. The commands and the UI read them too. Times are RFC 3339.

/** A value that a key has had. */
export interface KeyVersion {
  /** Equal at all gateways. */
  readonly Version: number;
  readonly Bytes: number;
  /** Base64. Left out in a list of keys, and once a response is large: ask for it with `?version=`. */
  readonly Value?: string;
  /** Digits, because it may exceed 2^53. */
  readonly Flags: string;
  readonly Locked: boolean;
}

export interface ShownChange {
  readonly Key: string;
  readonly Time: string;
  readonly Action: 'created' | 'changed' | 'deleted' | 'locked' | 'unlocked' | 'first seen';
  /** `consul`: the key was not cut over yet. `hidden`: the caller lacks `operator:read`. */
  readonly Author: ShownAuthor | 'consul' | 'unknown' | 'hidden';
  /** Null: the key did not exist, as far as this server knew. */
  readonly Before: KeyVersion | null;
  readonly After: KeyVersion | null;
  /** Versions that this server has not recorded may lie between `Before` and `After`, or may have followed `After`. */
  readonly GapWithin: boolean;
  readonly GapAfter: boolean;
  /** How many earlier changes of the key are kept, and not listed before its next listed one. */
  readonly Skipped: number;
}

export interface ShownAuthor {
  /** An accessor ID, `anonymous`, or empty without ACLs. */
  readonly Token: string;
  readonly Description?: string;
  readonly Host: string;
}

/** `GET /v1/grapevine/history/kv/:key`. */
export interface KeyHistoryBody {
  readonly Server: string;
  readonly Since: string;
  /** The newest first. */
  readonly Changes: readonly ShownChange[];
  /** Sentences about what is missing. */
  readonly Notes: readonly string[];
}

/** `DELETE /v1/grapevine/history/kv/:prefix`. */
export interface PurgeBody {
  readonly Servers: readonly string[];
  /** Gateways that have left the fleet. Their disks may still have the history. */
  readonly Left: readonly string[];
}

/** Since when a check or a service has had its status. */
export interface StatusSince {
  readonly Time: string;
  /** The server has not seen the change, so it was at this time or earlier. */
  readonly OrEarlier: boolean;
}

export interface ShownCheck {
  readonly Node: string;
  readonly CheckID: string;
  readonly Name: string;
  readonly ServiceID: string;
  readonly Status: string;
  readonly Output: string;
  readonly Since: StatusSince;
  /** The last ones, the newest first. A status of null: the check was deregistered. */
  readonly Changes: readonly {
    readonly Time: string;
    readonly Status: string | null;
    readonly Output: string;
  }[];
}

/** `GET /v1/grapevine/why/service/:name` and `/v1/grapevine/why/node/:name`. */
export interface CheckHistoryBody {
  readonly Server: string;
  /** Since then the server has run, and has not lost contact with the others. */
  readonly LookingSince: string;
  /** Since when the check fails that has been failing longest. Null: all pass. */
  readonly FailingSince: StatusSince | null;
  /** The checks that fail or have changed. Failing ones come first, then the most recently changed. */
  readonly Checks: readonly ShownCheck[];
  /** The number of all checks, those included that have passed all the time. */
  readonly Total: number;
  readonly Notes: readonly string[];
}

/** `GET /v1/grapevine/users`. */
export interface UsersBody {
  /** The accessor ID, or the prefix under which the folder is counted. That of a deep folder lies above it. */
  readonly Name: string;
  /** The most recent first. */
  readonly Clients: readonly (ShownAuthor & { readonly IdleMinutes: number })[];
  /** Where gateways hold the token themselves. */
  readonly Settings: readonly { readonly Gateway: string; readonly Key: string }[];
  readonly Notes: readonly string[];
}

export const topTypes = ['token', 'host', 'prefix'] as const;

export interface TopRow {
  readonly Type: (typeof topTypes)[number];
  readonly Name: string;
  /** The description of a token. */
  readonly Description?: string;
  readonly Requests: number;
  readonly PerSecond: number;
  readonly Refused: number;
  /** The most frequent kind of request, and of refusal: "reads of keys", "403". */
  readonly Mostly: string;
  readonly RefusedWith: string;
}

/** `GET /v1/grapevine/top`. */
export interface TopBody {
  /** For how long the gateways have counted, at most. */
  readonly Seconds: number;
  readonly Gateways: readonly string[];
  readonly Busiest: readonly TopRow[];
  readonly MostRefused: readonly TopRow[];
  readonly Notes: readonly string[];
}
