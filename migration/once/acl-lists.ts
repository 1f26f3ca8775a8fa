import { isJsonObject, parseJson, type JsonObject, type JsonValue } from '../../compat/wire/go-json.ts';
import type { Requester, WireRequest } from '../consul/http/connection.ts';

// Reads the access control lists of a Consul, and tells what of them a fleet cannot take over.

export const answerBytesMax = 64 * 1024 * 1024;
/**
 * Older versions respond with 403 for an object that does not exist. If the token has lost its permission instead, the next list
 * fails.
 */
const missing = [403, 404];
/** Auth methods that gateways have. */
const methodTypes = ['jwt', 'kubernetes'];

export const tables = ['Policies', 'Roles', 'Tokens', 'AuthMethods', 'BindingRules'] as const;
export type Lists = Readonly<Record<(typeof tables)[number], readonly JsonObject[]>>;

/** What the gateway says of itself. */
export interface Target {
  readonly datacenter: string;
  readonly keyListPolicy: boolean;
}

export interface Reading {
  readonly lists: Lists;
  /** What cannot be taken over, for the operator; without secrets. */
  readonly left: readonly string[];
  /** Set in a secondary datacenter. The lists then have only what is local, and the rest is the primary's. */
  readonly primary: string | undefined;
  /** The other datacenters, in the primary. */
  readonly others: readonly string[];
  /** Changes with every change of the lists. */
  readonly state: string;
}

export async function readLists(source: Requester, { datacenter, keyListPolicy }: Target): Promise<Reading> {
  const left: string[] = [];
  const replication = await ask(source, '/v1/acl/replication');
  const status = isJsonObject(replication) && replication['Enabled'] === true ? replication : undefined;
  const primary = status && textOf(status, 'SourceDatacenter');
  // Without replication of tokens a secondary has nothing local, and would list what is local to the primary.
  const hasOwn = status === undefined || textOf(status, 'ReplicationType') === 'tokens';
  // Lists have neither rules nor, before Consul 1.10.1, secrets.
  const policies = status ? [] : await readEach(source, '/v1/acl/policies', 'ID', '/v1/acl/policy/');
  const roles = status ? [] : await readList(source, '/v1/acl/roles');
  const isOwn = (token: JsonObject): boolean => status === undefined || token['Local'] === true;
  const all = hasOwn ? await readEach(source, '/v1/acl/tokens', 'AccessorID', '/v1/acl/token/', isOwn) : [];
  if (all.some((token) => ['', '<hidden>'].includes(textOf(token, 'SecretID')))) {
    throw new Error('Consul hides the secrets of its tokens: name a token with acl:write there');
  }
  const self = await ask(source, '/v1/agent/self', [403]);
  const datacenters = await ask(source, '/v1/catalog/datacenters');
  // The list is sorted by distance, so it begins with Consul's own.
  const [own = datacenter, ...others] = Array.isArray(datacenters) ? (datacenters as readonly string[]) : [];
  if (primary !== undefined && own !== datacenter) {
    throw new Error(
      `-from names a Consul of datacenter ${own}, and these gateways are ${datacenter}: name one of theirs`,
    );
  }
  const tokens = all.filter((token) => {
    const isOfOther = token['Local'] === true && own !== datacenter;
    if (isOfOther) left.push(`token ${textOf(token, 'AccessorID')}: it is local to datacenter ${own}`);
    return !isOfOther;
  });
  if (own !== datacenter && others.length > 0)
    left.push(`tokens that are local to ${others.join(', ')}: Consul does not have them`);
  const config = isJsonObject(self) ? self['DebugConfig'] : undefined;
  if (isJsonObject(config) && config['ACLEnableKeyListPolicy'] === true && !keyListPolicy) {
    throw new Error(
      'Consul requires the permission `list` for lists of keys, and these gateways would not: set acl { ' +
        'enable_key_list_policy = true } at all of them',
    );
  }
  const allMethods = hasOwn
    ? await readEach(source, '/v1/acl/auth-methods', 'Name', '/v1/acl/auth-method/')
    : [];
  const methods = allMethods.filter((method) => {
    const isKnown = methodTypes.includes(textOf(method, 'Type'));
    if (!isKnown)
      left.push(`auth method ${textOf(method, 'Name')}: gateways have no ${textOf(method, 'Type')}`);
    return isKnown;
  });
  const names = new Set(methods.map((method) => textOf(method, 'Name')));
  const rules = (hasOwn ? await readList(source, '/v1/acl/binding-rules') : []).filter((rule) =>
    names.has(textOf(rule, 'AuthMethod')),
  );
  const lists = {
    Policies: policies,
    Roles: roles,
    Tokens: tokens,
    AuthMethods: methods,
    BindingRules: rules,
  };
  const state = tables.flatMap((name) =>
    lists[name].map(
      (entry) =>
        `${name} ${textOf(entry, 'ID', 'AccessorID', 'Name')} ${String(entry['ModifyIndex'] as number)}`,
    ),
  );
  return {
    lists,
    left,
    primary,
    others: status === undefined && own === datacenter ? others : [],
    state: state.toSorted().join('\n'),
  };
}

/** The entries of a list, each read by itself. One that was deleted meanwhile is left out. */
export async function readEach(
  source: Requester,
  list: string,
  id: string,
  one: string,
  isWanted: (entry: JsonObject) => boolean = () => true,
): Promise<readonly JsonObject[]> {
  const entries = (await readList(source, list)).filter(isWanted);
  const read = await Promise.all(
    entries.map((entry) => ask(source, `${one}${encodeURIComponent(textOf(entry, id))}`, missing)),
  );
  return read.filter(isJsonObject);
}

export async function readList(source: Requester, path: string): Promise<readonly JsonObject[]> {
  return listOf(await ask(source, path));
}

export function listOf(answer: JsonValue | undefined): readonly JsonObject[] {
  return Array.isArray(answer) ? (answer as readonly JsonValue[]).filter(isJsonObject) : [];
}

/** The first of these fields that is there. */
export function textOf(entry: JsonObject, ...names: readonly string[]): string {
  const value = names.map((name) => entry[name]).find((each) => typeof each === 'string');
  return typeof value === 'string' ? value : '';
}

/** Undefined: the response has one of the statuses of `passedOver`. */
async function ask(
  source: Requester,
  path: string,
  passedOver: readonly number[] = [],
): Promise<JsonValue | undefined> {
  const { status, text: body } = await answerTo(source, { method: 'GET', path, bytesMax: answerBytesMax });
  if (passedOver.includes(status)) return undefined;
  const parsed = status === 200 ? parseJson(body) : undefined;
  if (parsed?.ok !== true) throw new Error(`${source.address}${path}: ${status} ${body.slice(0, 200)}`);
  return parsed.value;
}

export async function answerTo(
  side: Requester,
  request: WireRequest,
): Promise<{ readonly status: number; readonly text: string }> {
  const answer = await side.request(request);
  if (answer.kind === 'too-large')
    throw new Error(`${side.address}${request.path}: above ${answerBytesMax} bytes`);
  return { status: answer.status, text: answer.body.toString('utf8') };
}
