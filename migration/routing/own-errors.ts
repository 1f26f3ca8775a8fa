import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import type { Reply } from '../../compat/wire/http.ts';
import type { Routed } from './asked.ts';

/**
 * Calls `count` if the client gets an error that this gateway made, such as "Consul did not respond". An error that Consul made
 * does not count, because the client would have got it without the gateway, too.
 */
export function watchForOwnError(routed: Routed, count: () => void): void {
  const look = (reply: Reply | ProxiedReply): void => {
    const isOwn = 'kind' in reply ? reply.isForwarded !== true : reply.isOwn === true;
    if (isOwn && (reply.status >= 500 || reply.status === 429)) count();
  };
  if (routed?.kind === 'reply') look(routed);
  // A promise that rejects is a defect, which the client gets as a 500.
  else if (routed?.kind === 'deferred' || routed?.kind === 'proxied') routed.reply.then(look, count);
}
