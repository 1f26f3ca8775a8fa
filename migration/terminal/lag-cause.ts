/** What most delays replication from Consul, as the copier measures it. These names cross the network, and stand in reports. */
export type LagCause = 'core' | 'bound' | 'consul' | 'link';

const advice: Readonly<Record<LagCause, string>> = {
  core: 'the core of the gateway that replicates is full: give that gateway a faster core of its own, or fewer clients',
  bound:
    "replication waits for the gateway's own bound on requests: raise migration.limits.requests_per_second",
  consul:
    "Consul responds slowly, or limits the gateway's requests: check the CPU, disk and request limits of Consul's servers",
  link: 'requests to Consul get no response, or even the fastest is slow: check the link to Consul',
};

/** The cause with its remedy. Undefined: none was measured, or a later release has named one. */
export function lagAdvice(cause: string | null | undefined): string | undefined {
  return Object.entries(advice).find(([name]) => name === cause)?.[1];
}
