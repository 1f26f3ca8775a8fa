import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { blocks, loses, type Finding } from '../../migration/swap/findings.ts';
import type { Place } from '../../migration/swap/server/client-ports.ts';
import { quorumProblem } from '../../migration/swap/server/fleet-findings.ts';
import { apiOf } from '../../migration/swap/server/inspect-server.ts';
import type { ServerFiles } from '../../migration/swap/server/server-files.ts';
import { say } from './findings-text.ts';

const leaderForm = z.object({ Stats: z.object({ consul: z.object({ leader: z.string() }) }) });
/** Enough for the operator to take a backup and repeat the command. */
const snapshotMinutesMax = 5;

/**
 * Prepares Consul's leader for its restart, and returns what speaks against that.
 *
 * A server that cannot hand over its leadership often wins the next election. It then responds from its last snapshot until it
 * has replayed its log. For a newer token that is 403 "ACL not found", at which Vault and `consul lock` give up their locks.
 */
export async function prepareLeader(files: ServerFiles, place: Place): Promise<readonly Finding[]> {
  const consul = apiOf(files, place);
  if ((await consul.json('/v1/agent/self', leaderForm)).Stats.consul.leader !== 'true') return [];
  const answer = await consul.ask({ method: 'POST', path: '/v1/operator/raft/transfer-leader' });
  if (answer.kind === 'answer' && answer.status === 200) {
    say("This server has handed Consul's leadership to another one.");
    return [];
  }
  say(
    'Warning: this server leads Consul, and cannot hand that over. After its restart, writes wait for an election, for about 10 s.',
  );
  // A snapshot needs acl:write, which the token of `migrate init` lacks.
  const token = files.consul.fleetAcl.initialManagementToken || undefined;
  say(
    `Asking Consul for a snapshot to restart from${token ? ', with the management token in its files' : ''}.`,
  );
  const outcome = await apiOf(files, place, token).requestSnapshot();
  // A snapshot can take some seconds.
  const problem = await quorumProblem(consul);
  return [
    problem !== undefined && blocks(problem),
    !hasRecentSnapshot(files) &&
      loses(
        `this server has no recent snapshot (${outcome}). After its restart it may for a moment not find tokens and sessions, and clients such as Vault ` +
          `then give up their locks: run "consul snapshot save FILE" with a management token, and repeat this command within ${snapshotMinutesMax} minutes`,
      ),
  ].filter((each) => each !== false);
}

/** Raft names a snapshot TERM-INDEX-MILLISECONDS, and adds `.tmp` while it writes. */
function hasRecentSnapshot({ consul: { dataDir = '' } }: ServerFiles): boolean {
  const directory = join(dataDir, 'raft/snapshots');
  const names = existsSync(directory) ? readdirSync(directory) : [];
  return names.some(
    (name) => Math.abs(Date.now() - Number(name.split('-')[2])) < snapshotMinutesMax * 60_000,
  );
}
