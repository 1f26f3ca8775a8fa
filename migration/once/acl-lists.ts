import {
  isJsonObject,
  type JsonObject,
  type JsonValue,
  parseJson,
  renderJson,
} from '../../compat/wire/go-json.ts';
import type { Requester, WireRequest } from '../consul/http/connection.ts';

// Reads the access control lists of a Consul, and tells what of them a fleet cannot take over.

export const answerBytesMax = 64 * 1024 * 1024;
/**
 * Older versions respond with 403 for an object that does not exist. If the token has lost its permission instead, the next list
 * fails.
 */
const missing = [403, 404];
/** Auth methods that gateways have. */
export const methodTypes = ['jwt', 'kubernetes'];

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
  /** The auth methods in `left` that have tokens. */
  readonly usedMethodsLeft: readonly string[];
}

/** Entries that were read one by one, by their text in the list. That text has their index, so it changes when they do. */
export type KnownEntries = Map<string, JsonObject>;

export async function readLists(
  source: Requester,
  { datacenter, keyListPolicy }: Target,
  known: KnownEntries,
): Promise<Reading> {
  const left: string[] = [];
  const replication = await ask(source, '/v1/acl/replication');
  const status = isJsonObject(replication) && replication['Enabled'] === true ? replication : undefined;
  const primary = status && textOf(status, 'SourceDatacenter');
  // Without replication of tokens a secondary has nothing local, and would list what is local to the primary.
  const hasOwn = status === undefined || textOf(status, 'ReplicationType') === 'tokens';
  // Lists have neither rules nor, before Consul 1.10.1, secrets.
  const policies = status
    ? []
    : await readEach(source, '/v1/acl/policies', 'ID', '/v1/acl/policy/', { known });
  const roles = status ? [] : await readList(source, '/v1/acl/roles');
  const isOwn = (token: JsonObject): boolean => status === undefined || token['Local'] === true;
  const isWhole = (token: JsonObject): boolean =>
    textOf(token, 'SecretID') !== '' && token['Legacy'] !== true;
  const all = hasOwn
    ? await readEach(source, '/v1/acl/tokens', 'AccessorID', '/v1/acl/token/', {
        known,
        isWanted: isOwn,
        isWhole,
      })
    : [];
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
    ? await readEach(source, '/v1/acl/auth-methods', 'Name', '/v1/acl/auth-method/', { known })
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
  const used = new Set(tokens.map((token) => textOf(token, 'AuthMethod')));
  return {
    lists,
    left,
    primary,
    others: status === undefined && own === datacenter ? others : [],
    usedMethodsLeft: allMethods
      .filter((method) => !methods.includes(method) && used.has(textOf(method, 'Name')))
      .map((method) => `${JSON.stringify(textOf(method, 'Name'))} (${textOf(method, 'Type')})`),
  };
}

interface ReadEachOptions {
  readonly known?: KnownEntries;
  readonly isWanted?: (entry: JsonObject) => boolean;
  /** Whether the list has all of an entry. */
  readonly isWhole?: (entry: JsonObject) => boolean;
}

/** The entries of a list, each read by itself where the list has only a part. An entry that was deleted meanwhile is left out. */
export async function readEach(
  source: Requester,
  list: string,
  id: string,
  one: string,
  { known = new Map(), isWanted = () => true, isWhole = () => false }: ReadEachOptions = {},
): Promise<readonly JsonObject[]> {
  const readOne = async (listed: JsonObject): Promise<JsonValue | undefined> => {
    if (isWhole(listed)) return listed;
    const text = renderJson(listed);
    const entry =
      known.get(text) ?? (await ask(source, `${one}${encodeURIComponent(textOf(listed, id))}`, missing));
    if (isJsonObject(entry) && typeof listed['ModifyIndex'] === 'number') known.set(text, entry);
    return entry;
  };
  const entries = (await readList(source, list)).filter(isWanted);
  return (await Promise.all(entries.map(readOne))).filter(isJsonObject);
}

export interface ListChanges {
  readonly name: (typeof tables)[number];
  /** New entries too. */
  readonly changed: readonly JsonObject[];
  readonly removed: readonly JsonObject[];
}

/** What has become of each list between two readings. */
export function changesOf(before: Lists, after: Lists): readonly ListChanges[] {
  return tables.map((name) => {
    const indexes = new Map(before[name].map((entry) => [idOf(entry), entry['ModifyIndex']]));
    const ids = new Set(after[name].map(idOf));
    return {
      name,
      changed: after[name].filter(
        (entry) => !indexes.has(idOf(entry)) || indexes.get(idOf(entry)) !== entry['ModifyIndex'],
      ),
      removed: before[name].filter((entry) => !ids.has(idOf(entry))),
    };
  });
}

export function idOf(entry: JsonObject): string {
  return textOf(entry, 'ID', 'AccessorID', 'Name');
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

/** The same side, whose requests fail once the signal has aborted. */
export function abortedBy(signal: AbortSignal, side: Requester): Requester {
  return {
    address: side.address,
    request: async (request) => {
      signal.throwIfAborted();
      return side.request({ ...request, signal });
    },
  };
}
