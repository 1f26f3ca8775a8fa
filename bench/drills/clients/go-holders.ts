import { setTimeout as sleep } from 'node:timers/promises';
import {
  LockHolder,
  consulOverlapMs,
  type HolderAnswer,
  type HolderPlace,
} from '../../../test/support/lock-holders.ts';
import type { FleetClient } from '../../../test/support/fleet-client.ts';
import type { Observations, Place } from './observations.ts';

export function holderPlaceAt(client: FleetClient): HolderPlace {
  return {
    sleep,
    nowMs: () => performance.now(),
    ask: (...request) =>
      client.ask(...request).then(
        ({ status, text, index }) => ({ status, text, index: String(index) }),
        (error: unknown) => ({ status: 0, text: String(error), index: '0' }),
      ),
  };
}

/**
 * Has a program at `place` hold a lock as Go's client does, and one at `rivalPlace` wait for it. The holder believes in its lock until its
 * blocking query fails, or shows another holder. Both then begin again with a new key.
 */
export function holdAsGo(seen: Observations, place: Place, rivalPlace: Place): void {
  let count = 0;
  seen.repeat(0, async () => {
    const key = `${place.region}/leaders/${place.name}/${count++}`;
    const holder = new LockHolder(untilItHasSession(seen, place), 'go', key);
    await waitFor(seen, () => holder.sinceMs < Infinity);
    if (seen.signal.aborted) return holder.stop();
    // Only the holder's session depends on the health of a node.
    const rival = new LockHolder(untilItHasSession(seen, rivalPlace), 'go', key, {
      Checks: [],
      NodeChecks: [],
    });
    const overlapMs = (): number => Math.min(holder.untilMs, performance.now()) - rival.sinceMs;
    await waitFor(seen, () => holder.lastAnswer !== undefined || overlapMs() > consulOverlapMs('go'));
    const ms = overlapMs();
    for (const each of [holder, rival]) each.stop();
    // No system can tell a holder whose own agent is silent.
    if (ms > 0 && (await responds(place))) seen.overlapped(key, ms, consulOverlapMs('go'));
    if (!seen.signal.aborted) await noteEnd(seen, place, key, holder.lastAnswer);
  });
}

async function noteEnd(
  seen: Observations,
  place: Place,
  key: string,
  last: HolderAnswer | undefined,
): Promise<void> {
  // The query has waited for long. Only its last second can have met the cause.
  const beganMs = Date.now() - 1000;
  // The program is away for a second, as under a supervisor.
  await sleep(1000);
  if (last !== undefined && last.status !== 200 && last.status !== 404)
    seen.failed(place, `a lock's monitor: ${last.status} ${last.text.slice(0, 120)}`, beganMs);
  else if (seen.isHealthy(place)) seen.lostLocks.push(`${key}: it was taken away`);
}

/** A program that gets no session tries again. The other clients count such failures. */
function untilItHasSession(seen: Observations, { client }: Place): HolderPlace {
  const place = holderPlaceAt(client);
  return {
    ...place,
    async ask(method, path, body) {
      for (; ; await sleep(1000)) {
        const answer = await place.ask(method, path, body);
        if (answer.status === 200 || path !== '/v1/session/create') return answer;
        if (seen.signal.aborted) return new Promise(() => undefined);
      }
    },
  };
}

async function waitFor({ signal }: Observations, holds: () => boolean): Promise<void> {
  while (!signal.aborted && !holds()) await sleep(50);
}

function responds({ client }: Place): Promise<boolean> {
  return client.ask('GET', '/v1/agent/checks', undefined, AbortSignal.timeout(2000)).then(
    () => true,
    () => false,
  );
}
