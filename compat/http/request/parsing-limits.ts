import { ByteBudget } from '../../../src/kernel/byte-budget.ts';
import type { Route } from '../../routes/route.ts';
import { failure, type Reply } from '../../wire/http.ts';
import { hasMoreValues, jsonValuesMax } from '../../wire/json-size.ts';
import { smallBodyBytesMax } from './request-body.ts';

export const tooManyBodies = failure(429, 'Too many large requests are in progress: try again');

/** Replaces `smallBodyBytesMax` where the token is in the body, because such a body is parsed whoever has sent it. */
const tokenlessBytesMax = 64 * 1024;

/** Keeps the parsed bodies of requests from filling the heap, each by itself and all of them together. */
export class ParsingLimits {
  readonly #inProgress = new ByteBudget(32 * 1024 * 1024);

  /** Undefined: the body may be parsed. A large body then counts until its response closes. */
  refusalOf(
    body: Uint8Array,
    route: Route,
    response: { once(event: 'close', listener: () => void): unknown },
  ): Reply | undefined {
    const { bodyValuesMax = jsonValuesMax, resolvesNoToken = false } = route;
    if (bodyValuesMax === Infinity) return undefined;
    if (hasMoreValues(body, bodyValuesMax))
      return failure(413, `Request body too complex: its JSON has more than ${bodyValuesMax} values`);
    if (body.length <= (resolvesNoToken ? tokenlessBytesMax : smallBodyBytesMax)) return undefined;
    const release = this.#inProgress.take(body.length);
    if (release === undefined) return tooManyBodies;
    response.once('close', release);
    return undefined;
  }
}
