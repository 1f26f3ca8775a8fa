import { z } from 'zod';
import type { GatewayPort } from '../ports/gateway-port.ts';

// Calls of another gateway that may take minutes. That gateway may end or start again meanwhile, and would then never
// answer. So the caller asks it now and then whether it still works on the call. A missing answer to that proves nothing,
// since the gateway may be busy. It is gone if membership says so, or if it answers as another process than before.

const askEveryMs = 1000;
/** A busy gateway may need a while to answer. */
const answerMsMax = 5000;
/** How often in a row membership must have the gateway as failed or gone: a busy one can refute that. */
const goneMax = 2;
/** How often in a row the gateway may say that it never heard of the call, which may be on its way. */
const unheardMax = 10;
/** Calls that have ended and are remembered, since their answers may be on their way. */
const endedMax = 1000;

const callSchema = z.object({ id: z.string().max(128), body: z.unknown() });
const stateCallSchema = callSchema.pick({ id: true });
const stateSchema = z.object({
  state: z.enum(['open', 'ended', 'unheard']),
  /** Another one for each process of the gateway. */
  run: z.string().max(64),
});

type Caller = Pick<GatewayPort, 'call' | 'clock' | 'gateways' | 'nodeId' | 'random'>;

/** The called gateway ended, or is another process by now: the caller may turn to another gateway. */
export class CalleeEnded extends Error {}

/** Answers `callLong`. */
export function serveLong(
  gateway: Pick<GatewayPort, 'serve' | 'clock' | 'random'>,
  topic: string,
  handler: (body: unknown, from: string) => Promise<unknown>,
): void {
  const open = new Set<string>();
  const ended = new Set<string>();
  const run = `${gateway.clock.now()}:${gateway.random()}`;
  gateway.serve(topic, async (call, from) => {
    const { id, body } = callSchema.parse(call);
    open.add(id);
    try {
      return await handler(body, from);
    } finally {
      open.delete(id);
      ended.add(id);
      for (const oldest of ended) {
        if (ended.size <= endedMax) break;
        ended.delete(oldest);
      }
    }
  });
  gateway.serve(`${topic}-open`, (call) => {
    const { id } = stateCallSchema.parse(call);
    return Promise.resolve({ state: open.has(id) ? 'open' : ended.has(id) ? 'ended' : 'unheard', run });
  });
}

/** Rejects with the reason of the other gateway, and with `CalleeEnded` as soon as that gateway is known to have ended. */
export async function callLong(
  gateway: Caller,
  nodeName: string,
  topic: string,
  body: unknown,
  waitMs: number,
): Promise<unknown> {
  const id = `${gateway.nodeId}:${gateway.clock.now()}:${gateway.random()}`;
  const done = new AbortController();
  const askState = (): Promise<unknown> => gateway.call(nodeName, `${topic}-open`, { id }, answerMsMax);
  const watched = untilEnded(gateway, nodeName, askState, done.signal);
  watched.catch(() => {});
  try {
    return await Promise.race([gateway.call(nodeName, topic, { id, body }, waitMs), watched]);
  } finally {
    done.abort();
  }
}

/** Rejects once the called gateway has ended, or the signal aborts. */
async function untilEnded(
  gateway: Caller,
  nodeName: string,
  askState: () => Promise<unknown>,
  signal: AbortSignal,
): Promise<never> {
  let run: string | undefined;
  let gone = 0;
  let unheard = 0;
  while (!signal.aborted) {
    const answer = stateSchema.safeParse(await askState().catch(() => undefined));
    if (answer.success) {
      const { state } = answer.data;
      run ??= answer.data.run;
      if (run !== answer.data.run)
        throw new CalleeEnded(`${nodeName} was restarted during the command${seeStatus}`);
      unheard = state === 'unheard' ? unheard + 1 : 0;
      if (unheard >= unheardMax) throw new CalleeEnded(`${nodeName} does not know the command`);
    }
    const isAlive = gateway.gateways().some((member) => member.nodeName === nodeName && member.alive);
    gone = answer.success || isAlive ? 0 : gone + 1;
    if (gone >= goneMax) throw new CalleeEnded(`${nodeName} stopped during the command${seeStatus}`);
    await gateway.clock.sleep(askEveryMs, signal);
  }
  throw new CalleeEnded('nobody waits any more');
}

const seeStatus = ': "grapevine migrate status" shows how far it got';
