// A leader of Consul that cannot hand over its leadership often wins the election after its restart. It then responds from its
// last snapshot until it has replayed its log. For a newer token that is 403 "ACL not found", at which Vault and `consul lock`
// give up their locks. So such a leader needs a fresh snapshot, and that needs acl:write, which the migration token lacks.

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { ownSessionNames } from '../../migration/consul/rules/keeper.ts';
import { blocks, loses, note, type Finding } from '../../migration/swap/findings.ts';
import type { Api } from '../../compat/client/api.ts';
import type { ConsulPorts } from '../../migration/swap/server/client-ports.ts';
import { hasUnits } from '../../migration/swap/server/consul-units.ts';
import {
  hasSlowElections,
  quickMultiplier,
  restartsAsLeader,
  transferPath,
} from '../../migration/swap/server/election.ts';
import { readStatus } from '../../migration/swap/server/fleet-findings.ts';
import { apiOf } from '../../migration/swap/server/inspect-server.ts';
import { urlOf, type ServerFiles } from '../../migration/swap/server/server-files.ts';
import { say } from './findings-text.ts';
import { isSupervised } from '../../migration/swap/container.ts';

const leaderForm = z.object({ Stats: z.object({ consul: z.object({ leader: z.string() }) }) });
/** Enough for the operator to take a backup and repeat the command. */
const snapshotMinutesMax = 5;

/** What the restart of a leader would cost, as far as that is known without changing anything. */
export async function leaderFindings(
  files: ServerFiles,
  consulPorts: ConsulPorts,
): Promise<readonly Finding[]> {
  const consul = apiOf(files, consulPorts);
  if (!(await leads(consul)) || !(await restartsAsLeader(files, consul))) return [];
  const slow = await slowElectionText(files, consulPorts);
  const lacksToken = files.consul.fleetAcl.enabled && snapshotToken(files) === undefined;
  return [
    slow !== undefined && ((await hasExpiringSessions(consul)) ? loses : note)(slow),
    lacksToken &&
      !(await mayRestartFromSnapshot(files)) &&
      lacksSnapshot(files, consulPorts, "Consul's files have no management token"),
  ].filter((each) => each !== false);
}

/** Behind its gateway, and after an undo under systemd, such a Consul has a short timeout for elections. Undefined: the election will be quick. */
async function slowElectionText(files: ServerFiles, consulPorts: ConsulPorts): Promise<string | undefined> {
  if (!hasSlowElections(files.consul) || (consulPorts === 'behind' && hasUnits())) return undefined;
  const { nodeName, bootstrap } = files.gateway;
  const slow =
    "Consul's leader cannot hand over before its restart, and the election can take so long that Vault and other clients give up their locks";
  if (bootstrap)
    return consulPorts === 'front'
      ? undefined
      : `${slow}. To shorten it, first set "performance { raft_multiplier = ${quickMultiplier} }" in Consul's files. Do not restart or reload Consul for that`;
  const { gateways = [] } = (await readStatus(apiOf(files, 'gateway')).catch(() => undefined)) ?? {};
  const others = gateways.filter(
    ({ name, status }) => name !== nodeName && status?.parts?.server?.state === 'joined',
  );
  if (others.length === 0) return undefined;
  const names = others.map(({ name }) => name).join(', ');
  return consulPorts === 'front'
    ? `${slow}. A swapped server calls it sooner, so swap ${names} first`
    : `${slow}. To shorten it, set "performance { raft_multiplier = ${quickMultiplier} }" in the files of ${names}, and restart Consul there first`;
}

/** Hands over the leadership, or takes a snapshot. That can take some seconds, so `findProblem` is asked after it. */
export async function prepareLeader(
  files: ServerFiles,
  consulPorts: ConsulPorts,
  findProblem: () => Promise<string | undefined>,
): Promise<readonly Finding[]> {
  const consul = apiOf(files, consulPorts);
  if (!(await leads(consul))) return [];
  const answer = await consul.attempt('POST', transferPath);
  if (answer.ok && answer.value.status === 200) {
    say("This server has handed Consul's leadership to another one.");
    return [];
  }
  const snapshot = await takeSnapshot(files, consulPorts);
  const problem = await findProblem();
  return [
    note(
      'this server leads Consul, and cannot hand that over. After its restart, writes wait for an election, usually for up to 10 s',
    ),
    snapshot,
    ...(problem === undefined ? [] : [blocks(problem)]),
  ];
}

async function leads(consul: Api): Promise<boolean> {
  return (await consul.checked('/v1/agent/self', leaderForm)).Stats.consul.leader === 'true';
}

/** The gateways' own sessions do not count. */
async function hasExpiringSessions(consul: Api): Promise<boolean> {
  const sessions = await consul.checked(
    '/v1/session/list',
    z.array(z.object({ Name: z.string(), TTL: z.string() })),
  );
  return sessions.some(({ Name, TTL }) => TTL !== '' && !ownSessionNames.includes(Name));
}

/**
 * The files of a secondary datacenter have no management token. Its token for replication has acl:write if it replicates tokens.
 * The script of `migrate init` passes the operator's.
 */
function snapshotToken({ consul: { fleetAcl, given } }: ServerFiles): string | undefined {
  const replicating = given.acl?.enable_token_replication === true ? fleetAcl.replicationToken : '';
  return fleetAcl.initialManagementToken || replicating || process.env['CONSUL_HTTP_TOKEN'] || undefined;
}

async function takeSnapshot(files: ServerFiles, consulPorts: ConsulPorts): Promise<Finding> {
  const failure = await requestSnapshot(apiOf(files, consulPorts, snapshotToken(files)));
  if (failure === undefined) return note('Consul restarts from a snapshot that this command took');
  return (await mayRestartFromSnapshot(files))
    ? note(
        `this command could take no snapshot (${failure}). Consul restarts from its last one, and may for a moment not find newer tokens and sessions`,
      )
    : lacksSnapshot(files, consulPorts, failure);
}

function lacksSnapshot(files: ServerFiles, consulPorts: ConsulPorts, why: string): Finding {
  // The gateway may be down during an undo.
  const command = `consul snapshot save${consulPorts === 'behind' ? ` -http-addr=${urlOf(files.behind)}` : ''} FILE`;
  return loses(
    `Consul's leader has no recent snapshot (${why}). After its restart it may for a moment not find tokens and sessions, and clients such as Vault ` +
      `then give up their locks: run "${command}" on this server${files.consul.fleetAcl.enabled ? ', with a management token' : ''}, and repeat this command within ${snapshotMinutesMax} minutes`,
  );
}

/** A container that has just started needs none: its operator has accepted the same restart of Consul. */
async function mayRestartFromSnapshot(files: ServerFiles): Promise<boolean> {
  return (isSupervised() && process.uptime() < snapshotMinutesMax * 60) || hasRecentSnapshot(files);
}

/** Raft names a snapshot TERM-INDEX-MILLISECONDS, and adds `.tmp` while it writes. */
async function hasRecentSnapshot({ consul: { dataDir = '' } }: ServerFiles): Promise<boolean> {
  const names = await readdir(join(dataDir, 'raft/snapshots')).catch(() => []);
  return names.some(
    (name) => Math.abs(Date.now() - Number(name.split('-')[2])) < snapshotMinutesMax * 60_000,
  );
}

/** Has this server of Consul write a Raft snapshot into its own data directory. Returns the failure, if there is one. */
async function requestSnapshot(consul: Api): Promise<string | undefined> {
  const answer = await consul.begin('/v1/snapshot?stale');
  if (!answer.ok) return answer.error;
  // The snapshot is on disk before the response begins. Its copy can be large, and has all secrets.
  answer.value.destroy();
  const { statusCode, statusMessage } = answer.value;
  return statusCode === 200 ? undefined : `Consul responds ${statusCode} ${statusMessage}`;
}
