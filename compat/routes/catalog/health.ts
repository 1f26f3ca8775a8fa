import {
  allChecksOfNode,
  IndexMax,
  partsOfService,
  tableIndex,
  withChecks,
  type InstanceWithChecks,
} from '../../../src/state/catalog/reads.ts';
import type { Steps } from '../../../src/kernel/steps.ts';
import { catalogKey } from '../../../src/state/catalog/key.ts';
import { isProjected, valueOf } from '../../../src/state/catalog/projections.ts';
import { checkValue, nodeFloorKey } from '../../../src/state/catalog/catalog.ts';
import type { Dependencies } from '../../../src/state/topics.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Row, RowView } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import { checkServiceNodeShape, healthCheckShape } from '../../filter/endpoint-shapes.ts';
import { renderCheck, renderNode, renderHealthService } from '../../wire/catalog-json.ts';
import { parseGoBool } from '../../wire/go-numbers.ts';
import { failure, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { collected, each, readInSteps } from '../../wire/stepped-answer.ts';
import { meshRoute } from './catalog.ts';
import {
  catalogRead,
  listOf,
  matchesMeta,
  matchesTags,
  nodeMatcher,
  parseSelection,
  selected,
  type Rendered,
  type Selection,
} from './selection.ts';
import { finderOf, type Lookup } from './instances.ts';
import { audienceOf } from './audience.ts';
import type { RouteContext } from '../context.ts';
import { lacks, Visible } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';
import { listedChecks } from './listed.ts';

// Reads of checks wake also when a service is registered with other values, as in Consul. Clients such as fabio wait for
// the checks alone, and then ask for the addresses and ports of the services.

/** GET /v1/health/node/:node — all checks of a node. */
function nodeRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const node = request.rest;
  if (node === '') return failure(400, 'Missing node name');
  return checksRead(
    request,
    context,
    `health-node:${node.toLowerCase()}`,
    function* (view, dependencies, index) {
      dependencies.add(topic.node(node));
      index.add(view.get(Kind.indexFloor, nodeFloorKey(node)));
      const rows = yield* collected(allChecksOfNode(view, index, node));
      return { rows, parent: (key) => view.get(Kind.service, key), onNode: () => true };
    },
  );
}

/** GET /v1/health/checks/:service — the checks of a service's instances, without those of their nodes. */
function checksRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const service = request.rest;
  if (service === '') return failure(400, 'Missing service name');
  const name = service.toLowerCase();
  return checksRead(
    request,
    context,
    `health-checks:${name}`,
    function* (view, dependencies, index, selection) {
      dependencies.add(topic.service(name));
      index.add(view.get(Kind.indexFloor, name));
      index.raise(view.deletedIndex(Kind.check, name));
      return {
        ...(yield* partsOfService(view, Kind.check, name)),
        onNode: nodeMatcher(view, dependencies, index, selection),
      };
    },
  );
}

/** GET /v1/health/state/:state — `any`, or the status of a check. */
function stateRoute(request: ApiRequest, context: RouteContext): RouteResult {
  if (request.rest === '') return failure(400, 'Missing check state');
  // As in Consul, a status may be in any letter case, while `any` may not.
  const state = request.rest === 'any' ? undefined : request.rest.toLowerCase();
  const parsed = parseSelection(request, context, healthCheckShape);
  if (!parsed.ok) return parsed.error;
  const selection = parsed.value;
  const key = `health-state:${state ?? ''}:${audienceOf(request.caller)}:${selection.key}`;
  const checks = readInSteps(key, selection.pretty, function* (view, dependencies) {
    // A migration asks for `unknown` to learn the table's index, so a cached response must not outlast any change of a check.
    const isUsual = state === 'passing' || state === 'warning' || state === 'critical';
    dependencies.add(isUsual ? topic.checksInState(state) : topic.checks);
    dependencies.add(topic.memberChecks);
    dependencies.add(topic.services);
    const index = new IndexMax();
    index.raise(tableIndex(view, Kind.service, Kind.check, Kind.memberHealth));
    const visible = new Visible(request.caller);
    const onNode = nodeMatcher(view, dependencies, index, selection);
    const rows = each(yield* listedChecks(view, state), (check) => {
      const isShown =
        check !== undefined &&
        (state === undefined || check.status === state) &&
        onNode(check.node) &&
        visible.seesCheck(check.serviceName, check.node);
      return isShown ? check : undefined;
    });
    yield* listOf(selected(view, dependencies, selection, rows));
    return { index: index.orTableIndex(view, Kind.check), ...visible.headers };
  });
  return { ...checks, effectiveConsistency: true };
}

interface FoundChecks {
  readonly rows: Iterable<Row>;
  /** The row of an instance, by its key. */
  readonly parent: (key: string) => Row | undefined;
  readonly onNode: (node: string) => boolean;
}

function checksRead(
  request: ApiRequest,
  context: RouteContext,
  key: string,
  find: (
    view: RowView,
    dependencies: Dependencies,
    index: IndexMax,
    selection: Selection,
  ) => Steps<FoundChecks>,
): RouteResult {
  const parsed = parseSelection(request, context, healthCheckShape);
  if (!parsed.ok) return parsed.error;
  const selection = parsed.value;
  const readKey = `${key}:${audienceOf(request.caller)}:${selection.key}`;
  return catalogRead(readKey, selection.pretty, function* (view, dependencies) {
    const index = new IndexMax();
    const visible = new Visible(request.caller);
    const { rows, parent, onNode } = yield* find(view, dependencies, index, selection);
    const checks = each(index.adding(rows), (row) => {
      if (row.value === null) return undefined;
      const check = valueOf(row, checkValue);
      // An instance that registers again, on another port say, wakes those who wait for its checks.
      const instance = check.serviceId === '' ? undefined : parent(catalogKey(check.node, check.serviceId));
      if (instance?.value) index.add(instance);
      const isShown = onNode(check.node) && visible.seesCheck(check.serviceName, check.node);
      return isShown ? { node: check.node, json: renderCheck(check, row) } : undefined;
    });
    yield* listOf(selected(view, dependencies, selection, checks));
    return { index: index.orTableIndex(view, Kind.check, Kind.memberHealth), ...visible.headers };
  });
}

/** GET /v1/health/service/:service — instances with their node, its checks and their own. */
function serviceRoute(request: ApiRequest, context: RouteContext, lookup: Lookup = 'service'): RouteResult {
  const { rest: service, query } = request;
  if (service === '') return failure(400, 'Missing service name');
  // As since Consul 1.16.
  const denied = lookup === 'connect' ? lacks(request.caller, 'service', 'read', service) : undefined;
  if (denied !== undefined) return denied;
  const parsed = parseSelection(request, context, checkServiceNodeShape);
  if (!parsed.ok) return parsed.error;
  const selection = parsed.value;
  let passingOnly = false;
  if (query.has('passing')) {
    const given = query.get('passing');
    const truth = given === '' ? true : parseGoBool(given);
    if (truth === undefined) return failure(400, 'Invalid value for ?passing');
    passingOnly = truth;
  }
  const { datacenter } = context.gateway;
  const { caller } = request;
  const key = `health-${lookup}:${audienceOf(caller, lookup === 'service' ? service : undefined)}:${passingOnly ? 'p' : ''}:${selection.key}:${service.toLowerCase()}`;
  return catalogRead(key, selection.pretty, function* (view, dependencies) {
    const index = new IndexMax();
    const visible = new Visible(caller);
    const all = yield* finderOf(lookup, context)(view, dependencies, index, service);
    const seen = each(all, (instance) => {
      const { value, node } = instance;
      // An instance that was not asked for does not make the response a filtered one.
      const isAsked = matchesTags(selection, value.tags) && matchesMeta(selection, node.value.meta);
      return (isAsked ? visible : new Visible(caller)).seesInstance(value.service, node.value.node)
        ? instance
        : undefined;
    });
    const instances = yield* withChecks(view, index, yield* collected(seen));
    const rows = each(instances, (instance) => renderInstance(instance, selection, datacenter));
    const kept = selected(view, dependencies, selection, rows);
    yield* listOf(passingOnly ? passingOf(yield* collected(kept)) : kept);
    return {
      index: index.orTableIndex(view, Kind.service, Kind.check, Kind.memberHealth),
      ...visible.headers,
    };
  });
}

interface RenderedInstance extends Rendered {
  readonly passing: boolean;
}

/** By the projected row of an instance: its text, and the rows of the node and checks in that text. */
const lastRendered = new WeakMap<Row, RenderedInstance & { readonly rows: readonly Row[] }>();

/** Undefined: it lacks a selected tag, or its node the metadata. */
function renderInstance(
  { row, value, node, checks }: InstanceWithChecks,
  selection: Selection,
  datacenter: string,
): RenderedInstance | undefined {
  if (!matchesTags(selection, value.tags) || !matchesMeta(selection, node.value.meta)) return undefined;
  const rows = [node.row, ...checks.map((check) => check.row)];
  const last = lastRendered.get(row);
  if (last?.rows.length === rows.length && last.rows.every((existing, nth) => existing === rows[nth]))
    return last;
  const shown = checks.map((check) => renderCheck(check.value, check.row)).join(',');
  const rendered = {
    rows,
    node: node.value.node,
    // `join` makes one flat string, where `+` would keep all of its pieces in memory.
    json: [
      `{"Node":${renderNode(node.value, datacenter, node.row)}`,
      `"Service":${renderHealthService(value, row)}`,
      `"Checks":[${shown}]}`,
    ].join(','),
    passing: checks.every((check) => check.value.status === 'passing'),
  };
  if (isProjected(row)) lastRendered.set(row, rendered);
  return rendered;
}

/**
 * Removes instances that are not passing. As in Consul, the last remaining one takes the place of each that is
 * removed, because clients see that order.
 */
function passingOf(rows: readonly RenderedInstance[]): readonly RenderedInstance[] {
  const kept = [...rows];
  for (let i = 0; i < kept.length;) {
    if (kept[i]?.passing === true) {
      i += 1;
      continue;
    }
    const last = kept.pop();
    if (last !== undefined && i < kept.length) kept[i] = last;
  }
  return kept;
}

const noMesh = 'No service mesh: the answer is always empty.';

export const healthRoutes: readonly Route[] = [
  {
    path: '/v1/health/node/',
    showsOneNode: true,
    methods: { GET: nodeRoute },
    common: 'read',
    short: true,
    state: 'same',
  },
  { path: '/v1/health/checks/', methods: { GET: checksRoute }, common: 'read', short: true, state: 'same' },
  { path: '/v1/health/state/', methods: { GET: stateRoute }, common: 'read', state: 'same' },
  {
    path: '/v1/health/service/',
    methods: { GET: (request, context) => serviceRoute(request, context) },
    common: 'read',
    short: true,
    cached: true,
    state: 'same',
  },
  {
    path: '/v1/health/connect/',
    methods: { GET: (request, context) => serviceRoute(request, context, 'connect') },
    common: 'read',
    short: true,
    cached: true,
    state: 'differs',
    note: 'Finds the proxies and native instances that were registered. There is no service mesh behind them.',
  },
  {
    path: '/v1/health/ingress/',
    methods: meshRoute('Missing service name'),
    common: 'read',
    cached: true,
    state: 'differs',
    note: noMesh,
  },
];
