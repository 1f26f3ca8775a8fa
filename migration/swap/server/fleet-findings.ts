import { z } from 'zod';
import { errorText } from '../../../src/kernel/error-text.ts';
import { readerOf } from '../../../src/state/migration/phases.ts';
import type { StatusBody } from '../../status.ts';
import { blocks, loses, note, type Finding } from '../findings.ts';
import type { Api } from '../../../compat/client/api.ts';
import type { ServerFiles } from './server-files.ts';
import { isSupervised } from '../container.ts';

// Whether the other servers allow a restart of this server's Consul.

/** Consul's default `max_query_time`. */
const watchMsMax = 600_000;

const healthForm = z.object({
  FailureTolerance: z.number(),
  Servers: z.array(z.object({ Name: z.string(), Healthy: z.boolean() })),
});

export function readStatus(gateway: Api): Promise<StatusBody> {
  return gateway.checked('/v1/grapevine/migration/status', z.custom<StatusBody>());
}

/** Why Consul could lose its quorum without this server. Consul responds 429 while any server is unhealthy. */
export async function quorumProblem(consul: Api): Promise<string | undefined> {
  const answer = await consul.attempt('GET', '/v1/operator/autopilot/health');
  if (!answer.ok) return answer.error;
  const text = answer.value.body.toString();
  if (!text.startsWith('{'))
    return `Consul does not tell its health: ${answer.value.status} ${text.slice(0, 200)}`;
  const { FailureTolerance = 0, Servers = [] } = healthForm.safeParse(JSON.parse(text)).data ?? {};
  // The only server has a quorum whenever it responds.
  if (Servers.length === 1) return undefined;
  const sick = Servers.filter(({ Healthy }) => !Healthy).map(({ Name }) => Name);
  if (sick.length > 0) return `Consul's autopilot counts ${sick.join(', ')} as unhealthy`;
  return FailureTolerance > 0 ? undefined : 'Consul cannot spare a server';
}

/**
 * Why this server must wait before it moves its ports. A command records its move before it asks, so of two commands at least one sees the
 * other. That needs no lock, which a crash could leave behind.
 */
export function otherMoveProblem({ gateways }: StatusBody, own: string): string | undefined {
  const problems = gateways.flatMap(({ name, status }) => {
    const { state, container, isConsulServing = true } = status?.parts?.server ?? {};
    if (name === own) return [];
    if (state === 'to-gateway' && container !== undefined) return `the ports of ${name} are being moved`;
    if (state === 'to-gateway' || state === 'to-consul')
      return `the ports of ${name} are being moved: let "grapevine swap ${state === 'to-gateway' ? '-take-ports' : '-undo'}" end there, or repeat it`;
    return isConsulServing ? [] : `Consul does not serve on ${name}`;
  });
  return problems.join('; ') || undefined;
}

/** Why the gateways are not ready for clients. */
export async function fleetProblem(
  { gateway: config }: ServerFiles,
  gateway: Api,
): Promise<string | undefined> {
  try {
    const status = await readStatus(gateway);
    const joined = status.gateways.filter((each) => each.status?.parts?.server !== undefined);
    const expected = config.bootstrapExpect || 1;
    if (joined.length < expected)
      return `${joined.length} of ${expected} gateways have joined: ${isSupervised() ? 'start the new image' : 'run "sudo systemctl start grapevine-agent"'} on every server, and let them reach each other on port ${config.ports.serfLan}, by TCP and UDP`;
    const groups = await gateway.checked(
      '/v1/grapevine/groups',
      z.array(z.object({ FailureTolerance: z.number() })),
    );
    if (expected > 1 && !groups.some(({ FailureTolerance }) => FailureTolerance >= (expected - 1) / 2))
      return 'the gateways are no complete group: all need the same grapevine.region';
    if (status.source === null || joined.some((each) => each.status?.known !== true))
      return `the gateways have not begun the migration: ${isSupervised() ? 'their log' : '"journalctl -u grapevine-agent"'} says why`;
    return otherMoveProblem(status, config.nodeName);
  } catch (error) {
    return `the gateway of this server does not respond${isSupervised() ? '' : ', and "sudo systemctl start grapevine-agent" starts it'}: ${errorText(error)}`;
  }
}

/** `status`: undefined if this server's gateway does not tell. */
export function undoFindings(status: StatusBody | undefined, own: string): readonly Finding[] {
  if (status === undefined)
    return [
      loses(
        "this server's gateway does not tell the phases. After a cutover, the gateways would not see the writes of this machine's clients",
      ),
    ];
  const others = status.gateways.filter(({ name }) => name !== own);
  const silent = others.filter((each) => each.status === null).map(({ name }) => name);
  const isLast = !others.some(
    (each) => each.status !== null && (each.status.parts?.server?.state ?? 'swapped') === 'swapped',
  );
  return [
    status.rules.some(({ phase, rehearsal }) => rehearsal !== true && readerOf(phase) === 'here') &&
      blocks('the gateways serve data: go back first, with "grapevine migrate run -to shadow"'),
    isLast &&
      (status.hosts?.swapped ?? 0) > 0 &&
      blocks('this is the last gateway that serves hosts: undo their swaps first'),
    status.rules.some(({ sinceMs }) => Date.now() - sinceMs < watchMsMax) &&
      note(
        'if the gateways served reads within the last ten minutes, a watch may still have one of their indexes. At Consul it then sees no change until its wait ends',
      ),
    silent.length > 0 &&
      loses(
        `the gateways of ${silent.join(', ')} do not respond, so nothing keeps two servers from being undone at once`,
      ),
  ].filter((each) => each !== false);
}
