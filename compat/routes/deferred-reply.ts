import { failure, type DeferredReply, type Reply } from '../wire/http.ts';
import { unansweredHeaders } from '../wire/query-meta.ts';

export { unansweredHeaders };

/**
 * A reply that is sent only after the dispatcher's check of `?dc=`, which comes before plain replies are sent and
 * after the route has run. For errors that Consul reports after it has looked at the datacenter.
 */
export function deferredReply(reply: Reply): DeferredReply {
  return { kind: 'deferred', reply: Promise.resolve(reply) };
}

/** A read that Consul's server refuses. Consul's agent then sends the headers of a response with the error. */
export function failedRead(status: number, message: string): DeferredReply {
  return deferredReply({ ...failure(status, message), headers: unansweredHeaders });
}
