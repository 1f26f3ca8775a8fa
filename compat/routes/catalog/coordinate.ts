import type { CommandOutcome } from '../../../src/state/command.ts';
import {
  coordinateDimensions,
  coordinateOrigin,
  coordinateSet,
  coordinatesOfNode,
  coordinateValue,
} from '../../../src/state/catalog/coordinates.ts';
import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Row } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import type { CoordinateValue } from '../../../src/state/values.ts';
import { isLive } from '../../fleet/member-status.ts';
import { knownDatacenters } from '../../fleet/datacenters.ts';
import { renderCoordinate } from '../../wire/catalog-json.ts';
import { indentJson } from '../../wire/go-indent.ts';
import type { GoFields } from '../../wire/go-json.ts';
import { empty, failure, jsonType, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import type { Query } from '../../wire/query.ts';
import { refusalReply } from '../../wire/refusal-reply.ts';
import { eachLive, enclosed, readInSteps } from '../../wire/stepped-answer.ts';
import { jsonAnswer } from './selection.ts';
import { decodeBody, undecodable } from './write.ts';
import { audienceOf } from './audience.ts';
import type { RouteContext } from '../context.ts';
import { noPathToDatacenter } from '../datacenter.ts';
import { lacks, Visible } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';

/**
 * GET /v1/coordinate/datacenters — Consul lists the coordinates of its servers; Grapevine lists those of the live
 * gateways. Other datacenters are listed without coordinates, because these are comparable only within one pool.
 */
function datacentersRoute(request: ApiRequest, { view, gateway, agent }: RouteContext): RouteResult {
  const gateways = agent.fleet
    .members('lan')
    .filter(isLive)
    .map(({ facts }) => facts.name)
    .toSorted(compareUtf8);
  const shown = gateways.map((node) => {
    const existing = coordinateSet(view, node).get('') ?? coordinateOrigin;
    return renderCoordinate(node, { ...existing, node, segment: '' });
  });
  const rows = knownDatacenters(gateway.datacenter, agent.fleet).map((name) => {
    const coordinates = name === gateway.datacenter ? shown.join(',') : '';
    return `{"Datacenter":${JSON.stringify(name)},"AreaID":"wan","Coordinates":[${coordinates}]}`;
  });
  const body = `[${rows.join(',')}]`;
  return {
    kind: 'reply',
    status: 200,
    body: request.query.has('pretty') ? indentJson(body) : body,
    contentType: jsonType,
  };
}

/** Selects coordinates of the segment that was asked for; without the parameter, all. */
function inSegment(query: Query): (coordinate: CoordinateValue) => boolean {
  if (!query.has('segment')) return () => true;
  const segment = query.get('segment');
  return (coordinate) => coordinate.segment === segment;
}

function segmentKey(query: Query): string {
  return query.has('segment') ? `s${query.get('segment')}` : '';
}

/** GET /v1/coordinate/nodes */
function nodesRoute(request: ApiRequest): RouteResult {
  const { query, caller } = request;
  const pretty = query.has('pretty');
  const wanted = inSegment(query);
  const key = `coordinates:${audienceOf(caller)}:${pretty}:${segmentKey(query)}`;
  return readInSteps(key, pretty, function* (view, dependencies) {
    dependencies.add(topic.coordinates);
    const index = view.tableIndex(Kind.coordinate);
    const visible = new Visible(caller);
    const shown = eachLive(view.scan(Kind.coordinate), (row) => {
      const value = coordinateValue(row);
      return wanted(value) && visible.sees('node', value.node)
        ? renderCoordinate(value.node, value)
        : undefined;
    });
    yield* enclosed('[]', shown);
    return { index, ...visible.headers };
  });
}

/** GET /v1/coordinate/node/:node — 404 for an unknown coordinate. Shows the node's name as the client wrote it. */
function nodeRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { query, rest: node } = request;
  const refusal = lacks(request.caller, 'node', 'read', node);
  if (refusal !== undefined) return refusal;
  const pretty = query.has('pretty');
  const wanted = inSegment(query);
  // As in Consul, this 404 has no index, except for blocking queries and those with `?dc=`.
  const isPlain = !query.has('index') && !query.has('dc');
  const isWanted = (row: Row): boolean => row.value !== null && wanted(coordinateValue(row));
  if (isPlain && ![...coordinatesOfNode(context.view, node)].some(isWanted)) return failure(404, '');
  return {
    kind: 'read',
    key: `coordinate:${pretty}:${JSON.stringify([node, segmentKey(query)])}`,
    evaluate: (view, dependencies) => {
      dependencies.add(topic.coordinate(node));
      const shown: string[] = [];
      for (const row of coordinatesOfNode(view, node)) {
        if (row.value === null) continue;
        const value = coordinateValue(row);
        if (wanted(value)) shown.push(renderCoordinate(node, value));
      }
      const index = view.tableIndex(Kind.coordinate);
      if (shown.length === 0) return { status: 404, body: '', contentType: undefined, index };
      return jsonAnswer(`[${shown.join(',')}]`, pretty, index);
    },
  };
}

/** PUT /v1/coordinate/update — an empty 200, also for an unknown node. */
function updateRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const body = decodeBody(request, 'structs.CoordinateUpdateRequest');
  if (!body.ok) return body.error;
  const fields = body.value;
  const node = fields.string('Node');
  const segment = fields.string('Segment');
  const inBody = fields.string('Datacenter');
  const datacenter = request.query.get('dc') || inBody;
  const coordinate = fields.object('coordinate.Coordinate', 'Coord');
  const decoded = coordinate && decodeCoordinate(coordinate, node, segment);
  const problem = coordinate?.problem ?? fields.problem;
  if (problem !== undefined) return undecodable(problem);
  if (datacenter !== '' && datacenter !== context.gateway.datacenter) {
    return noPathToDatacenter;
  }
  if (decoded === undefined || decoded.vec.length !== coordinateDimensions) {
    return failure(500, 'incompatible coordinate');
  }
  if (node === '') return empty;
  const refusal = lacks(request.caller, 'node', 'write', node);
  if (refusal !== undefined) return refusal;
  return {
    kind: 'write',
    command: { kind: 'coordinate-update', coordinate: decoded },
    reply: answerUpdate,
  };
}

function decodeCoordinate(fields: GoFields, node: string, segment: string): CoordinateValue {
  const vec: number[] = [];
  for (const value of fields.array('Vec')) {
    if (typeof value === 'number') vec.push(value);
    else fields.fail('json: cannot unmarshal into Go struct field Coordinate.Coord.Vec of type float64');
  }
  return {
    node,
    segment,
    vec,
    error: fields.float('Error'),
    adjustment: fields.float('Adjustment'),
    height: fields.float('Height'),
  };
}

function answerUpdate(outcome: CommandOutcome): Reply {
  return outcome.kind === 'refused' || outcome.kind === 'not-owned' ? refusalReply(outcome) : empty;
}

export const coordinateRoutes: readonly Route[] = [
  {
    path: '/v1/coordinate/datacenters',
    reads: null,
    ignoresToken: true,
    methods: { GET: datacentersRoute },
    common: 'none',
    state: 'differs',
    note: 'Shows the coordinates of the gateways of its own datacenter, which are those of the LAN pool.',
  },
  {
    path: '/v1/coordinate/nodes',
    methods: { GET: nodesRoute },
    common: 'read',
    enterprise: 'partition-refused',
    state: 'same',
  },
  {
    path: '/v1/coordinate/node/',
    methods: { GET: nodeRoute },
    common: 'read',
    enterprise: 'partition-refused',
    state: 'same',
  },
  {
    path: '/v1/coordinate/update',
    methods: { PUT: updateRoute },
    common: 'dc',
    datacenterInBody: true,
    enterprise: 'partition-refused',
    state: 'differs',
    note: 'Takes effect at once, where Consul gathers updates for five seconds.',
  },
];
