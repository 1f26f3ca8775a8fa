import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { authorityOf, clientRules } from '../../src/state/migration/phases.ts';
import { ForwardedRenewals } from '../locks/forwarded-renewals.ts';
import { isUnregistered } from '../locks/gateway-sessions.ts';
import type { SessionStrategy } from '../locks/session-pairs.ts';
import type { PartContext } from '../ports/parts.ts';
import { consulLocks } from './consul-locks.ts';
import type { GroupPeers } from './group-peers.ts';
import type { Routed } from './routed-request.ts';
import type { SourcePass } from './source-pass.ts';

/** Routes `/v1/session/*` and `/v1/grapevine/locks`. */
export class SessionRouter {
  readonly #context: PartContext;
  readonly #source: SourcePass;
  readonly #peers: GroupPeers;
  readonly #sessions: SessionStrategy | undefined;
  readonly #renewals: ForwardedRenewals;

  constructor(context: PartContext, source: SourcePass, peers: GroupPeers, sessions?: SessionStrategy) {
    this.#peers = peers;
    this.#context = context;
    this.#source = source;
    this.#sessions = sessions;
    this.#renewals = new ForwardedRenewals(context.gateway);
  }

  /**
   * Once the gateways own all keys, this gateway creates a session itself if Consul is unavailable. Consul does not know such a
   * session, so a rollback could not keep its locks. Therefore the client still gets Consul's error for an unregistered node.
   */
  route(asked: RoutedRequest): Routed {
    const sessions = this.#sessions;
    if (sessions === undefined) return this.#source.passUnruled(asked);
    const passed = sessions.intercept(asked.request, this.#peers);
    passed?.reply.then((reply) => this.#renewals.note(asked.request, reply)).catch(() => undefined);
    if (passed === undefined || asked.request.path !== '/v1/session/create') return passed;
    const ownsAllKeys = (): boolean =>
      clientRules(this.#context.phases.rules).every(
        ({ of, phase }) => of !== 'kv' || authorityOf(phase) === 'here',
      );
    const reply = passed.reply.then((each) =>
      each.status >= 500 && (each.isOwn === true || !isUnregistered(each)) && ownsAllKeys()
        ? this.#source.answerAfterWait(asked)
        : each,
    );
    return { ...passed, reply };
  }

  locks(asked: RoutedRequest): Routed {
    return this.#sessions && consulLocks(asked, this.#sessions, this.#context);
  }
}
