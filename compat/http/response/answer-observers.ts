import type { Route } from '../../routes/route.ts';
import type { ApiRequest, StoredBody } from '../../wire/http.ts';
import { observedBytesMax, type AnsweredRequest, type Interceptor } from '../interceptor.ts';
import type { HttpResponse } from '../exchange.ts';

type Observed = Pick<AnsweredRequest, 'status' | 'index' | 'body'>;

/** Tells the interceptor how this gateway responded to requests, after the response has been sent. */
export class AnswerObservers {
  readonly #observers = new WeakMap<HttpResponse, (answer: Observed) => void>();

  /** Call it before the request is answered, so that its duration is complete. */
  begin(res: HttpResponse, interceptor: Interceptor, request: ApiRequest, route: Route): void {
    const observer = interceptor.observerOf?.(request, route);
    if (observer === undefined) return;
    const startedMs = performance.now();
    this.#observers.set(res, ({ status, index, body }) => {
      this.#observers.delete(res);
      res.once('finish', () =>
        setImmediate(() => observer({ status, index, body, tookMs: performance.now() - startedMs })),
      );
    });
  }

  answered(
    res: HttpResponse,
    status: number,
    index: Observed['index'],
    body: string | Uint8Array,
    stored?: StoredBody,
  ): void {
    this.#observers.get(res)?.({ status, index, body: stored === undefined ? body : bytesOf(stored) });
  }
}

function bytesOf(stored: StoredBody): Uint8Array | null {
  return stored.bytes > observedBytesMax ? null : (stored.whole() ?? null);
}
