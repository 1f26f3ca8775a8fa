import { z } from 'zod';
import type { JsonObject } from '../../compat/wire/go-json.ts';
import { attachProblem, hasOwnName } from '../../src/state/catalog/attached-nodes.ts';
import { authorityOf, rehearsalPrefix, type Phase } from '../../src/state/migration/phases.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { sessionsOfNode } from '../../src/state/sessions/sessions.ts';
import { missingEventPermissions, missingHostPermissions } from '../reverse/permissions.ts';
import { stringOf } from '../consul/read/decode.ts';
import { readList, readSessionNames } from '../consul/read/inventory.ts';
import { readApiSettings } from '../consul/read/read-settings.ts';
import type { ApiSettings } from '../consul/rules/agent-settings.ts';
import { readSourceNode } from '../consul/read/read-node.ts';
import { gatewayNodePrefix } from '../consul/rules/gateway-names.ts';
import { nameAtConsul } from '../consul/rules/gateway-nodes.ts';
import { checksOfSession, sessionChecksForm } from '../consul/rules/session-checks.ts';
import type { ConsulContext } from '../ports/parts.ts';
import { ownsData } from '../ports/is-over.ts';

// What `grapevine swap` asks about its host. The host's own token may not read it at Consul, so a gateway does.

export const hostOrder = z.strictObject({
  node: z.string().min(1).max(512),
  /** The names of the host's services. */
  services: z.array(z.string().max(512)).max(10_000).default([]),
});

export interface HostFacts {
  readonly node: string;
  /** The phase of the catalog. Null: it has no rule. */
  readonly phase: Phase | null;
  /** Whether the gateways own any keys or the catalog. Release 0.9 leaves it out. */
  readonly ownsData?: boolean;
  /** Null: Consul does not tell. */
  readonly consul: {
    /** Whether Consul counts its agent of this name as alive. */
    readonly isAgentAlive: boolean;
    /** The names of the sessions on that agent's node. They end when it leaves. */
    readonly sessions: readonly string[];
    /** The same for the light agent's node, at Consul and at the gateways. Left out: Consul does not tell. */
    readonly lightSessions?: readonly string[];
    /** Rules that the migration token lacks to register the host's services at Consul. */
    readonly missingRights: readonly string[];
    /** What Consul shows for the light agent: ids of services, and the status of checks by id. */
    readonly services: readonly string[];
    readonly checks: Readonly<Record<string, string>>;
    /** Whether the gateways can deliver Consul's events. */
    readonly readsEvents: boolean;
    /** The settings of the server to which this gateway forwards. Left out: Consul hides them. */
    readonly settings?: ApiSettings | undefined;
    /** What `-keep-node` needs to know. */
    readonly keeping: {
      /** The id of Consul's node of this name. Empty: there is none. */
      readonly nodeId: string;
      /** Why the gateways could not take that node over. */
      readonly problems: readonly string[];
      /**
       * For an undo: the names of the sessions on that node which depend on a check without a TTL. Left out: the gateways own keys,
       * so no session would outlast an undo.
       */
      readonly probedSessions?: readonly string[] | undefined;
    };
  } | null;
}

/** Stands for permissions that Consul does not tell. The sessions that it has told must still stop a swap. */
const unconfirmed = ["Consul's confirmation of its permissions (try again)"];

const nameOf = (session: JsonObject): string => stringOf(session, 'Name');

export async function readHostFacts(
  { gateway, phases, consul }: ConsulContext,
  { node, services }: z.infer<typeof hostOrder>,
): Promise<HostFacts> {
  const [agent, shown, sessions, lightSessions, missingRights, missingToKeep, missingForEvents, settings] =
    await Promise.all([
      readSourceNode(consul, node),
      readSourceNode(consul, hasOwnName(gateway.view, node) ? node : gatewayNodePrefix + node),
      readList(consul, `/v1/session/node/${encodeURIComponent(node)}`),
      readSessionNames(consul, nameAtConsul(gateway.view, node)),
      missingHostPermissions(consul, gatewayNodePrefix + node, services),
      missingHostPermissions(consul, node, services),
      missingEventPermissions(consul),
      readApiSettings(consul),
    ]);
  const phase = phases.catalog?.phase ?? null;
  const ofGateways = { node, phase, ownsData: ownsData(phases) };
  if (agent === undefined || shown === undefined || !sessions.ok) return { ...ofGateways, consul: null };
  const ownSessions = sessionsOfNode(gateway.view, node).map((row) => sessionValue(row).name);
  const existing = agent.node?.raw ?? {};
  const own = { node, id: stringOf(existing, 'ID'), address: stringOf(existing, 'Address') };
  const problems = [
    ...(missingToKeep ?? unconfirmed).map((rule) => `the migration token lacks ${rule}`),
    attachProblem(gateway.view, own),
  ].filter((problem) => problem !== undefined);
  const probed = sessions.value.filter((session) =>
    Object.values(checksOfSession(sessionChecksForm.parse(session)))
      .flat()
      .some((id: string) => id !== 'serfHealth' && agent.checks.get(id)?.raw['Type'] !== 'ttl'),
  );
  const ownsKeys = phases.rules.some(
    (rule) => rule.of === 'kv' && rule.prefix !== rehearsalPrefix && authorityOf(rule.phase) === 'here',
  );
  const statusOf = (checks: typeof agent.checks): Readonly<Record<string, string>> =>
    Object.fromEntries([...checks].map(([id, { raw }]) => [id, stringOf(raw, 'Status')]));
  return {
    ...ofGateways,
    consul: {
      isAgentAlive: statusOf(agent.checks)['serfHealth'] === 'passing',
      sessions: sessions.value.map(nameOf),
      ...(lightSessions.ok && { lightSessions: [...lightSessions.value, ...ownSessions] }),
      missingRights: missingRights ?? unconfirmed,
      services: [...shown.services.keys()],
      checks: statusOf(shown.checks),
      readsEvents: missingForEvents?.length === 0,
      settings,
      keeping: { nodeId: own.id, problems, probedSessions: ownsKeys ? undefined : probed.map(nameOf) },
    },
  };
}
