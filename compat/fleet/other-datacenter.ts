import { randomUUID } from 'node:crypto';
import { errorText } from '../../src/kernel/error-text.ts';
import { Slots } from '../../src/kernel/slots.ts';
import { unrestricted } from '../acl/access-control.ts';
import type { MemberView, Pool } from './fleet-port.ts';
import type { GossipFleet } from './gossip-fleet.ts';
import { isLive } from './member-status.ts';
import { parseGoDuration } from '../wire/go-duration.ts';
import { failure, type ApiRequest, type Reply } from '../wire/http.ts';
import { Query } from '../wire/query.ts';
import { silentText, watchedCalls } from './watched-calls.ts';

/** The time that a request takes in the other datacenter beside its wait, including the round trip. */
const answerMsDefault = 10_000;
/** Consul's longest wait of a blocking query with its jitter, and its default. */
const waitMsMax = 640_000;
const waitMsDefault = 320_000;
const nextGatewayMs = 500;

/** Blocking queries leave room for other calls, of which a pool allows 50,000 in all. */
const blockingQueries = new Slots(40_000);
const tooManyWatchers = failure(
  429,
  'Too many blocking queries to other datacenters: the limit is 40,000 for each gateway',
);
const partBytes = 512 * 1024;
/** Parts under way, for each datacenter. Watchers have their own, so that they never delay a short request. */
const parts = new Map<string, Slots>();

function partSlots(datacenter: string, isBlocking: boolean): Slots {
  const name = `${isBlocking} ${datacenter}`;
  const slots = parts.get(name) ?? new Slots(8);
  parts.set(name, slots);
  return slots;
}

/** `signal`: the client has left. */
type Forward = (request: ApiRequest, signal?: AbortSignal) => Promise<Reply>;

/** The live gateways of a datacenter in the WAN pool. */
export function gatewaysIn(fleet: Pick<GossipFleet, 'members'>, datacenter: string): readonly MemberView[] {
  return fleet.members('wan').filter((view) => view.facts.datacenter === datacenter && isLive(view));
}

/** How to forward a request to a datacenter that this gateway met in the WAN pool. */
export function otherDatacenter(
  fleet: GossipFleet,
  datacenter: string,
  answerMsMax = answerMsDefault,
): Forward | undefined {
  const there = gatewaysIn(fleet, datacenter);
  if (there.length === 0) return undefined;
  return async (request, signal) =>
    (await forwardToNearest(fleet, 'wan', there, request, answerMsMax, signal)).reply;
}

/**
 * Has the nearest of these gateways that responds serve a request. If it fails, a read goes to the next one. A write is sent only
 * once, and only to a gateway that has just responded to a ping.
 */
export async function forwardToNearest(
  fleet: GossipFleet,
  pool: Pool,
  members: readonly MemberView[],
  request: ApiRequest,
  answerMsMax = answerMsDefault,
  signal?: AbortSignal,
): Promise<{ readonly reply: Reply; readonly by?: MemberView }> {
  const { packRequest, unpackReply } = await import('./datacenter-forwarding.ts');
  const calls = watchedCalls(fleet, pool);
  const [isRepeatable, blocksMs] = [request.method === 'GET', waitOf(request)];
  const dueMs = fleet.clock.monoMs() + answerMsMax + blocksMs;
  let problem = 'the client has left';
  for (let untried = members; untried.length > 0 && fleet.clock.monoMs() < dueMs;) {
    if (signal?.aborted === true) break;
    const [member, ...others] = calls.ordered(untried) as [MemberView, ...MemberView[]];
    untried = others;
    if (!isRepeatable && others.length > 0 && !(await calls.responds(member))) continue;
    const onEnd = blocksMs > 0 ? blockingQueries.tryTake() : () => undefined;
    if (onEnd === undefined) return { reply: tooManyWatchers };
    const id = randomUUID();
    const cancel = (): void => calls.cancel(member, id);
    if (isRepeatable) signal?.addEventListener('abort', cancel);
    try {
      const call = { service: 'http', isRepeatable, others } as const;
      const waitMs = Math.ceil(dueMs - fleet.clock.monoMs());
      const packed = packRequest(request, fleet.self(pool).facts.name, id);
      const result = await calls.call(member, { ...call, body: packed, waitMs, onEnd });
      if (!result.ok) throw new Error(result.error);
      const { bytes, ...reply } = unpackReply(result.body);
      if (bytes === undefined) return { reply, by: member };
      const fetchPart = async (from: number): Promise<Uint8Array> => {
        const body = Buffer.from(JSON.stringify({ partOf: id, from, to: from + partBytes }));
        const part = await calls.call(member, { ...call, body, waitMs: answerMsDefault });
        if (!part.ok) throw new Error(part.error);
        return part.body;
      };
      const body = await inParts(bytes, partSlots(member.facts.datacenter, blocksMs > 0), fetchPart);
      cancel();
      return { reply: { ...reply, body }, by: member };
    } catch (error) {
      if (isRepeatable) cancel();
      problem = `${member.facts.name}: ${errorText(error)}`;
      if (!isRepeatable) break;
    } finally {
      signal?.removeEventListener('abort', cancel);
    }
  }
  throw new Error(problem);
}

/** Makes a repeatable call of a migration. While the nearest gateway is silent, the next two are called too. */
export async function callDatacenter(
  fleet: GossipFleet,
  datacenter: string,
  body: Uint8Array,
  waitMs: number,
): Promise<Uint8Array> {
  const answered = new AbortController();
  let problem = `no gateway in ${datacenter} is reachable`;
  const members = watchedCalls(fleet, 'wan').ordered(gatewaysIn(fleet, datacenter)).slice(0, 3);
  const attempts = members.map(async ({ facts }, at) => {
    await fleet.clock.sleep(at * nextGatewayMs, answered.signal);
    answered.signal.throwIfAborted();
    const result = await fleet.call(facts.id, 'migration', body, waitMs, 'wan');
    if (result.ok) return result.body;
    // A gateway that refuses says more than one that is silent.
    if (result.error !== silentText) problem = `${facts.name}: ${result.error}`;
    throw new Error(problem);
  });
  return Promise.any(attempts)
    .catch(() => Promise.reject(new Error(problem)))
    .finally(() => answered.abort());
}

/** Fetches four parts at a time. */
async function inParts(
  bytes: number,
  slots: Slots,
  fetchPart: (from: number) => Promise<Uint8Array>,
): Promise<Uint8Array> {
  const whole = Buffer.alloc(bytes);
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < bytes) {
      const from = next;
      next += partBytes;
      await slots.run(async () => whole.set(await fetchPart(from), from));
    }
  };
  await Promise.all([work(), work(), work(), work()]);
  return whole;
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
