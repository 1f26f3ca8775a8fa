import { flat } from '../../src/kernel/flat-text.ts';
import { canonicalSessionId } from '../../src/state/sessions/id.ts';
import { serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { createdId } from './source-sessions.ts';

/** The sessions that were renewed longest ago are forgotten first. */
const sessionsMax = 100_000;

/** The sessions that this gateway has created or renewed at Consul for a client. Their clients evidently use a gateway. */
export class ForwardedRenewals {
  readonly #monoMs: () => number;
  readonly #lastMs = new Map<string, number>();

  constructor(gateway: GatewayPort) {
    this.#monoMs = gateway.clock.monoMs;
    serve(gateway, calls.renewals, (ids) =>
      ids.map((id) => {
        const lastMs = this.#lastMs.get(id);
        return lastMs === undefined ? null : this.#monoMs() - lastMs;
      }),
    );
  }

  /** To be called with Consul's response to each request about sessions. */
  note({ path, rest }: ApiRequest, { status, body }: ProxiedReply): void {
    const given =
      path === '/v1/session/create'
        ? createdId(body)
        : path.startsWith('/v1/session/renew/')
          ? rest
          : undefined;
    if (status !== 200 || given === undefined) return;
    const id = flat(canonicalSessionId(given));
    this.#lastMs.delete(id);
    this.#lastMs.set(id, this.#monoMs());
    const [oldest] = this.#lastMs.size > sessionsMax ? this.#lastMs.keys() : [];
    if (oldest !== undefined) this.#lastMs.delete(oldest);
  }
}
