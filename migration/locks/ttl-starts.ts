import { Kind } from '../../src/state/kinds.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { SessionValue } from '../../src/state/values.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { SourceSessions } from './source-sessions.ts';
import { askAll, failuresOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';

// A gateway that has not heard that a session has moved still renews it at Consul. If its TTL ran at the gateways meanwhile, its lock would
// get a second holder. So a session moves with its TTL stopped. The TTL starts once every gateway has the moved session, which
// needs no Consul, or else once the session is destroyed at Consul. The duty is in the session's register, and survives a crash.

const waitMs = 5000;

/** A session as this gateway writes it when it moves. */
export function withStoppedTtl(session: SessionValue, { nodeId }: GatewayPort): SessionValue {
  return session.ttl === '' ? session : { ...session, ttlStoppedBy: nodeId };
}

/** The ids of the sessions whose TTL this gateway has to start. */
function stoppedTtls({ view, nodeId }: GatewayPort): readonly string[] {
  return [...view.live(Kind.session)]
    .filter((row) => sessionValue(row).ttlStoppedBy === nodeId)
    .map(({ key }) => key);
}

/** Starts those TTLs. Resolves to the reason why some cannot start yet, or to undefined. */
export async function startTtls(
  gateway: GatewayPort,
  source: Pick<SourceSessions, 'destroy'>,
): Promise<string | undefined> {
  const ids = stoppedTtls(gateway);
  if (ids.length === 0) return undefined;
  const unaware = await unawareGateways(gateway);
  for (const id of ids) {
    if (unaware.length > 0 && !(await source.destroy(id))) {
      return (
        `sessions that have left Consul do not expire, because ${unaware.join(', ')} may still renew them there and Consul ` +
        'does not destroy them: start those gateways, or remove them with "grapevine force-leave"'
      );
    }
    const row = getSession(gateway.view, id);
    if (row === undefined) continue;
    const { ttlStoppedBy: _, ...session } = sessionValue(row);
    await gateway.propose({ kind: 'session-create', session });
  }
  return undefined;
}

/** The gateways that do not confirm that they have all that this one has written. */
async function unawareGateways(gateway: GatewayPort): Promise<readonly string[]> {
  const body = { heads: [gateway.ownHead()], waitMs };
  const others = gateway.gateways().filter(({ nodeId }) => nodeId !== gateway.nodeId);
  return failuresOf(await askAll(gateway, others, calls.untilSeen, body)).map(({ nodeName }) => nodeName);
}
