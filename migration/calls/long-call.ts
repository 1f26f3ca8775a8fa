import { z } from 'zod';
import type { GatewayPort } from '../ports/gateway-port.ts';

// Calls that may take minutes. The called gateway may stop or restart meanwhile, and would then never reply. So the caller
// regularly asks it whether it is still working on the call. A missing reply to that question proves nothing, since the gateway
// may be busy. The call fails early only if membership reports the gateway as gone, or if another process of the gateway replies.

const askEveryMs = 1000;
/** A busy gateway may need a while to respond. */
const answerMsMax = 5000;
/** How many times in a row membership must report the gateway as failed or gone. A busy gateway can refute a single report. */
const goneMax = 2;
/** How many times in a row the gateway may reply that it does not know the call, which may still be in transit. */
const unheardMax = 10;
/** How many finished calls are remembered, since their replies may still be in transit. */
const endedMax = 1000;

const callSchema = z.object({ id: z.string().max(128), body: z.unknown() });
const stateCallSchema = callSchema.pick({ id: true });
const stateSchema = z.object({
  state: z.enum(['open', 'ended', 'unheard']),
  /** Identifies the gateway's process. It changes with every restart. */
  run: z.string().max(64),
});

type Caller = Pick<GatewayPort, 'call' | 'clock' | 'gateways' | 'nodeId' | 'random'>;

/** The called gateway ended, or is another process by now: the caller may turn to another gateway. */
export class CalleeEnded extends Error {}

/** Serves the calls of `callLong`. */
export function serveLong(
  gateway: Pick<GatewayPort, 'serve' | 'clock' | 'random'>,
  topic: string,
  handler: (body: unknown, from: string) => Promise<unknown>,
): void {
  const open = new Set<string>();
  const ended = new Set<string>();
  const run = `${gateway.clock.fleetMs()}:${gateway.random()}`;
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
  const id = `${gateway.nodeId}:${gateway.clock.fleetMs()}:${gateway.random()}`;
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
