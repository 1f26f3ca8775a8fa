import type { ReportGateName } from '../report/gate-names.ts';
import type { GateLimits } from '../report/thresholds.ts';
import type { StepGateName } from './gates.ts';

// What docs/gates.md says of each gate. The types require an entry for every gate.

interface GateText {
  readonly requires: string;
  readonly remedy: string;
}

export const stepGateTexts: Readonly<Record<StepGateName, GateText>> = {
  'gateways-act-on-this-step': {
    requires: 'Every gateway is reachable, and has applied the last step.',
    remedy:
      'Start the gateway, remove it with `force-leave`, or leave it out with `-without`. A forward step of the catalog leaves out only a gateway that has failed.',
  },
  'source-reachable': {
    requires: 'Consul responds. Before a cutover, it also responds to the reads of the other gates.',
    remedy: 'Check `migration.source`, the migration token, and that Consul has a leader.',
  },
  'source-datacenter': {
    requires: "The gateways' datacenter has the name of Consul's.",
    remedy:
      "Roll back to `passthrough`, and start the gateways with Consul's name and empty data directories.",
  },
  'source-edition': {
    requires: 'Consul uses no namespaces or admin partitions.',
    remedy: 'Move their data to the default namespace and partition. The gateways have no others.',
  },
  'mirror-complete': {
    requires: 'The initial copy is complete, and replication has no problem.',
    remedy: 'Wait. `migrate status` shows the progress, or the problem.',
  },
  'mirror-lag': {
    requires: 'Replication is at most `migration.limits.lag` behind Consul at this moment.',
    remedy: 'Wait, or check the link to Consul. A large store may need a higher limit.',
  },
  'mass-delete-breaker': {
    requires: 'No mass deletion waits for your answer.',
    remedy: 'Check that the keys were deleted on purpose, and answer with `migrate breaker`.',
  },
  'copying-runs': { requires: 'Replication is not paused.', remedy: 'Run `migrate resume`.' },
  'repair-queue-empty': {
    requires: 'No key waits to be read again from Consul, after a write whose outcome is unknown.',
    remedy: 'Wait. Repairs run by themselves while Consul responds.',
  },
  'all-keys-copied': {
    requires: 'No key is too large for the gateways, or has a name that they cannot store.',
    remedy: 'Rename, shrink or delete the keys that the gate names.',
  },
  'access-control': {
    requires: "Every gateway enforces Consul's ACLs.",
    remedy:
      'Upgrade all gateways, and give the migration token `acl = "read"`. Only `-opens` accepts a gateway that enforces none.',
  },
  'acl-verdicts': {
    requires: 'The gateways allow and deny what Consul does, for every token that clients have used.',
    remedy: 'Fix the setting that the gate names, such as a default token or the default policy.',
  },
  'catalog-readable': {
    requires: 'The migration token may read the whole catalog.',
    remedy: 'Give it `read` on all nodes and services.',
  },
  'consul-settings': {
    requires:
      "Every gateway sets each [compared key](migration.md#settings) in which Consul's servers depart from the default.",
    remedy: 'Add the block that `migrate plan` prints, and restart the gateways one at a time.',
  },
  'way-back': {
    requires: 'Reverse replication runs, and has no problem.',
    remedy: 'Fix the problem that the gate names. If too many keys waited, Consul needs a new copy.',
  },
  'no-writes-past-the-gateways': {
    requires:
      'No key is contested, that is, written directly at Consul since the cutover. Before a cutover it only warns, of earlier direct writes.',
    remedy: 'List the keys with `migrate contested`, and decide for each which value stays.',
  },
  'no-held-locks': {
    requires:
      'The step would harm no [held lock](migration.md#held-locks). For a cutover, every holder is known to use a gateway.',
    remedy:
      'Swap the hosts that the gate names, point the holders at a gateway, or have them release the locks.',
  },
  'indexes-grow': {
    requires: "Every gateway's index is above Consul's, so that blocking queries see no index fall.",
    remedy: "Check the gateways' clocks, from which their indexes come.",
  },
  'way-back-rights': {
    requires: 'The migration token may write everything that reverse replication writes.',
    remedy: 'Give it the [permissions](migration.md#permissions) that the gate names.',
  },
  'rollback-rehearsed': {
    requires: 'A rehearsal has succeeded since the last cutover or rollback.',
    remedy: 'Run `migrate rehearse`. `migrate run` does that by itself.',
  },
  'dns-token': {
    requires: 'Only a warning: DNS has a token where Consul denies by default.',
    remedy: 'Set `acl.tokens.dns` at the gateways.',
  },
  'no-client-agents': {
    requires:
      'No client agent of Consul is left, and no service is registered at the agent of a Consul server, because their health would be frozen.',
    remedy:
      '[Swap](light-agents.md#swap-consuls-agent) the hosts that the gate names, and [move the services](light-agents.md#services-on-consuls-servers).',
  },
  'no-service-mesh': {
    requires: 'Consul has no sidecars, mesh gateways, intentions, config entries or peerings.',
    remedy: 'Remove them, or keep the catalog at Consul. The gateways have no service mesh.',
  },
  'no-other-datacenters': {
    requires: 'No other datacenter still depends on this Consul.',
    remedy: 'Follow [the order for a federation](datacenters.md#migrate-a-federation).',
  },
  'consul-servers': {
    requires:
      "For a minute, Consul's servers have had no DNS query, and no read of discovery but the gateways'.",
    remedy: 'Point name servers, proxies and monitors at the gateways.',
  },
};

const restart = 'Then begin a new window with `migrate report -restart -reason TEXT`.';

export const reportGateTexts: Readonly<
  Record<ReportGateName, GateText & { readonly limits: readonly (keyof GateLimits)[] }>
> = {
  persistent: {
    requires: 'No difference between Consul and the gateways has outlasted all re-checks.',
    remedy: `\`migrate report -reveal\` names the keys and the likely cause. Fix it. ${restart}`,
    limits: ['persistentMax'],
  },
  access: {
    requires: 'Both sides refuse and hide the same for each token.',
    remedy: `Check the policies of the token that the report names. ${restart}`,
    limits: ['accessMax'],
  },
  sessions: {
    requires:
      'Clients read their own writes, and never an older value again. No probe failed that [acts as a client behind a load balancer](report.md#a-verdict-in-minutes).',
    remedy: `Check that the gateways behind a load balancer are one group, reach each other, and have the same release. ${restart}`,
    limits: ['violationsMax', 'sessionChecksMin'],
  },
  'tail-lag': {
    requires: 'Replication kept up for 99 % of the last ten minutes in `shadow` or `local-reads`.',
    remedy:
      'Check the link to Consul. The gate passes within ten minutes after the last delay, and `migrate run` waits for that.',
    limits: ['tailLagP99MsMax'],
  },
  'bypass-writes': {
    requires: 'No client wrote directly at Consul in the last ten minutes.',
    remedy:
      '`migrate status` names the keys. Point their writers at a gateway. `migrate run` waits until the last such write is ten minutes old.',
    limits: ['bypassWritesMax'],
  },
  'non-transient': {
    requires: 'Enough reads were compared to show that lasting differences are rare.',
    remedy: 'Wait while clients read. At a quiet site one whole window is enough.',
    limits: ['nonTransientUpperMax', 'followTraffic'],
  },
  sweep: {
    requires: 'Every entry was compared recently, and none differed.',
    remedy: 'Run `migrate verify`. `migrate run` does that by itself.',
    limits: ['sweepAgeMsMax', 'sweepChangedMax'],
  },
  staleness: {
    requires: "99 % of the gateways' responses were not far behind Consul.",
    remedy: `Check the links to Consul and between the gateways. ${restart}`,
    limits: ['stalenessP99MsMax', 'stalenessReadsMin'],
  },
  'copy-trouble': {
    requires: 'Replication has no problem, is not paused, and holds no deletions back.',
    remedy: 'Fix the problem that the gate names.',
    limits: [],
  },
  'repair-queue': {
    requires: 'No key waits for repair. A step has `repair-queue-empty` in its place.',
    remedy: 'Wait. Repairs run by themselves while Consul responds.',
    limits: ['repairQueueMax'],
  },
  'repair-oldest': {
    requires: 'No key has waited long for repair.',
    remedy: 'Check that the gateways reach Consul.',
    limits: ['repairOldestMsMax'],
  },
  'unsupported-calls': {
    requires: 'No client used an endpoint that only Consul has.',
    remedy: `\`migrate plan\` names the endpoints. Change or stop those clients. ${restart}`,
    limits: ['unsupportedCallsMax'],
  },
  'held-locks': {
    requires: 'Few locks are held. A step has `no-held-locks` in its place.',
    remedy: 'Have the holders release them.',
    limits: ['heldLocksMax'],
  },
  dropped: {
    requires: 'Few sampled reads were dropped without a comparison.',
    remedy: `Lower \`migration.shadow.percent\`, or raise its \`requests_per_second\`. Responses above 512 KiB are always dropped. ${restart}`,
    limits: ['droppedShareMax'],
  },
  noise: {
    requires: 'Consul agrees with itself when it is asked twice.',
    remedy: "Check that none of Consul's servers lags behind.",
    limits: ['noiseMax'],
  },
  window: {
    requires: 'Reads were compared for `migration.report_window`, without a gap of an hour.',
    remedy: 'Wait, or ask for less with `-evidence 30m`.',
    limits: ['windowMsMin'],
  },
  age: { requires: 'The report is recent.', remedy: 'Make a new one.', limits: ['reportAgeMsMax'] },
  complete: {
    requires: 'Every gateway gave its evidence.',
    remedy: 'Start the gateway, or remove it with `force-leave`.',
    limits: [],
  },
  rehearsed: {
    requires: 'A rollback was rehearsed. A step has `rollback-rehearsed` in its place.',
    remedy: 'Run `migrate rehearse`. `migrate run` does that by itself.',
    limits: ['rehearsed'],
  },
  'same-term': {
    requires: 'Every live gateway has applied the last cutover or rollback.',
    remedy: 'Wait. `migrate status` shows which gateway is behind.',
    limits: ['sameTerm'],
  },
};
