import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { tooLarge } from '../../../compat/proxy/bodies.ts';
import { judgeAttempt } from '../http/retry-policy.ts';
import { decodeInSlices } from './decode-in-slices.ts';
import { decodeNames, decodeObject, decodeObjects, stringOf } from './decode.ts';
import type { Consul } from '../consul.ts';

// Reads what Consul has that no step of a migration takes over. Each reader fails with one line that says why.

/** Node names of the Consul agents that are alive. */
export interface Agents {
  readonly servers: readonly string[];
  readonly clients: readonly string[];
}

/** Parts of the service mesh of one sort, such as `intentions`. */
export interface MeshParts {
  readonly sort: string;
  readonly names: readonly string[];
}

const aliveStatus = 1;
const sidecars = 'sidecars and mesh gateways';
const configEntries = 'config entries';

/** Kinds of config entries in Consul 1.21. `service-intentions` are listed as intentions. */
const configKinds = [
  'service-defaults',
  'proxy-defaults',
  'service-router',
  'service-splitter',
  'service-resolver',
  'ingress-gateway',
  'terminating-gateway',
  'mesh',
  'exported-services',
  'api-gateway',
  'http-route',
  'tcp-route',
  'inline-certificate',
  'file-system-certificate',
  'jwt-provider',
  'control-plane-request-limit',
];

/** How Consul says that it is too old for a feature, or has it turned off. */
const lacksFeature = /invalid config entry kind|must be enabled/i;

/**
 * Consul reads its peerings by gRPC through its own RPC port. If that port refuses it, a lone server fails this read and no other.
 * The text of the error depends on the moment at which the connection ends, so it does not tell the cause.
 */
const peeringsRemedy =
  '. If Consul has verify_incoming and no verify_outgoing, it refuses its own request: ' +
  'set "verify_outgoing = true" in the files of its server, and run "consul reload"';

/** `isUnanswered`: the failure may pass. It is a lost response, a rate limit, or an error of a server or proxy. */
export type Reading<T> = Result<T, string> & { readonly isUnanswered?: true };

export async function readAgents(consul: Consul): Promise<Reading<Agents>> {
  const members = await readList(consul, '/v1/agent/members');
  if (!members.ok) return members;
  const named = (role: string): readonly string[] =>
    members.value
      .filter(
        ({ Status, Tags = null }) => Status === aliveStatus && isJsonObject(Tags) && Tags['role'] === role,
      )
      .map((member) => stringOf(member, 'Name'))
      .toSorted();
  // A token that may read no node gets an empty list, although the agent that responded is a member.
  if (members.value.length === 0) return err('the migration token may not read nodes');
  return ok({ servers: named('consul'), clients: named('node') });
}

/** The services that are registered at the agents of Consul's servers, each as `NAME on NODE`. It reads only those nodes. */
export async function readServerServices(
  consul: Consul,
  servers: readonly string[],
): Promise<Reading<readonly string[]>> {
  const found = new Set<string>();
  for (const server of servers) {
    const body = await read(consul, `/v1/catalog/node/${encodeURIComponent(server)}`);
    const node = body.ok ? decodeObject(body.value.toString()) : body;
    if (!node.ok) return node;
    const services = node.value?.['Services'];
    for (const [id, service] of Object.entries(isJsonObject(services) ? services : {}))
      if (id !== 'consul' && isJsonObject(service)) found.add(`${stringOf(service, 'Service')} on ${server}`);
  }
  return ok([...found].toSorted());
}

/** The nodes that Consul's Helm chart has registered, by the metadata that it gives them. Empty: there are none, or Consul does not tell. */
export async function readHelmNodes(
  consul: Consul,
): Promise<Record<'clients' | 'synced', readonly string[]>> {
  const nodes = await readList(consul, '/v1/catalog/nodes');
  const named = (has: (meta: JsonObject) => boolean): readonly string[] =>
    (nodes.ok ? nodes.value : [])
      .filter(({ Meta }) => isJsonObject(Meta) && has(Meta))
      .map((node) => stringOf(node, 'Node'));
  return {
    clients: named((meta) => 'pod-name' in meta),
    synced: named((meta) => meta['external-source'] === 'kubernetes'),
  };
}

/** The names of all members in lower case, also of those that have failed or left. */
export async function readMemberNames(consul: Consul): Promise<Reading<ReadonlySet<string>>> {
  const members = await readList(consul, '/v1/agent/members');
  if (!members.ok) return members;
  if (members.value.length === 0) return err('the migration token may not read nodes');
  return ok(new Set(members.value.map((member) => stringOf(member, 'Name').toLowerCase())));
}

/** `names`: some of `unusedEntries`, as a text. */
export function unusedEntriesText(names: string): string {
  return `Consul's config entries are left behind (${names}). No proxy, gateway or peering uses them. To keep them, save the output of "consul config read"`;
}

/** `unread`: why some sorts are missing. `unanswered`: one of these reasons that may pass. */
export async function readMesh(consul: Pick<Consul, 'ask'>): Promise<{
  readonly found: readonly MeshParts[];
  /** The config entries of a site that has no other part of the mesh. They affect no client, and are not among `found`. */
  readonly unusedEntries?: readonly string[] | undefined;
  readonly unread: readonly string[];
  /** The line of `unread` about sidecars, if there is one. */
  readonly unreadSidecars?: string | undefined;
  readonly unanswered?: string | undefined;
}> {
  const name = (each: JsonObject): string => stringOf(each, 'Name');
  const lists: readonly (readonly [string, string, (each: JsonObject) => string | undefined])[] = [
    [
      sidecars,
      '/v1/internal/ui/services',
      (each) => (stringOf(each, 'Kind') === '' ? undefined : name(each)),
    ],
    [
      'intentions',
      '/v1/connect/intentions',
      (each) => `${stringOf(each, 'SourceName')} -> ${stringOf(each, 'DestinationName')}`,
    ],
    ['peerings', '/v1/peerings', name],
    ...configKinds.map(
      (kind) => [configEntries, `/v1/config/${kind}`, (each: JsonObject) => `${kind}/${name(each)}`] as const,
    ),
  ];
  const answers = await Promise.all(lists.map(([, path]) => readList(consul, path)));
  const found = new Map<string, string[]>();
  const unread = new Map<string, string>();
  const onlyPeeringsFail = lists.every(
    ([sort], at) => (sort === 'peerings') === (answers[at]?.isUnanswered === true),
  );
  const remedy = (sort: string): string => (onlyPeeringsFail && sort === 'peerings' ? peeringsRemedy : '');
  let unanswered: string | undefined;
  for (const [at, [sort, , nameOf]] of lists.entries()) {
    const answer = answers[at];
    // One error stands for all kinds of config entries.
    if (answer?.ok === false) unread.set(sort, `${sort} (${answer.error}${remedy(sort)})`);
    if (answer?.isUnanswered) unanswered ??= unread.get(sort);
    const names = answer?.ok === true ? answer.value.flatMap((each) => nameOf(each) ?? []) : [];
    if (names.length > 0) found.set(sort, [...(found.get(sort) ?? []), ...names]);
  }
  const unusedEntries = found.size === 1 && unread.size === 0 ? found.get(configEntries) : undefined;
  if (unusedEntries !== undefined) found.clear();
  return {
    unusedEntries,
    found: [...found].map(([sort, names]) => ({ sort, names })),
    unreadSidecars: unread.get(sidecars),
    unread: [...unread.values()],
    unanswered,
  };
}

/** All datacenters of the federation, Consul's own among them. */
export async function readDatacenters(consul: Consul): Promise<Reading<readonly string[]>> {
  const body = await read(consul, '/v1/catalog/datacenters');
  return body.ok ? decodeNames(body.value.toString()) : body;
}

/** The names of the sessions on a node. */
export async function readSessionNames(consul: Consul, node: string): Promise<Reading<readonly string[]>> {
  const sessions = await readList(consul, `/v1/session/node/${encodeURIComponent(node)}`);
  return sessions.ok ? ok(sessions.value.map((each) => stringOf(each, 'Name'))) : sessions;
}

/** The datacenter from which another one replicates its ACLs; '' if it does not. */
export async function readAclPrimary(consul: Consul, datacenter: string): Promise<Result<string, string>> {
  const path = `/v1/acl/replication?dc=${encodeURIComponent(datacenter)}`;
  const answer = await consul.ask({ method: 'GET', path });
  if (answer.kind !== 'answer') return err(answer.why);
  if (answer.status !== 200) return err(`Consul responds ${answer.status}`);
  const status = decodeObject(answer.body.toString());
  if (!status.ok) return status;
  return ok(status.value?.['Enabled'] === true ? stringOf(status.value, 'SourceDatacenter') : '');
}

export async function readList(
  consul: Pick<Consul, 'ask'>,
  path: string,
): Promise<Reading<readonly JsonObject[]>> {
  const body = await read(consul, path);
  return body.ok ? decodeInSlices(body.value, decodeObjects) : body;
}

/** A feature that this Consul does not have is an empty list. */
export async function read(consul: Pick<Consul, 'ask'>, path: string): Promise<Reading<Buffer>> {
  const answer = await consul.ask({ method: 'GET', path });
  // Without the name of a node, which not every operator may read.
  const endpoint = path.split('/', 4).join('/');
  const unanswered = (why: string): Reading<Buffer> => ({
    ...err(`Consul does not respond: ${endpoint}: ${why}`),
    isUnanswered: true,
  });
  if (answer.kind !== 'answer') return answer.why === tooLarge ? err(tooLarge) : unanswered(answer.why);
  if (answer.status === 200) return ok(answer.body);
  const text = answer.body.toString().slice(0, 200).trim();
  if (answer.status === 404 || lacksFeature.test(text)) return ok(Buffer.from('[]'));
  const { retry } = judgeAttempt(answer);
  if (retry && answer.status !== 501) return unanswered(`${answer.status} ${text}`);
  return err(
    answer.status === 403
      ? 'the migration token may not read them'
      : `Consul responds ${answer.status} ${text}`,
  );
}
