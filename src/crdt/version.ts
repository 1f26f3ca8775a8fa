/**
 * The version of a register. Versions are compared by term, then timeline, then stamp; merge keeps the greater.
 * - `term` rises whenever another gateway, or Consul, becomes the authority of the register;
 * - `timeline` rises when Consul was restored or rebuilt; 0 for values that were written at the gateways;
 * - `stamp` is the hybrid clock of the owner, or Consul's ModifyIndex while Consul is the authority.
 */
export interface Version {
  readonly term: number;
  readonly timeline: number;
  readonly stamp: number;
}

/** Negative, zero or positive, as `a` is below, equal to or above `b`. */
export function compareVersions(a: Version, b: Version): number {
  return a.term - b.term || a.timeline - b.timeline || a.stamp - b.stamp;
}
