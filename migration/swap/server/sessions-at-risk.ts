import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import { count } from '../../../compat/text/table.ts';
import { ownSessionNames } from '../../consul/rules/keeper.ts';
import { checksOfSession, sessionChecksForm } from '../../consul/rules/session-checks.ts';
import { loses, note, type Finding } from '../findings.ts';
import type { Api } from '../../../compat/client/api.ts';

// Consul loads its data before it gossips. If that takes longer than the other servers wait, about 5 s by default, they count this
// server as failed, and Consul ends the sessions of its node.

/** With 100,000 keys, a restart on a busy machine has taken too long. */
const largeKeys = 50_000;
/** About as much as those keys take in a snapshot. */
const largeBytes = 10 * 1024 * 1024;

const sessionsForm = z.array(
  sessionChecksForm
    .extend({ ID: z.string(), Name: z.string(), TTL: z.string() })
    .transform(({ ID, Name, TTL, ...checks }) => {
      const { nodeChecks, serviceChecks } = checksOfSession(checks);
      return { ID, Name, TTL, checkIds: [...nodeChecks, ...serviceChecks] };
    }),
);
export type NodeSession = z.infer<typeof sessionsForm>[number];

/** The sessions of this server's node, without those of the gateways. */
export async function nodeSessions({ nodeName }: AgentConfig, consul: Api): Promise<readonly NodeSession[]> {
  const sessions = await consul.checked(`/v1/session/node/${encodeURIComponent(nodeName)}`, sessionsForm);
  return sessions.filter(({ Name }) => !ownSessionNames.includes(Name));
}

/** The ID is shortened, because it lets a client release the session's locks. */
export function sessionText({ ID, Name }: Pick<NodeSession, 'ID' | 'Name'>): string {
  return `${JSON.stringify(Name)} (${ID.slice(0, 8)})`;
}

export async function slowRestartFindings(
  config: AgentConfig,
  consul: Api,
  sessions: readonly NodeSession[],
): Promise<readonly Finding[]> {
  const size = await largeSize(config, consul);
  if (size === undefined) return [];
  const risk = `Consul has ${size}, so its restart can take so long that the other servers count this one as failed`;
  const endsAll = await removesFailedServers(consul);
  const bound = sessions.filter(({ checkIds }) => endsAll || checkIds.length > 0);
  const expiring = sessions.filter((session) => session.TTL !== '' && !bound.includes(session));
  return [
    bound.length === 0
      ? note(`${risk}. Its services are then critical until it is back`)
      : loses(
          `${risk}. That ends these sessions with their locks: ${bound.map(sessionText).join(', ')}. ${remedyFor(bound)}`,
        ),
    ...(expiring.length === 0
      ? []
      : [
          note(
            `programs on this machine cannot renew these sessions during Consul's restart, which may outlast their TTL: ${expiring.map(sessionText).join(', ')}. If one holds a lock, make a switchover first`,
          ),
        ]),
  ];
}

/** A standby of Patroni or Vault keeps a session too, so a switchover alone would not clear the loss. */
function remedyFor(sessions: readonly NodeSession[]): string {
  const switchover = 'Make a switchover to another machine first, and stop a standby that keeps its session';
  return sessions.some(({ checkIds }) => checkIds.length === 0)
    ? `${switchover}. For sessions without checks, you can instead run "consul operator autopilot set-config -cleanup-dead-servers=false", and set it to true again after the last server`
    : switchover;
}

/** Autopilot then deregisters the node, which also ends the sessions without checks. That is Consul's default. */
function removesFailedServers(consul: Api): Promise<boolean> {
  return consul
    .checked('/v1/operator/autopilot/configuration', z.object({ CleanupDeadServers: z.boolean() }))
    .then(
      ({ CleanupDeadServers }) => CleanupDeadServers,
      () => true,
    );
}

/** Undefined: the store is small. The snapshot comes first, which spares a very large store the list of its keys. */
async function largeSize({ dataDir = '' }: AgentConfig, consul: Api): Promise<string | undefined> {
  const bytes = snapshotBytes(join(dataDir, 'raft/snapshots'));
  if (bytes >= largeBytes) return `${Math.round(bytes / 1024 / 1024)} MiB of data`;
  const answer = await consul.attempt('GET', '/v1/kv/?keys&stale');
  if (answer.ok && answer.value.status === 404) return undefined;
  if (!answer.ok || answer.value.status !== 200) return 'keys that could not be counted';
  const { length } = JSON.parse(answer.value.body.toString()) as readonly unknown[];
  return length >= largeKeys ? count(length, 'key') : undefined;
}

/** The size of the newest snapshot. Raft names each TERM-INDEX-MILLISECONDS. 0: there is none, or it cannot be read. */
function snapshotBytes(directory: string): number {
  try {
    const names = readdirSync(directory).filter((name) => /^\d+-\d+-\d+$/.test(name));
    const newest = names.toSorted(new Intl.Collator('en', { numeric: true }).compare).at(-1) ?? '';
    return statSync(join(directory, newest, 'state.bin')).size;
  } catch {
    return 0;
  }
}
