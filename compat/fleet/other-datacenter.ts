import { unrestricted } from '../acl/access-control.ts';
import type { MemberView, Pool } from './fleet-port.ts';
import type { GossipFleet } from './gossip-fleet.ts';
import { isLive } from './member-status.ts';
import { parseGoDuration } from '../wire/go-duration.ts';
import type { ApiRequest, Reply } from '../wire/http.ts';
import { Query } from '../wire/query.ts';

/** What a request takes there beside its wait, and the way there and back. */
const answerMsDefault = 10_000;
/** Consul's longest wait of a blocking query with its jitter, and its default. */
const waitMsMax = 640_000;
const waitMsDefault = 320_000;

/** How to hand a request to a datacenter that this gateway met in the WAN pool: to its nearest gateway that lives. */
export function otherDatacenter(
  fleet: GossipFleet,
  datacenter: string,
  answerMsMax = answerMsDefault,
): ((request: ApiRequest) => Promise<Reply>) | undefined {
  const there = fleet.members('wan').filter((view) => view.facts.datacenter === datacenter && isLive(view));
  const nearest = there.toSorted((a, b) => (a.rttMs ?? Infinity) - (b.rttMs ?? Infinity))[0];
  if (nearest === undefined) return undefined;
  return (request) => handOn(fleet, 'wan', nearest, request, answerMsMax);
}

/** Has another gateway answer a request. */
export async function handOn(
  fleet: GossipFleet,
  pool: Pool,
  { facts }: MemberView,
  request: ApiRequest,
  answerMsMax = answerMsDefault,
): Promise<Reply> {
  const { packRequest, unpackReply } = await import('../http/datacenter-forwarding.ts');
  const result = await fleet.call(
    facts.id,
    'http',
    packRequest(request),
    answerMsMax + waitOf(request),
    pool,
  );
  if (!result.ok) throw new Error(`${facts.name}: ${result.error}`);
  return unpackReply(result.body);
}

/** How long a blocking query may wait; none where it does not block. */
function waitOf({ query }: ApiRequest): number {
  if (!query.has('index')) return 0;
  const wait = parseGoDuration(query.get('wait'));
  return wait.ok && query.get('wait') !== '' ? Math.min((wait.value / 1e6) * 1.1, waitMsMax) : waitMsDefault;
}

/** As this gateway asks for itself: by path, and no blocking queries. */
export function askDatacenter(
  fleet: GossipFleet,
  datacenter: string,
  { token = '', answerMsMax }: { readonly token?: string; readonly answerMsMax?: number } = {},
): ((path: string) => Promise<Reply>) | undefined {
  const ask = otherDatacenter(fleet, datacenter, answerMsMax);
  if (ask === undefined) return undefined;
  return (path) => {
    const [name = '', query = ''] = path.split('?');
    return ask({
      method: 'GET',
      path: decodeURIComponent(name),
      rest: '',
      remoteAddress: '',
      token,
      body: new Uint8Array(),
      caller: unrestricted,
      query: Query.parse(`${query}&dc=${encodeURIComponent(datacenter)}`) ?? Query.empty,
      header: () => undefined,
    });
  };
}
