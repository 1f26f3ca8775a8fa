import type { AskOwnApi } from '../../compat/agent/watches/watches.ts';
import type { Serve } from '../../compat/http/exchange.ts';
import { serveInProcess } from '../../compat/http/in-process.ts';

/** Asks this gateway's own API, without a connection. */
export function ownApi(serve: Serve): AskOwnApi {
  return async (url, token, signal) => {
    const headers = token === '' ? {} : { 'x-consul-token': token };
    const { body, ...head } = await serveInProcess(serve, { method: 'GET', url, headers, signal });
    return { ...head, text: body.toString() };
  };
}
