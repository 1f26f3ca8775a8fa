import {
  allChecksOfNode,
  allServicesOfNode,
  findNode,
  IndexMax,
  tableIndex,
} from '../../../src/state/catalog/reads.ts';
import { checkValue, nodeValue, serviceValue } from '../../../src/state/catalog/catalog.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import { catalogKey, keySeparator } from '../../../src/state/catalog/key.ts';
import type { Steps } from '../../../src/kernel/steps.ts';
import {
  checkSummaries,
  instanceSummaries,
  type CheckSummary,
  type InstanceSummary,
} from '../../../src/state/catalog/projections.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { RowView, ScannedRow, Snapshot } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import type { NodeValue, ServiceValue, SessionValue } from '../../../src/state/values.ts';
import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { checkServiceNodeShape, nodeInfoShape } from '../../filter/endpoint-shapes.ts';
import { parseServiceExtra } from '../../wire/catalog-extra.ts';
import { renderCheck, renderNode, renderNodeService } from '../../wire/catalog-json.ts';
import { renderJson, renderJsonString } from '../../wire/go-json.ts';
import { failure, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { each, eachLive, enclosed, readInSteps, type JsonSteps } from '../../wire/stepped-answer.ts';
import { parseSelection } from './selection.ts';
import { audienceOf } from './audience.ts';
import type { RowFilter } from '../../filter/filter.ts';
import type { RouteContext } from '../context.ts';
import { Visible } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';
import { grouped, nodesByKey, scanChecks, type Scanned } from './whole-catalog.ts';
import { allSessions } from '../../wire/read-scope.ts';

// What the pages of a gateway show, and Consul's own console: many services or nodes in one response.

function keyOf({ caller, query }: ApiRequest, name: string, audience = audienceOf(caller)): string {
  return `console-${name}:${audience}:${query.has('pretty') ? 'pretty' : ''}`;
}

/** A read that depends on all of the catalog. */
function wholeRead(
  request: ApiRequest,
  name: string,
  body: (view: Snapshot, visible: Visible) => JsonSteps,
): RouteResult {
  return readInSteps(keyOf(request, name), request.query.has('pretty'), function* (view, dependencies) {
    for (const table of [topic.nodes, topic.services, topic.checks]) dependencies.add(table);
    const index = tableIndex(view, Kind.node, Kind.service, Kind.check, Kind.memberHealth);
    const visible = new Visible(request.caller);
    yield* body(view, visible);
    return { index, ...visible.headers };
  });
}

/**
 * GET /v1/internal/ui/services — each service, with counts of its instances and of their checks by status. A filter is
 * applied to instances, as `/v1/health/service` shows them.
 */
function servicesRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const parsed = parseSelection(request, context, checkServiceNodeShape);
  if (!parsed.ok) return parsed.error;
  const { keep, key } = parsed.value;
  const { datacenter } = context.gateway;
  return wholeRead(request, `services:${key}`, function* (view, visible) {
    const matching = keep && (yield* matchingInstances(view, visible, keep, datacenter));
    const checks = yield* checksByOwner(view);
    const summaries = new Map<string, Summary>();
    yield* each((yield* view.project(instanceSummaries)).values(), (instance) => {
      const { service, node } = instance;
      if (!visible.seesInstance(service, node) || matching?.has(instance.key) === false) return;
      const summary = summaries.get(service) ?? new Summary(service);
      summaries.set(service, summary);
      summary.add(instance, [
        ...(checks.get(nodeKeyOf(instance)) ?? []),
        ...(checks.get(instance.key) ?? []),
      ]);
    });
    const sorted = [...summaries.values()].toSorted((a, b) => compareUtf8(a.name, b.name));
    yield* enclosed(
      '[]',
      each(sorted, (summary) => JSON.stringify(summary.toJson(datacenter))),
    );
  });
}

function* checksByOwner(view: Snapshot): Steps<ReadonlyMap<string, readonly CheckSummary[]>> {
  const byOwner = new Map<string, CheckSummary[]>();
  const add = (check: CheckSummary): void => {
    const existing = byOwner.get(check.owner);
    if (existing === undefined) byOwner.set(check.owner, [check]);
    else existing.push(check);
  };
  const members = yield* view.project(checkSummaries(Kind.memberHealth));
  yield* each(members.values(), add);
  yield* each((yield* view.project(checkSummaries(Kind.check))).values(), (check) => {
    if (members.get(check.key) === undefined) add(check);
  });
  return byOwner;
}

/** The keys of the visible instances that a filter leaves. It may name any field, so all rows are read. */
function* matchingInstances(
  view: Snapshot,
  visible: Visible,
  keep: RowFilter,
  datacenter: string,
): Steps<ReadonlySet<string>> {
  const nodes = yield* nodesByKey(view.scanLive(Kind.node));
  // Those of a node itself are under an empty service.
  const checks = yield* grouped(scanChecks(view), (row) =>
    catalogKey(nodeKeyOf(row), checkValue(row).serviceId),
  );
  const keys = new Set<string>();
  yield* eachLive(view.scanLive(Kind.service), (row) => {
    const value = serviceValue(row);
    if (!visible.seesInstance(value.service, value.node)) return;
    const found = ['', value.id].flatMap((id) => checks.get(catalogKey(value.node, id)) ?? []);
    if (keep(wholeInstance(nodes.get(nodeKeyOf(row)), { row, value }, found, datacenter))) keys.add(row.key);
  });
  return keys;
}

/** The key of the node that a service or a check is on. */
function nodeKeyOf({ key }: Pick<ScannedRow, 'key'>): string {
  return key.slice(0, key.indexOf(keySeparator));
}

function wholeInstance(
  node: Scanned<NodeValue> | undefined,
  { row, value }: Scanned<ServiceValue>,
  checks: readonly ScannedRow[],
  datacenter: string,
): object {
  return {
    Node: node === undefined ? {} : JSON.parse(renderNode(node.value, datacenter, node.row)),
    Service: JSON.parse(renderNodeService(value, row)),
    Checks: checks.map((check) => JSON.parse(renderCheck(checkValue(check), check))),
  };
}

class Summary {
  readonly name: string;
  readonly #tags = new Set<string>();
  readonly #nodes = new Set<string>();
  readonly #externalSources = new Set<string>();
  /** The status of each check by its key. That of a node counts once, however many instances the node has. */
  readonly #checks = new Map<string, string>();
  #instances = 0;
  #isNative = false;

  constructor(name: string) {
    this.name = name;
  }

  add({ node, tags, externalSource, extra }: InstanceSummary, checks: readonly CheckSummary[]): void {
    this.#isNative ||= parseServiceExtra(extra).connect.includes('"Native":true');
    this.#instances += 1;
    this.#nodes.add(node);
    for (const tag of tags) this.#tags.add(tag);
    if (externalSource !== undefined) this.#externalSources.add(externalSource);
    for (const check of checks) this.#checks.set(check.key, check.status);
  }

  toJson(datacenter: string): object {
    const count = (status: string): number =>
      [...this.#checks.values()].filter((existing) => existing === status).length;
    return {
      Name: this.name,
      Datacenter: datacenter,
      Tags: listOrNull(this.#tags),
      Nodes: [...this.#nodes],
      ExternalSources: listOrNull(this.#externalSources),
      InstanceCount: this.#instances,
      ChecksPassing: count('passing'),
      ChecksWarning: count('warning'),
      ChecksCritical: count('critical'),
      GatewayConfig: {},
      TransparentProxy: false,
      ConnectNative: this.#isNative,
      ConnectedWithProxy: false,
      ConnectedWithGateway: false,
    };
  }
}

/** Go shows a list that was never filled as null. */
function listOrNull(values: ReadonlySet<string>): readonly string[] | null {
  return values.size === 0 ? null : [...values].toSorted(compareUtf8);
}

/** GET /v1/internal/ui/nodes — every node with its services and checks. */
function nodesRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const parsed = parseSelection(request, context, nodeInfoShape);
  if (!parsed.ok) return parsed.error;
  const { keep, key } = parsed.value;
  return wholeRead(request, `nodes:${key}`, function* (view, visible) {
    const [nodeRows, serviceRows, checkRows] = [
      view.scanLive(Kind.node),
      view.scanLive(Kind.service),
      scanChecks(view),
    ];
    const services = yield* grouped(serviceRows, nodeKeyOf);
    const checks = yield* grouped(checkRows, nodeKeyOf);
    const nodes = eachLive(nodeRows, (row) => {
      const value = nodeValue(row);
      if (!visible.sees('node', value.node)) return undefined;
      const node = { row, value, services: services.get(row.key) ?? [], checks: checks.get(row.key) ?? [] };
      return keep?.(nodeInfo(node, visible, context)) === false
        ? undefined
        : renderWhole(node, visible, context);
    });
    yield* enclosed('[]', nodes);
  });
}

/** GET /v1/internal/ui/node/:node — one node with its services and checks. */
function nodeRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const name = request.rest;
  if (name === '') return failure(400, 'Missing node name');
  const key = keyOf(request, `node:${name.toLowerCase()}`);
  return readInSteps(key, request.query.has('pretty'), function* (view, dependencies) {
    const visible = new Visible(request.caller);
    const index = new IndexMax();
    const node = yield* findNode(view, dependencies, index, name);
    if (node === undefined || !visible.sees('node', node.value.node)) {
      const nothing = { status: 404, contentType: undefined };
      return { ...nothing, index: index.orTableIndex(view, Kind.node), ...visible.headers };
    }
    const services = allServicesOfNode(view, index, node.value.node);
    const checks = allChecksOfNode(view, index, node.value.node);
    yield* renderWhole({ ...node, services, checks }, visible, context);
    return { index: index.orTableIndex(view, Kind.node), ...visible.headers };
  });
}

interface WholeNode extends Scanned<NodeValue> {
  readonly services: Iterable<ScannedRow>;
  readonly checks: Iterable<ScannedRow>;
}

/** The node as an object, for filters. They must not see what the caller may not. */
function nodeInfo(node: WholeNode, visible: Visible, context: RouteContext): object {
  return JSON.parse([...renderWhole(node, visible, context)].join('')) as object;
}

function* renderWhole(node: WholeNode, visible: Visible, { gateway }: RouteContext): JsonSteps {
  const services = eachLive(node.services, (row) => {
    const service = serviceValue(row);
    return visible.sees('service', service.service) ? renderNodeService(service, row) : undefined;
  });
  const checks = eachLive(node.checks, (row) => {
    const check = checkValue(row);
    return visible.seesCheck(check.serviceName, node.value.node)
      ? renderCheck(check, row, 'null')
      : undefined;
  });
  yield `${renderNode(node.value, gateway.datacenter, node.row).slice(0, -1)},"Services":`;
  yield* enclosed('[]', services);
  yield ',"Checks":';
  yield* enclosed('[]', checks);
  yield '}';
}

/** GET /v1/grapevine/locks — every live session, with the keys that it holds. */
function locksRoute(request: ApiRequest): RouteResult {
  const [key, kinds] = [keyOf(request, 'locks', request.caller.shares), [Kind.session, Kind.kv]];
  const locks = readInSteps(key, request.query.has('pretty'), function* (view, dependencies) {
    dependencies.add(topic.sessions);
    dependencies.add(topic.keyPrefix(''));
    const visible = new Visible(request.caller);
    const sessions = eachLive(view.live(Kind.session), (row) => {
      const session = sessionValue(row);
      return visible.sees('session', session.node) ? renderHolder(view, session, visible) : undefined;
    });
    yield* enclosed('[]', sessions);
    return { index: tableIndex(view, ...kinds), ...visible.headers };
  });
  return { ...locks, scope: { kind: 'sessions' } };
}

function* renderHolder(
  view: RowView,
  { id, name, node, ttl, behavior }: SessionValue,
  visible: Visible,
): JsonSteps {
  const keys = eachLive(view.byIndex(Kind.kv, id), ({ key }) =>
    visible.sees('key', key) ? renderJsonString(key) : undefined,
  );
  yield `${renderJson({ Session: id, Name: name, Node: node, TTL: ttl, Behavior: behavior }).slice(0, -1)},"Keys":`;
  yield* enclosed('[]', keys);
  yield '}';
}

const note = 'Fields about the service mesh are false or left out.';

export const consoleRoutes: readonly Route[] = [
  {
    path: '/v1/grapevine/locks',
    family: 'locks',
    reads: () => allSessions,
    methods: { GET: locksRoute },
    common: 'read',
    state: 'differs',
    note: "Grapevine's own, not Consul's: sessions with the keys that they hold.",
  },
  {
    path: '/v1/internal/ui/services',
    methods: { GET: servicesRoute },
    common: 'read',
    state: 'differs',
    note,
  },
  { path: '/v1/internal/ui/nodes', methods: { GET: nodesRoute }, common: 'read', state: 'differs', note },
  { path: '/v1/internal/ui/node/', methods: { GET: nodeRoute }, common: 'read', state: 'differs', note },
];
