import { Readable } from 'node:stream';
import type { ProxiedReply, ProxiedRequest } from '../../compat/http/interceptor.ts';
import type { Reply } from '../../compat/wire/http.ts';
import { ownReply } from '../../compat/proxy/replies.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { isBlocking, isConsistent } from './routed-request.ts';

export interface StepCheck {
  /** Resolves when the write pause on its keys is over; undefined: there is none. */
  readonly pause: () => Promise<void> | undefined;
  /** The refusal of a gateway that missed a step; undefined: nothing says that this one did. */
  readonly missedStep: () => Promise<Reply | undefined>;
}

export interface ConsistentRead extends StepCheck {
  /** This gateway's own response; undefined: Consul still owns the key, as far as this gateway knows. */
  readonly here: () => Promise<ProxiedReply> | undefined;
  /** Makes the read at Consul once more. Undefined: see `isRepeatable`. */
  readonly again: (() => Promise<ProxiedReply>) | undefined;
  readonly clock: Pick<Clock, 'monoMs'>;
}

/** A check takes longer while Consul changes its leader, and the first responses of a new leader can be stale. */
const checkMsMax = 500;

/** A new leader serves no consistent read too early, and a blocking query waits there for its index. */
export function isRepeatable(asked: RoutedRequest): boolean {
  return !isConsistent(asked) && !isBlocking(asked);
}

/** Whether a response says something about keys. 409: an operation of a transaction failed. */
export function showsState({ status }: { readonly status: number }): boolean {
  return status === 200 || status === 404 || status === 409;
}

/** During a write pause the term key proves nothing, because the cutover that raised it may still be aborted. */
export async function checkStep(
  { pause, missedStep }: StepCheck,
  clock: Pick<Clock, 'monoMs'>,
): Promise<{ readonly refusal?: Reply; readonly wasSlow?: boolean }> {
  const dueMs = clock.monoMs() + checkMsMax;
  let refusal: Reply | undefined;
  do {
    await pause();
    refusal = await missedStep();
  } while (pause() !== undefined);
  return refusal === undefined ? { wasSlow: clock.monoMs() > dueMs } : { refusal };
}

/**
 * Returns Consul's response to a default or consistent read only if Consul still owned the keys when it responded. After a cutover
 * it has outdated values and locks. A response that the check has delayed for long is replaced by a newer one, once.
 */
export function whileSourceDecides(passed: ProxiedRequest, read: ConsistentRead): ProxiedRequest {
  const checked = async (reply: ProxiedReply, isFirst = true): Promise<ProxiedReply> => {
    if (!showsState(reply)) return reply;
    const { refusal, wasSlow = false } = await checkStep(read, read.clock);
    const instead =
      read.here() ??
      (refusal && ownReply(refusal)) ??
      (isFirst && wasSlow ? read.again?.().then((newer) => checked(newer, false)) : undefined);
    if (instead === undefined) return reply;
    passed.cancel();
    if (reply.body instanceof Readable) reply.body.destroy();
    return instead;
  };
  return { ...passed, reply: passed.reply.then(checked) };
}
