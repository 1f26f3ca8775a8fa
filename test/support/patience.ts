// The machine's speed must not decide a test's verdict. So the fleets of tests are patient, while benchmarks and drills have the
// limits of a deployment. GRAPEVINE_DRILL=1 runs a test file as a drill.

export const isPatient =
  process.env['JEST_WORKER_ID'] !== undefined && process.env['GRAPEVINE_DRILL'] !== '1';

/** For every server of a harness. A stall of a second causes no election, no suspicion and no refused request. */
export const patientConfig = isPatient
  ? {
      performance: { raft_multiplier: 4, rpc_hold_timeout: '20s' },
      gossip_lan: { probe_interval: '1s', probe_timeout: '1s' },
    }
  : {};

/** The same, for a server with a `migration.source`. */
export const patientMigrationConfig = isPatient
  ? { ...patientConfig, migration: { limits: { hold: '10s' } } }
  : {};

/** For `migrate run`. These two gates measure speed, so test/sim/report.test.ts judges them in virtual time. */
export const patientFlags: readonly string[] = isPatient
  ? ['-skip=report-staleness', '-skip=report-tail-lag', '-reason=shared-machine']
  : [];

/** For `swap -keep-node`. Consul waits 10 s for a silent member and not 4 s, so the machine's speed does not decide. Drills have the default. */
export const patientConsulConfig = isPatient ? { gossip_lan: { suspicion_mult: 10 } } : {};

/** For a Consul that a test finishes. `finish` waits for `max_query_time` after the last client that it has seen there. */
export const shortQueries = { max_query_time: '45s' };
