import { z } from 'zod';
import { ConnectionError, type Requester } from '../../consul/http/connection.ts';
import { bodyText, ConsulRequests } from '../../consul/read/consul-requests.ts';
import { decodeObjects, stringOf } from '../../consul/read/decode.ts';
import { defaultBounds } from '../../consul/read/http-consul-reader.ts';
import { gatewayHealthCheck } from '../../consul/rules/gateway-nodes.ts';
import { gatewayNodePrefix } from '../../consul/rules/gateway-names.ts';
import { consulIndexMax } from '../../consul/rules/consul-index.ts';

// During a migration a gateway forwards some reads to Consul. `migrate compare` must not send those, or it would compare Consul
// with itself.

const statusForm = z.object({
  rules: z.array(
    z.object({ kind: z.string(), prefix: z.string(), phase: z.string(), rehearsal: z.boolean().optional() }),
  ),
  gateways: z.array(z.object({ name: z.string() })),
});
const statusBytesMax = 64 * 1024 * 1024;
const phasesReadAtGateways: ReadonlySet<string> = new Set(['local-reads', 'cutover', 'final']);

export interface OwnCopy {
  /** Reads what the gateway itself has stored. */
  readonly requester: Requester;
  /** The node names of the fleet's gateways, in lower case. Empty: the gateway does not migrate. */
  readonly gateways: readonly string[];
  readonly warning?: string;
}

/** Rejects with a ConnectionError if the gateway forwards all reads of something that is to be compared. */
export async function ownCopyOf(
  gateway: Requester,
  {
    prefixes,
    kv,
    catalog,
  }: { readonly prefixes: readonly string[]; readonly kv: boolean; readonly catalog: boolean },
): Promise<OwnCopy> {
  const path = '/v1/grapevine/migration/status';
  const answer = await gateway.request({ method: 'GET', path, bytesMax: statusBytesMax });
  if (answer.kind !== 'answer' || answer.status === 404) return { requester: gateway, gateways: [] };
  if (answer.status !== 200) {
    const warning =
      `The gateway does not say whether it migrates (${answer.status}; that needs operator:read). If it does, it forwards ` +
      'these reads to Consul, and the result means nothing: use "grapevine migrate verify" then.';
    return { requester: gateway, gateways: [], warning };
  }
  const status = statusForm.parse(JSON.parse(answer.body.toString()));
  const rules = status.rules.filter(({ rehearsal }) => rehearsal !== true);
  const keyRules = rules
    .filter(({ kind }) => kind === 'kv')
    .toSorted((a, b) => b.prefix.length - a.prefix.length);
  const rulesOf = (prefix: string): typeof rules => [
    ...keyRules.filter((rule) => prefix.startsWith(rule.prefix)).slice(0, 1),
    ...keyRules.filter((rule) => rule.prefix.startsWith(prefix)),
  ];
  const compared = [
    ...(kv ? prefixes.flatMap(rulesOf) : []),
    ...rules.filter(({ kind }) => catalog && kind === 'catalog'),
  ];
  const forwarded = compared.find(({ phase }) => !phasesReadAtGateways.has(phase));
  if (forwarded !== undefined) {
    const what = forwarded.kind === 'kv' ? `keys below ${JSON.stringify(forwarded.prefix)}` : 'the catalog';
    throw new ConnectionError(
      'refused',
      `${gateway.address} forwards reads of ${what} to Consul (phase ${forwarded.phase}), so this command would compare ` +
        'Consul with itself. Use "grapevine migrate verify", which reads the gateway\'s own copy',
    );
  }
  const gateways = rules.length === 0 ? [] : status.gateways.map(({ name }) => name.toLowerCase());
  if (!compared.some(({ phase }) => phase === 'local-reads')) return { requester: gateway, gateways };
  // In `local-reads` the copy serves stale reads, unless it is too old or has gaps.
  const request: Requester['request'] = async (asked) => {
    const read = await gateway.request({
      ...asked,
      path: asked.path.replace(/([?&])consistent\b/, '$1stale'),
    });
    if (read.kind !== 'answer') return read;
    // The response to a transaction has indexes only in its body.
    const index = Number(
      read.header('x-consul-index') ?? /"ModifyIndex": ?(\d+)/.exec(read.body.toString())?.[1],
    );
    // A gateway sends 1 where it has no index.
    if (!(index > 1 && index <= consulIndexMax)) return read;
    throw new ConnectionError(
      'refused',
      `${gateway.address} forwards reads to Consul because its copy is too old or has gaps, so this command would compare ` +
        'Consul with itself. Use "grapevine migrate verify", which reads the gateway\'s own copy',
    );
  };
  return { requester: { address: gateway.address, request }, gateways };
}

/** The fleet's nodes under both their names. At Consul they have the check `grapevine-health`, with or without the prefix. */
export async function fleetNodes({ gateways }: OwnCopy, consul: Requester): Promise<ReadonlySet<string>> {
  if (gateways.length === 0) return new Set();
  const requests = new ConsulRequests(consul);
  const path = `/v1/health/state/any?consistent&filter=CheckID==%22${gatewayHealthCheck}%22`;
  const answer = await requests.getWhole(path, defaultBounds.other);
  const checks = requests.decode(decodeObjects(bodyText(answer)), path);
  const shown = checks.map((check) => stringOf(check, 'Node').toLowerCase());
  const bare = shown.map((name) =>
    name.startsWith(gatewayNodePrefix) ? name.slice(gatewayNodePrefix.length) : name,
  );
  return new Set([...gateways, ...shown, ...bare]);
}
