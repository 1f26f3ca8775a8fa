import type { Machine } from '../../../test/support/reference/machine.ts';
import type { Observations } from '../clients/observations.ts';

/** Watches a service at one server as Prometheus does, with blocking queries of two minutes. */
export class Watcher {
  isServed = false;
  #at: { readonly server: Machine; readonly over: AbortController; index: string };

  constructor(seen: Observations, first: Machine) {
    this.#at = { server: first, over: new AbortController(), index: '0' };
    seen.repeat(200, async () => {
      const at = this.#at;
      const answer = await at.server.api
        .get(
          `/v1/health/service/web?stale&wait=120s&index=${at.index}`,
          AbortSignal.any([seen.signal, at.over.signal]),
        )
        .catch(() => undefined);
      this.isServed = answer?.status === 200;
      at.index = String(answer?.headers['x-consul-index'] ?? 0);
    });
  }

  pointAt(server: Machine): void {
    this.#at.over.abort();
    this.#at = { server, over: new AbortController(), index: '0' };
  }
}
