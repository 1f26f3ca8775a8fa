import { forwardedToken } from '../../../../compat/proxy/upstream-request.ts';
import type { ApiRequest } from '../../../../compat/wire/http.ts';
import type { MigrationKind } from '../../../../src/state/migration/phases.ts';
import { encodeKeyPath } from '../../../../compat/wire/key-path.ts';
import { isPathSafe } from '../../../consul/rules/key-rules.ts';
import { isGatewayKey } from '../../../consul/rules/gateway-keys.ts';

/** How the body of a response is taken apart for comparing. */
export type AnswerForm =
  | 'kv-entries'
  | 'kv-raw'
  | 'kv-names'
  /** A list of nodes, services or checks, each known by the names in it. */
  | 'catalog-list'
  /** Names of services, with their tags. */
  | 'catalog-services'
  /** One node with its services. */
  | 'catalog-node';

/** What a client asked, as far as counting it needs. It is cheap to make, since every read has one. */
export interface ReadKind {
  readonly of: MigrationKind;
  /** The name that reads are counted by, such as `kv-get`. That of a blocking query ends in `?index`. */
  readonly endpoint: string;
  readonly form: AnswerForm;
  /** Undefined for lists and the catalog. */
  readonly key: string | undefined;
  /** The key, the prefix, or the endpoint and name in the catalog. */
  readonly subject: string;
  readonly blocking: boolean;
}

/** A read that can be asked again of either side. */
export interface Question extends ReadKind {
  /** Equal for reads of the same content. */
  readonly id: string;
  /** Percent-encoded path and query of a consistent read that does not block. */
  readonly path: string;
  readonly token: string;
  /** The client asked for an order by round trip (`?near=`), which is another one on each side. */
  readonly near: boolean;
}

/** Parameters that say how to read, not what: the content of the response does not depend on them. */
const readModes: ReadonlySet<string> = new Set([
  'index',
  'wait',
  'stale',
  'consistent',
  'cached',
  'max_stale',
  'token',
  'pretty',
  'hash',
]);

const catalogForms: readonly (readonly [path: string, endpoint: string, form: AnswerForm])[] = [
  ['/v1/catalog/nodes', 'catalog-nodes', 'catalog-list'],
  ['/v1/catalog/services', 'catalog-services', 'catalog-services'],
  ['/v1/catalog/service/', 'catalog-service', 'catalog-list'],
  ['/v1/catalog/connect/', 'catalog-connect', 'catalog-list'],
  ['/v1/catalog/node/', 'catalog-node', 'catalog-node'],
  ['/v1/catalog/node-services/', 'catalog-node-services', 'catalog-node'],
  ['/v1/health/node/', 'health-node', 'catalog-list'],
  ['/v1/health/checks/', 'health-checks', 'catalog-list'],
  ['/v1/health/service/', 'health-service', 'catalog-list'],
  ['/v1/health/connect/', 'health-connect', 'catalog-list'],
  ['/v1/health/state/', 'health-state', 'catalog-list'],
];

/** Whether a request is too large to keep. Comparisons keep thousands of requests, and any client can send one of a megabyte. */
function isOversized({ path, query, token }: ApiRequest): boolean {
  return path.length + query.raw.length + token.length > 8192;
}

/** Undefined: such requests are not compared. */
export function readKindOf(request: ApiRequest, datacenter: string): ReadKind | undefined {
  if (request.method !== 'GET' || isOversized(request)) return undefined;
  const dc = request.query.get('dc');
  if (dc !== '' && dc !== datacenter) return undefined;
  return request.path.startsWith(keyPath) ? keyRead(request) : catalogRead(request);
}

/** Undefined: no URL means this key, so that it cannot be asked for again. */
export function asQuestion(request: ApiRequest, kind: ReadKind): Question | undefined {
  if (kind.of === 'kv' && !isPathSafe(kind.subject)) return undefined;
  // While a gateway cannot tell a client's permissions, Consul serves that client.
  if (request.caller.refusal?.status === 500) return undefined;
  const parameters = parametersOf(request);
  const path = kind.of === 'kv' ? `${keyPath}${encodeKeyPath(kind.subject)}` : encodedPath(request.path);
  return {
    ...kind,
    id: idOf(request, parameters),
    path: `${path}?${[...parameters, 'consistent'].join('&')}`,
    token: forwardedToken(request.token),
    near: request.query.get('near') !== '',
  };
}

/** The plain read of one key. Undefined: no URL means this key. */
export function keyQuestion(key: string, token: string): Question | undefined {
  if (key === '' || !isPathSafe(key)) return undefined;
  return {
    of: 'kv',
    endpoint: 'kv-get',
    form: 'kv-entries',
    key,
    subject: key,
    blocking: false,
    id: `${keyPath}${key}? `,
    path: `${keyPath}${encodeKeyPath(key)}?consistent`,
    token,
    near: false,
  };
}

/** The read of the same entries without what a client may have added to it, such as `?filter=` or `?peer=`. */
export function plainQuestion(question: Question): Question {
  const [path, query = ''] = question.path.split('?');
  const kept = query.split('&').filter((each) => /^(keys|recurse|raw|separator|consistent)(=|$)/.test(each));
  return { ...question, path: `${path}?${kept.join('&')}`, near: false };
}

/** The `id` of the question that `asQuestion` makes. */
export function questionId(request: ApiRequest): string {
  return idOf(request, parametersOf(request));
}

const keyPath = '/v1/kv/';

function keyRead({ query, rest }: ApiRequest): ReadKind | undefined {
  if (isGatewayKey(rest)) return undefined;
  const blocking = isBlocking(query);
  const shared = { of: 'kv', subject: rest, blocking } as const;
  if (query.has('keys')) {
    return { ...shared, endpoint: blocking ? 'kv-keys?index' : 'kv-keys', form: 'kv-names', key: undefined };
  }
  if (query.has('recurse')) {
    const endpoint = blocking ? 'kv-recurse?index' : 'kv-recurse';
    return { ...shared, endpoint, form: 'kv-entries', key: undefined };
  }
  if (rest === '') return undefined;
  if (query.has('raw')) {
    return { ...shared, endpoint: blocking ? 'kv-raw?index' : 'kv-raw', form: 'kv-raw', key: rest };
  }
  return { ...shared, endpoint: blocking ? 'kv-get?index' : 'kv-get', form: 'kv-entries', key: rest };
}

function catalogRead({ path, query }: ApiRequest): ReadKind | undefined {
  for (const [under, endpoint, form] of catalogForms) {
    const below = under.endsWith('/');
    if (below ? !path.startsWith(under) : path !== under) continue;
    const name = below ? path.slice(under.length) : '';
    if (below && (name === '' || name.includes('/'))) return undefined;
    const blocking = isBlocking(query);
    return {
      of: 'catalog',
      form,
      key: undefined,
      blocking,
      endpoint: blocking ? `${endpoint}?index` : endpoint,
      subject: `${endpoint}/${name}`,
    };
  }
  return undefined;
}

function isBlocking(query: ApiRequest['query']): boolean {
  const index = query.get('index');
  return index !== '' && index !== '0';
}

/** The parameters that the content of the response depends on, sorted and percent-encoded. */
function parametersOf({ query }: ApiRequest): readonly string[] {
  if (query.raw === '') return [];
  const parameters: string[] = [];
  for (const name of [...query.names()].toSorted()) {
    if (readModes.has(name)) continue;
    for (const value of query.all(name)) {
      parameters.push(
        value === '' ? encodeURIComponent(name) : `${encodeURIComponent(name)}=${encodeURIComponent(value)}`,
      );
    }
  }
  return parameters;
}

/** Encoded parameters hold no question mark, so that no two questions share an id. */
function idOf({ path, caller }: ApiRequest, parameters: readonly string[]): string {
  return `${path}?${parameters.join('&')} ${caller.shares}`;
}

/** Catalog paths end in a name. Nothing before it needs encoding. */
function encodedPath(path: string): string {
  const cut = path.lastIndexOf('/') + 1;
  return `${path.slice(0, cut)}${encodeURIComponent(path.slice(cut))}`;
}
