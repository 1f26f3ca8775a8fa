import {
  allServicesOfNode,
  findNode,
  IndexMax,
  tableIndex,
  type Instance,
} from '../../../src/state/catalog/reads.ts';
import { nodeValue, serviceValue } from '../../../src/state/catalog/catalog.ts';
import { allRows, instanceSummaries, valueOf } from '../../../src/state/catalog/projections.ts';
import {
  copiedServicesPrefix,
  copiedSummariesOf,
  type SharedInstance,
} from '../../../src/state/sharing/copied-services.ts';
import { decodeValue, type NodeValue, type ServiceValue } from '../../../src/state/values.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Snapshot } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import { catalogKey } from '../../../src/state/catalog/key.ts';
import type { Steps } from '../../../src/kernel/steps.ts';
import { compareUtf8, prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { knownDatacenters } from '../../fleet/datacenters.ts';
import { nodeServiceShape, nodeShape, serviceNodeShape } from '../../filter/endpoint-shapes.ts';
import { renderNode, renderNodeService, renderServiceNode } from '../../wire/catalog-json.ts';
import { renderJsonString } from '../../wire/go-json.ts';
import { failure, json, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import {
  collected,
  each,
  eachLive,
  enclosed,
  readInSteps,
  type JsonSteps,
} from '../../wire/stepped-answer.ts';
import { deregisterRoute, registerRoute } from './write.ts';
import {
  jsonAnswer,
  catalogRead,
  listOf,
  matchesMeta,
  matchesTags,
  parseSelection,
  selected,
  type Rendered,
  type Selection,
} from './selection.ts';
import { finderOf, type Lookup } from './instances.ts';
import { listedNodes } from './listed.ts';
import { audienceOf } from './audience.ts';
import type { RouteContext } from '../context.ts';
import { Visible } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';

const missingService = failure(400, 'Missing service name');
const missingNode = failure(400, 'Missing node name');

/**
 * GET /v1/catalog/datacenters — never blocks, as in Consul. With `?cached` the response has X-Cache, though it is
 * never cached.
 */
function datacentersRoute({ query }: ApiRequest, { gateway, agent, view }: RouteContext): RouteResult {
  const reply = json(knownDatacenters(gateway.datacenter, agent.fleet, view), query.has('pretty'));
  return query.has('cached') ? { ...reply, headers: { 'X-Cache': 'MISS' } } : reply;
}

/** GET /v1/catalog/nodes */
function nodesRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const parsed = parseSelection(request, context, nodeShape);
  if (!parsed.ok) return parsed.error;
  const selection = parsed.value;
  const { datacenter } = context.gateway;
  const { caller } = request;
  const key = `nodes:${audienceOf(caller)}:${selection.key}`;
  const nodes = readInSteps(key, selection.pretty, function* (view, dependencies) {
    dependencies.add(topic.nodes);
    const index = tableIndex(view, Kind.node);
    const visible = new Visible(caller);
    const rows = each(yield* listedNodes(view, datacenter), (node) =>
      node && matchesMeta(selection, node.meta) && visible.sees('node', node.node) ? node : undefined,
    );
    yield* listOf(selected(view, dependencies, selection, rows));
    return { index, ...visible.headers };
  });
  return { ...nodes, effectiveConsistency: true };
}

/** GET /v1/catalog/services — tags by service name. As since Consul 1.14, a filter is applied to instances. */
function servicesRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const parsed = parseSelection(request, context, serviceNodeShape);
  if (!parsed.ok) return parsed.error;
  const selection = parsed.value;
  const { caller } = request;
  const { servicesOf: home } = context;
  const key = `services:${audienceOf(caller)}:${selection.key}`;
  const services = readInSteps(key, selection.pretty, function* (view, dependencies) {
    const visible = new Visible(caller);
    const { keep, nodeMeta } = selection;
    const needsNodes = keep !== undefined || nodeMeta.size > 0;
    let index: number;
    let instances: Iterable<ServiceTags>;
    if (home === undefined) {
      dependencies.add(topic.services);
      if (needsNodes) dependencies.add(topic.nodes);
      index = needsNodes ? tableIndex(view, Kind.service, Kind.node) : tableIndex(view, Kind.service);
      instances = needsNodes
        ? yield* selectedInstances(view, visible, selection, context.gateway.datacenter)
        : (yield* view.project(instanceSummaries)).values();
    } else {
      dependencies.add(topic.copiedServices(home));
      index = tableIndex(view, Kind.copiedService);
      instances = yield* needsNodes
        ? selectedCopies(view, visible, selection, home)
        : copiedSummariesOf(view, home);
    }
    const tagsOf = new Map<string, Set<string>>();
    yield* each(instances, ({ node, service, tags }) => {
      if (!visible.seesInstance(service, node)) return;
      const existing = tagsOf.get(service);
      if (existing === undefined) tagsOf.set(service, new Set(tags));
      else for (const tag of tags) existing.add(tag);
    });
    yield* enclosed('{}', renderTags(tagsOf));
    return { index, ...visible.headers };
  });
  return { ...services, effectiveConsistency: true };
}

type ServiceTags = Pick<ServiceValue, 'node' | 'service' | 'tags'>;

/** The instances that a filter and their nodes' metadata leave. */
function* selectedInstances(
  view: Snapshot,
  visible: Visible,
  { keep, nodeMeta }: Selection,
  datacenter: string,
): Steps<Iterable<ServiceTags>> {
  const nodes = new Map<string, NodeValue>();
  yield* each((yield* view.project(allRows(Kind.node))).values(), (row) => {
    const node = row.value && valueOf(row, nodeValue);
    if (node !== null && matchesMeta({ nodeMeta }, node.meta)) nodes.set(row.key, node);
  });
  if (nodes.size === 0) return [];
  if (keep === undefined) {
    const all = (yield* view.project(instanceSummaries)).values();
    return yield* collected(
      each(all, (instance) => (nodes.has(catalogKey(instance.node)) ? instance : undefined)),
    );
  }
  const instances: ServiceTags[] = [];
  yield* eachLive(view.scanLive(Kind.service), (row) => {
    const service = serviceValue(row);
    const node = nodes.get(catalogKey(service.node));
    if (node === undefined) return;
    // A filter must not tell of what is hidden.
    if (!visible.seesInstance(service.service, service.node)) return;
    if (!keep(JSON.parse(renderServiceNode(service, node, datacenter, row)))) return;
    instances.push(service);
  });
  return instances;
}

/** As `selectedInstances`, in the copy of another datacenter. */
function* selectedCopies(
  view: Snapshot,
  visible: Visible,
  { keep, nodeMeta }: Selection,
  home: string,
): Steps<Iterable<ServiceTags>> {
  const prefix = copiedServicesPrefix(home);
  const instances: ServiceTags[] = [];
  yield* each(view.scan(Kind.copiedService, prefix, prefixEnd(prefix)), (row) => {
    if (row.value === null) return;
    const { node, service } = decodeValue<SharedInstance>(row.value);
    if (!matchesMeta({ nodeMeta }, node.meta) || !visible.seesInstance(service.service, service.node)) return;
    if (keep?.(JSON.parse(renderServiceNode(service, node, home, row))) !== false) instances.push(service);
  });
  return instances;
}

/** The names are sorted, as Go renders maps. Consul's order of tags is random; Grapevine's is that of the instances. */
function renderTags(tagsOf: ReadonlyMap<string, ReadonlySet<string>>): Iterable<string> {
  return each([...tagsOf.keys()].toSorted(compareUtf8), (name) => {
    const tags = [...(tagsOf.get(name) ?? [])].map(renderJsonString);
    return `${renderJsonString(name)}:[${tags.join(',')}]`;
  });
}

/** GET /v1/catalog/service/:service */
function serviceRoute(request: ApiRequest, context: RouteContext, lookup: Lookup = 'service'): RouteResult {
  const name = request.rest;
  if (name === '') return missingService;
  const parsed = parseSelection(request, context, serviceNodeShape);
  if (!parsed.ok) return parsed.error;
  const selection = parsed.value;
  const { datacenter } = context.gateway;
  const { caller } = request;
  const key = `${lookup}:${audienceOf(caller, lookup === 'service' ? name : undefined)}:${selection.key}:${name}`;
  return catalogRead(key, selection.pretty, function* (view, dependencies) {
    const index = new IndexMax();
    const visible = new Visible(caller);
    const instances = yield* finderOf(lookup, context)(view, dependencies, index, name);
    const rows = each(instances, (instance) => {
      const { node, value, row } = instance;
      if (lookup === 'connect' && !visible.sees('service', name)) return undefined;
      if (!wanted(selection, instance) || !visible.seesInstance(value.service, node.value.node))
        return undefined;
      return { node: node.value.node, json: renderServiceNode(value, node.value, datacenter, row) };
    });
    yield* listOf(selected(view, dependencies, selection, rows));
    return { index: index.orTableIndex(view, Kind.service), ...visible.headers };
  });
}

function wanted(selection: Selection, { value, node }: Instance): boolean {
  return matchesTags(selection, value.tags) && matchesMeta(selection, node.value.meta);
}

/** GET /v1/catalog/node/:node — services by id; `null` for an unknown node. */
function nodeRoute(request: ApiRequest, context: RouteContext): RouteResult {
  // For this endpoint Consul checks the permission on a service's name, but with the instance's id: a rule for "web" hides its instance
  // "web1".
  return nodeServices(request, context, { route: 'node', rightOn: 'id', unknown: 'null' }, (services) => {
    const byId = services.toSorted((a, b) => compareUtf8(a.id, b.id));
    return enclosed(
      '{}',
      each(byId, ({ id, json: text }) => `${renderJsonString(id)}:${text}`),
    );
  });
}

/** GET /v1/catalog/node-services/:node — services as a list, `null` when the node has none. */
function nodeServicesRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const form = {
    route: 'node-services',
    rightOn: 'service',
    unknown: '{"Node":null,"Services":null}',
  } as const;
  return nodeServices(request, context, form, (services, filtered) =>
    services.length === 0 && !filtered ? ['null'] : listOf(services),
  );
}

interface NodeForm {
  readonly route: string;
  readonly rightOn: 'id' | 'service';
  /** The response for an unknown node. */
  readonly unknown: string;
}

interface RenderedService extends Rendered {
  readonly id: string;
}

function nodeServices(
  request: ApiRequest,
  context: RouteContext,
  { route, rightOn, unknown }: NodeForm,
  render: (services: readonly RenderedService[], filtered: boolean) => JsonSteps | readonly string[],
): RouteResult {
  const name = request.rest;
  if (name === '') return missingNode;
  const parsed = parseSelection(request, context, nodeServiceShape);
  if (!parsed.ok) return parsed.error;
  const { key, pretty, keep } = parsed.value;
  const { datacenter } = context.gateway;
  const { caller } = request;
  const readKey = `${route}:${audienceOf(caller)}:${key}:${name.toLowerCase()}`;
  return catalogRead(readKey, pretty, function* (view, dependencies) {
    const index = new IndexMax();
    const visible = new Visible(caller);
    const node = yield* findNode(view, dependencies, index, name);
    if (node === undefined || !visible.sees('node', node.value.node)) {
      yield unknown;
      return { index: index.orTableIndex(view, Kind.node, Kind.service), ...visible.headers };
    }
    index.add(node.row);
    const services = eachLive(allServicesOfNode(view, index, node.value.node), (row) => {
      const value = serviceValue(row);
      if (!visible.sees('service', value[rightOn])) return undefined;
      const text = renderNodeService(value, row);
      return keep?.(JSON.parse(text)) === false ? undefined : { node: value.node, id: value.id, json: text };
    });
    yield `{"Node":${renderNode(node.value, datacenter, node.row)},"Services":`;
    yield* render(yield* collected(services), keep !== undefined);
    yield '}';
    return { index: index.orTableIndex(view, Kind.node), ...visible.headers };
  });
}

/**
 * The response of an endpoint of Consul's service mesh, which is always empty in Grapevine. As in Consul, its index is 1.
 * Blocking queries wait until their time is over.
 */
export function meshRoute(missing: string): Route['methods'] {
  const missingName = failure(400, missing);
  return {
    GET: (request) => {
      if (request.rest === '') return missingName;
      const pretty = request.query.has('pretty');
      return {
        kind: 'read',
        key: `mesh:${pretty}`,
        evaluate: () => jsonAnswer('[]', pretty, 1),
        effectiveConsistency: true,
      };
    },
  };
}

const noMesh = 'No service mesh: the answer is always empty.';

export const catalogRoutes: readonly Route[] = [
  {
    path: '/v1/catalog/register',
    methods: { PUT: registerRoute },
    common: 'none',
    datacenterInBody: true,
    short: true,
    state: 'same',
  },
  {
    path: '/v1/catalog/deregister',
    methods: { PUT: deregisterRoute },
    common: 'none',
    datacenterInBody: true,
    short: true,
    state: 'same',
  },
  {
    path: '/v1/catalog/datacenters',
    reads: null,
    ignoresToken: true,
    methods: { GET: datacentersRoute },
    common: 'read',
    short: true,
    enterprise: 'ignored',
    state: 'same',
  },
  {
    path: '/v1/catalog/nodes',
    methods: { GET: nodesRoute },
    common: 'read',
    enterprise: 'partition-refused',
    state: 'same',
  },
  {
    path: '/v1/catalog/services',
    methods: { GET: servicesRoute },
    common: 'read',
    cached: true,
    state: 'differs',
    note: '`filter` works, as in newer versions of Consul; 1.8.7 ignores it.',
  },
  {
    path: '/v1/catalog/service/',
    methods: { GET: (request, context) => serviceRoute(request, context) },
    common: 'read',
    short: true,
    cached: true,
    state: 'same',
  },
  {
    path: '/v1/catalog/node/',
    showsOneNode: true,
    methods: { GET: nodeRoute },
    common: 'read',
    short: true,
    state: 'same',
  },
  {
    path: '/v1/catalog/node-services/',
    methods: { GET: nodeServicesRoute },
    common: 'read',
    short: true,
    state: 'same',
  },
  {
    path: '/v1/catalog/connect/',
    methods: { GET: (request, context) => serviceRoute(request, context, 'connect') },
    common: 'read',
    short: true,
    cached: true,
    state: 'differs',
    note: 'Finds the proxies and native instances that were registered. There is no service mesh behind them.',
  },
  {
    path: '/v1/catalog/gateway-services/',
    methods: meshRoute('Missing gateway name'),
    common: 'read',
    state: 'differs',
    note: noMesh,
  },
];
