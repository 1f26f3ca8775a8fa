import type { RequestListener } from 'node:http';
import type { AskOwnApi } from '../../compat/agent/watches/watches.ts';

/** Asks this gateway's own API, without a connection. */
export function ownApi(listener: RequestListener): AskOwnApi {
  return async (url, token, signal) => {
    const { inject } = await import('light-my-request');
    const headers = token === '' ? {} : { 'x-consul-token': token };
    const response = await inject(listener, { method: 'GET', url, headers, signal });
    const answered = Object.entries(response.headers).map(([name, value]) => [name, String(value)]);
    return { status: response.statusCode, headers: Object.fromEntries(answered), text: response.payload };
  };
}
