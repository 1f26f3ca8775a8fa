import type { ClientCounts } from '../../incident/clients/client-counts.ts';
import {
  clientOf,
  countKeyRequest,
  countOutcome,
  countRequests,
  countResponses,
} from '../../incident/clients/count-request.ts';
import type { ApiRequest } from '../../wire/http.ts';
import { outcomeOf } from '../../wire/response-counts.ts';
import { hostOf, kindOf } from './count-response.ts';
import type { Exchange, HttpResponse } from '../exchange.ts';
import { isDeniedTxn } from './found-in-body.ts';
import { ownReadHeader } from '../../light/protocol.ts';

// The requests of clients, for `ClientCounts`. This runs for every request, so it makes no listener and no closure.

/** Counts a request at its arrival, because a standby's blocking query may wait for minutes. */
export function countArrival(
  counts: ClientCounts,
  { req, res }: Exchange,
  request: ApiRequest,
  isOwnDatacenter: boolean,
): void {
  const kind = kindOf(req);
  if (kind === undefined || ownReadHeader in req.headers) return;
  const isKey = kind === 'kv-read' || kind === 'kv-write';
  res.counted = isKey
    ? countKeyRequest(counts, request, isOwnDatacenter)
    : counts.of(clientOf(request), undefined);
  countRequests(res.counted, kind, 1);
}

/** Counts a request that is refused before its token is known. */
export function countEarlyRefusal(counts: ClientCounts | undefined, { req }: Exchange, status: number): void {
  const kind = counts && kindOf(req);
  if (counts !== undefined && kind !== undefined)
    countResponses(counts, { kind, outcome: outcomeOf(status), count: 1 }, hostOf(req));
}

export function countReply(
  { counted, statusShowsHealth }: HttpResponse,
  status: number,
  body: unknown,
): void {
  if (counted === undefined || status < 400 || status === 404) return;
  if (outcomeOf(status, statusShowsHealth) === 'ok') return;
  const isDenied =
    status === 409 && (typeof body === 'string' || body instanceof Uint8Array) && isDeniedTxn(body);
  countOutcome(counted, isDenied ? '403' : outcomeOf(status), 1);
}
