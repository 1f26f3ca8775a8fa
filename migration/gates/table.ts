import { phases, type Phase } from '../../src/state/migration/phases.ts';
import { judgeVerdicts } from '../acl/verdicts-gate.ts';
import { judgeLostLocks } from '../locks/lost-locks.ts';
import { reportRows } from '../report/gate-table.ts';
import { judgeFederation } from './federation.ts';
import type { GateFinding, GateRow } from '../gate.ts';
import type { CommandFacts, GateFacts } from './facts.ts';
import * as judges from './judges.ts';
import {
  judgeClientAgents,
  judgeDnsToken,
  judgeMesh,
  judgeServers,
  judgeUncopiedKeys,
} from './left-behind.ts';
import { judgeCatalogPermissions, judgeDatacenter, judgeEdition, judgeSettings } from './source-gates.ts';
import { judgeNodeNames } from './node-names.ts';
import { judgeSwappedServers } from './swapped-servers.ts';

// Every gate. Steps, the import of ACLs, the plan, the report's answer, the UI and docs/gates.md come from these rows.

type PlanJudge = (
  facts: Pick<GateFacts, 'to' | 'sourceTraits' | 'federation' | 'leftBehind' | 'dnsTokenless'>,
) => GateFinding;
type ImportFacts = Pick<GateFacts, 'sourceTraits' | 'verdicts' | 'locked'> & {
  readonly replication: GateFinding;
};

export interface Row extends GateRow {
  /** For a change of phase. Undefined: the gate has no say in this one. */
  readonly judge?: (facts: GateFacts) => GateFinding | undefined;
  /** For `migrate plan` and `assess`, which know only Consul. */
  readonly inPlan?: PlanJudge;
  /** For the import, at a gateway. */
  readonly atImport?: (facts: ImportFacts) => GateFinding;
  /** For the import, by what only the command knows. Returns why the gate is red. */
  readonly inCommand?: (facts: CommandFacts) => string | false | undefined;
  /** Its detail names no key, service or token, so a report may quote it. */
  readonly isPublic?: true;
}

const upToCutover = (first: Phase): readonly Phase[] =>
  phases.slice(phases.indexOf(first), phases.indexOf('final'));
const alsoInPlan = (judge: PlanJudge): Pick<Row, 'judge' | 'inPlan'> => ({ judge, inPlan: judge });

export const gateTable: readonly Row[] = [
  {
    name: 'gateways-act-on-this-step',
    question: 'gateways',
    steps: [...upToCutover('mirror'), 'final', 'rollback', 'back'],
    judge: judges.gatewaysGate,
    clears: 'wait',
    isPublic: true,
    requires: 'Every gateway is reachable, and has applied the last step.',
    remedy:
      'Start the gateway, remove it with `force-leave`, or leave it out with `-without`. A forward step of the catalog leaves out only a gateway that has failed.',
  },
  {
    name: 'source-reachable',
    question: 'consul',
    steps: [...upToCutover('mirror'), 'rollback'],
    judge: judges.sourceGate,
    isPublic: true,
    requires: 'Consul responds. Before a cutover, it also responds to the reads of the other gates.',
    remedy: 'Check `migration.source`, the migration token, and that Consul has a leader.',
  },
  {
    name: 'source-datacenter',
    question: 'consul',
    steps: [...upToCutover('mirror'), 'final', 'import'],
    passedBy: 'nothing',
    ...alsoInPlan(({ sourceTraits }) => judgeDatacenter(sourceTraits)),
    atImport: ({ sourceTraits }) => judgeDatacenter(sourceTraits),
    requires: "The gateways' datacenter has the name of Consul's.",
    remedy:
      "Roll back to `passthrough`, and start the gateways with Consul's name and empty data directories.",
  },
  {
    name: 'source-edition',
    question: 'consul',
    steps: [...upToCutover('mirror'), 'import'],
    passedBy: 'nothing',
    ...alsoInPlan(({ sourceTraits }) => judgeEdition(sourceTraits)),
    inCommand: ({ enterprise }) => enterprise,
    requires: 'Consul uses no namespaces or admin partitions.',
    remedy: 'Move their data to the default namespace and partition. The gateways have no others.',
  },
  {
    name: 'mirror-complete',
    question: 'replication',
    steps: upToCutover('dual'),
    judge: judges.mirrorGate,
    clears: 'wait',
    requires: 'The initial copy is complete, and replication has no problem.',
    remedy: 'Wait. `migrate status` shows the progress, or the problem.',
  },
  {
    name: 'mirror-lag',
    question: 'lag',
    steps: upToCutover('dual'),
    judge: judges.lagGate,
    clears: 'wait',
    isPublic: true,
    requires: 'Replication is at most `migration.limits.lag` behind Consul at this moment.',
    remedy:
      "Wait, or remove the cause that the gate names: the gateway's core, its own bound on requests, Consul, or the link. A large store may need a higher limit.",
  },
  {
    name: 'mass-delete-breaker',
    question: 'replication',
    steps: upToCutover('dual'),
    judge: judges.breakerGate,
    requires: 'No mass deletion waits for your answer.',
    remedy: 'Check that the keys were deleted on purpose, and answer with `migrate breaker`.',
  },
  {
    name: 'copying-runs',
    question: 'replication',
    steps: upToCutover('dual'),
    judge: judges.pausedGate,
    requires: 'Replication is not paused.',
    remedy: 'Run `migrate resume`.',
  },
  {
    name: 'repair-queue-empty',
    question: 'repairs',
    steps: upToCutover('shadow'),
    judge: judges.repairGate,
    clears: 'wait',
    isPublic: true,
    requires: 'No key waits to be read again from Consul, after a write whose outcome is unknown.',
    remedy: 'Wait. Repairs run by themselves while Consul responds.',
  },
  {
    name: 'all-keys-copied',
    question: 'replication',
    steps: ['local-reads', 'cutover', 'final'],
    only: 'kv',
    judge: ({ from, progress, reverse }) =>
      judgeUncopiedKeys((from === 'cutover' ? reverse : progress)?.uncopied),
    requires: 'No key is too large for the gateways, or has a name that they cannot store.',
    remedy: 'Rename, shrink or delete the keys that the gate names.',
  },
  {
    name: 'node-names',
    question: 'replication',
    steps: upToCutover('local-reads'),
    only: 'catalog',
    judge: ({ hiddenServices }) => judgeNodeNames(hiddenServices),
    requires: 'No gateway has the name of a node with services at Consul, because it would hide them.',
    remedy:
      'Restart that gateway with another `node_name`, and `force-leave -prune` its old name. If it replaces the agent there, register the services at the gateway instead.',
  },
  {
    name: 'servers-swapped',
    question: 'gateways',
    steps: upToCutover('local-reads'),
    judge: ({ swappedServers }) => judgeSwappedServers(swappedServers),
    requires:
      "In a migration in place, every gateway has its server's client ports, and runs the same services and checks as Consul there.",
    remedy: 'Run `grapevine swap -take-ports`, or `consul reload`, on the servers that the gate names.',
  },
  {
    name: 'access-control',
    question: 'access',
    steps: upToCutover('local-reads'),
    judge: judges.accessGate,
    requires: "Every gateway enforces Consul's ACLs.",
    remedy: 'Give the migration token `acl = "read"`.',
  },
  {
    name: 'acl-verdicts',
    question: 'access',
    steps: ['local-reads', 'cutover', 'import'],
    judge: ({ verdicts }) => judgeVerdicts(verdicts),
    atImport: ({ verdicts }) => judgeVerdicts(verdicts),
    requires: 'The gateways allow and deny what Consul does, for every token that clients have used.',
    remedy: 'Fix the setting that the gate names, such as a default token or the default policy.',
  },
  {
    name: 'catalog-readable',
    question: 'replication',
    steps: upToCutover('local-reads'),
    only: 'catalog',
    judge: ({ unreadable }) => judgeCatalogPermissions(unreadable),
    requires: 'The migration token may read the whole catalog.',
    remedy: 'Give it `read` on all nodes and services.',
  },
  {
    name: 'consul-settings',
    question: 'consul',
    steps: upToCutover('local-reads'),
    judge: ({ settings, of }) => judgeSettings(settings, of),
    inCommand: ({ lacksKeyListPolicy }) =>
      lacksKeyListPolicy &&
      "Consul's servers require the permission `list` for lists of keys, and these gateways would not: set acl { enable_key_list_policy = true } at all of them",
    requires:
      "Every gateway has the [settings](migration.md#settings) of Consul's servers that clients would miss.",
    remedy: 'Add the keys that `migrate plan` prints, and restart the gateways one at a time.',
  },
  {
    name: 'way-back',
    question: 'rollback',
    steps: ['rollback'],
    judge: judges.rollbackGate,
    requires: 'Reverse replication runs, and has no problem.',
    remedy: 'Fix the problem that the gate names. If too many keys waited, Consul needs a new copy.',
  },
  {
    name: 'no-writes-past-the-gateways',
    question: 'writers',
    steps: ['cutover', 'final', 'rollback'],
    judge: (facts) =>
      facts.of === 'catalog' && facts.to === 'cutover' ? undefined : judges.bypassGate(facts),
    requires:
      'No key is contested, that is, written directly at Consul since the cutover. Before a cutover it only warns, of earlier direct writes.',
    remedy:
      'List the keys with `migrate contested`, and decide for each which value stays: `-keep-here KEY` or `-keep-consul KEY`.',
  },
  {
    name: 'no-held-locks',
    question: 'locks',
    steps: ['local-reads', 'cutover', 'final', 'rollback', 'import'],
    judge: judges.locksGate,
    // Consul cannot check new tokens, so the sessions leave it with the import.
    atImport: ({ locked }) => judgeLostLocks(locked, 'final'),
    requires:
      'The step would harm no [held lock](migration.md#held-locks). For a cutover, every holder is known to use a gateway.',
    remedy:
      'Swap the hosts that the gate names, point the holders at a gateway, or have them release the locks.',
  },
  {
    name: 'indexes-grow',
    question: 'responses',
    steps: ['cutover'],
    judge: judges.indexGate,
    requires: "Every gateway's index is above Consul's, so that blocking queries see no index fall.",
    remedy: "Check the gateways' clocks, from which their indexes come.",
  },
  {
    name: 'way-back-rights',
    question: 'rollback',
    steps: ['cutover'],
    judge: judges.permissionsGate,
    requires: 'The migration token may write everything that reverse replication writes.',
    remedy: 'Give it the [permissions](migration.md#permissions) that the gate names.',
  },
  {
    name: 'rollback-rehearsed',
    question: 'rollback',
    steps: ['cutover'],
    judge: judges.rehearsalGate,
    clears: 'rehearse',
    requires: 'A rehearsal has succeeded since the last cutover or rollback.',
    remedy: 'Run `migrate rehearse`. `migrate run` does that by itself.',
  },
  {
    name: 'no-client-agents',
    question: 'dependents',
    steps: ['cutover', 'final'],
    only: 'catalog',
    ...alsoInPlan(({ leftBehind }) => judgeClientAgents(leftBehind)),
    requires:
      'No client agent of Consul is left, and no service is registered at a Consul server that is not swapped, because their health would be frozen.',
    remedy:
      '[Swap](light-agents.md#swap-consuls-agent) the hosts that the gate names. For servers, migrate [in place](runbook.md), or [move the services](swap-a-server.md#services-on-consuls-servers).',
  },
  {
    name: 'no-service-mesh',
    question: 'dependents',
    steps: ['cutover', 'final'],
    only: 'catalog',
    ...alsoInPlan(({ leftBehind }) => judgeMesh(leftBehind)),
    requires:
      'Consul has no sidecars, mesh gateways, intentions or peerings. Config entries without those only warn.',
    remedy: 'Remove them, or keep the catalog at Consul. The gateways have no service mesh.',
  },
  {
    name: 'no-other-datacenters',
    question: 'dependents',
    steps: ['cutover', 'final', 'import'],
    ...alsoInPlan(({ federation, to }) => judgeFederation(federation, to)),
    atImport: ({ replication }) => replication,
    requires:
      "No other datacenter still depends on this Consul. For the import, every secondary's gateways hold writes of global ACLs.",
    remedy: 'Follow [the order for a federation](datacenters.md#migrate-a-federation).',
  },
  {
    name: 'dns-token',
    question: 'access',
    steps: upToCutover('mirror'),
    only: 'catalog',
    ...alsoInPlan(({ dnsTokenless = [] }) => judgeDnsToken(dnsTokenless)),
    requires: 'Only a warning: DNS has a token where Consul denies by default.',
    remedy: 'Set `acl.tokens.dns` at the gateways.',
  },
  {
    name: 'consul-servers',
    question: 'dependents',
    steps: ['final'],
    only: 'catalog',
    judge: judges.serversGate,
    inPlan: ({ leftBehind }) => judgeServers(leftBehind),
    requires:
      "Consul's servers have had no DNS query for a minute, and no read of discovery but the gateways' for `max_query_time`.",
    remedy:
      'Point name servers, proxies and monitors at the gateways. The last watches of a restarted gateway count too, until the gate clears.',
  },
  {
    name: 'acl-write-pause',
    question: 'access',
    steps: ['import'],
    // The gateways judge it when they are asked for the pause (../once/acl-switch.ts).
    requires: 'Every gateway can hold writes of ACLs during their import.',
    remedy: 'Start the gateways that the gate names. `migrate finish -without` leaves out one that is down.',
  },
  {
    name: 'acl-auth-methods',
    question: 'access',
    steps: ['import'],
    inCommand: ({ usedMethodsLeft: left }) =>
      left.length > 0 &&
      `clients have logged in with ${left.join(', ')}, and the gateways have no such auth method`,
    requires: 'No client has logged in with an auth method that the gateways lack.',
    remedy: 'Move those clients to a method of the type `jwt` or `kubernetes`, and delete the old method.',
  },
  {
    name: 'report',
    question: 'evidence',
    steps: ['cutover'],
    judge: ({ evidence }) =>
      evidence.length > 0 ? undefined : { state: 'unknown', detail: 'there is no report yet' },
    requires: 'There is a report. During the copy after a rollback there is none.',
    remedy: 'Wait for the copy.',
  },
  ...reportRows.map((row): Row => ({
    ...row,
    name: `report-${row.name}`,
    steps: row.inStepsAs === undefined ? (row.steps ?? ['cutover']) : [],
    judge: ({ evidence }) => evidence.find(({ name }) => name === `report-${row.name}`),
  })),
];

/** Undefined: a gate of a later release. */
export function rowOf(name: string): Row | undefined {
  return gateTable.find((row) => row.name === name);
}
