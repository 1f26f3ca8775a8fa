// A leader of Consul that cannot hand over its leadership often wins the election after its restart. It then responds from its
// last snapshot until it has replayed its log. For a newer token that is 403 "ACL not found", at which Vault and `consul lock`
// give up their locks. So such a leader needs a fresh snapshot, and that needs acl:write, which the migration token lacks.

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { blocks, loses, note, type Finding } from '../../migration/swap/findings.ts';
import type { Api } from '../../compat/client/api.ts';
import type { Place } from '../../migration/swap/server/client-ports.ts';
import { lacksTransfer, slowElectionText, transferPath } from '../../migration/swap/server/election.ts';
import { apiOf } from '../../migration/swap/server/inspect-server.ts';
import { urlOf, type ServerFiles } from '../../migration/swap/server/server-files.ts';
import { say } from './findings-text.ts';

const leaderForm = z.object({ Stats: z.object({ consul: z.object({ leader: z.string() }) }) });
/** Enough for the operator to take a backup and repeat the command. */
const snapshotMinutesMax = 5;

/** What the restart of a leader would cost, as far as that is known without changing anything. */
export async function leaderFindings(files: ServerFiles, place: Place): Promise<readonly Finding[]> {
  const consul = apiOf(files, place);
  if (!(await leads(consul)) || !(files.gateway.bootstrap || (await lacksTransfer(consul)))) return [];
  const { fleetAcl, given } = files.consul;
  const slow = slowElectionText(given.performance?.raft_multiplier);
  const lacksToken = fleetAcl.enabled && snapshotToken(files) === undefined;
  return [
    slow !== undefined && ((await hasExpiringSessions(consul)) ? loses : note)(slow),
    lacksToken &&
      !(await hasRecentSnapshot(files)) &&
      lacksSnapshot(files, place, "Consul's files have no management token"),
  ].filter((each) => each !== false);
}

/** Hands over the leadership, or takes a snapshot. That can take some seconds, so `findProblem` is asked after it. */
export async function prepareLeader(
  files: ServerFiles,
  place: Place,
  findProblem: () => Promise<string | undefined>,
): Promise<readonly Finding[]> {
  const consul = apiOf(files, place);
  if (!(await leads(consul))) return [];
  const answer = await consul.attempt('POST', transferPath);
  if (answer.ok && answer.value.status === 200) {
    say("This server has handed Consul's leadership to another one.");
    return [];
  }
  const snapshot = await takeSnapshot(files, place);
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
  return sessions.some(({ Name, TTL }) => TTL !== '' && !Name.startsWith('grapevine'));
}

/** The files of a secondary datacenter have no management token. Its token for replication has acl:write if it replicates tokens. */
function snapshotToken({ consul: { fleetAcl, given } }: ServerFiles): string | undefined {
  const replicating = given.acl?.enable_token_replication === true ? fleetAcl.replicationToken : '';
  return fleetAcl.initialManagementToken || replicating || undefined;
}

async function takeSnapshot(files: ServerFiles, place: Place): Promise<Finding> {
  const token = snapshotToken(files);
  const failure = await requestSnapshot(apiOf(files, place, token));
  if (failure === undefined)
    return note(
      `Consul restarts from a snapshot that this command took${token ? " with a token in Consul's files" : ''}`,
    );
  return (await hasRecentSnapshot(files))
    ? note(
        `this command could take no snapshot (${failure}). Consul restarts from one of the last ${snapshotMinutesMax} minutes, and may for a moment not find newer tokens and sessions`,
      )
    : lacksSnapshot(files, place, failure);
}

function lacksSnapshot(files: ServerFiles, place: Place, why: string): Finding {
  // The gateway may be down during an undo.
  const command = `consul snapshot save${place === 'behind' ? ` -http-addr=${urlOf(files.behind)}` : ''} FILE`;
  return loses(
    `Consul's leader has no recent snapshot (${why}). After its restart it may for a moment not find tokens and sessions, and clients such as Vault ` +
      `then give up their locks: run "${command}" on this server${files.consul.fleetAcl.enabled ? ', with a management token' : ''}, and repeat this command within ${snapshotMinutesMax} minutes`,
  );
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
