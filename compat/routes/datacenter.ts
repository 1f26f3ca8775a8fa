import { GoFields } from '../wire/go-json.ts';
import { failure, withQuery, type ApiRequest } from '../wire/http.ts';
import { decodeJsonBody } from '../wire/json-body.ts';
import type { RouteContext } from './context.ts';
import type { Route } from './route.ts';

/** Consul's response to a request for an unknown datacenter. */
export const noPathToDatacenter = failure(500, 'No path to datacenter');

/** Marks a list of datacenters that may lack those which only Consul knows. */
export const incompleteHeader = 'x-grapevine-incomplete';

/** Whether `?dc=` names another datacenter. Names are lower case and compared exactly. */
export function isOtherDatacenter(
  { query }: ApiRequest,
  { gateway }: Pick<RouteContext, 'gateway'>,
): boolean {
  if (query.raw === '') return false;
  const dc = query.get('dc');
  return dc !== '' && dc !== gateway.datacenter;
}

/** The request with the datacenter of its body in `?dc=`, where all routing looks for it. See `Route.datacenterInBody`. */
export function withDatacenterOfBody(
  request: ApiRequest,
  route: Route,
  { gateway }: RouteContext,
): ApiRequest {
  if (route.datacenterInBody !== true) return request;
  const given = request.query.get('dc');
  if (route.common !== 'none' && given !== '') return request;
  const body = decodeJsonBody(request.body);
  const named = body.ok ? new GoFields(body.value, '').string('Datacenter') : '';
  if (named !== '' && named !== gateway.datacenter) return withQuery(request, 'dc', named);
  return given === '' ? request : withQuery(request, 'dc', undefined);
}
