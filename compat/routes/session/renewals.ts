/** Renews sessions. The TTL of a session runs on the gateway that created it. */
export interface SessionRenewals {
  /**
   * Restarts the TTL of a session. False when it has no TTL or has just expired. Returns a promise when another
   * gateway created the session; it is rejected when that gateway cannot be reached.
   */
  renew(id: string): boolean | Promise<boolean>;
}
