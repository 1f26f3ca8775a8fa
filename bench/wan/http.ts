import { Agent, request as httpRequest } from 'node:http';
import type { Server } from './region-orders.ts';

// Requests by node:http. `fetch` costs several times as much, and some of these requests take less than a millisecond.

export interface HttpRequest {
  readonly method?: 'GET' | 'PUT' | 'POST' | 'DELETE';
  readonly path: string;
  readonly body?: string;
  readonly signal?: AbortSignal;
}

export interface HttpResponse {
  readonly status: number;
  readonly body: string;
  /** X-Consul-Index; '0' where there is none. */
  readonly index: string;
}

const agent = new Agent({ keepAlive: true });

/** Milliseconds of the clock that all processes of this machine share. */
export function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** For etcd, the request of its HTTP API that reads or writes the same key. `?stale` becomes a serializable read. */
export function inApiOf({ isEtcd }: Server, asked: HttpRequest): HttpRequest {
  const [, name, query = ''] = (isEtcd && /^\/v1\/kv\/([^?]*)(.*)/.exec(asked.path)) ?? [];
  if (name === undefined) return asked;
  const [verb, fields] =
    asked.method === 'PUT'
      ? ['put', { value: btoa(asked.body ?? '') }]
      : ['range', { serializable: query.includes('stale') }];
  return {
    ...asked,
    method: 'POST',
    path: `/v3/kv/${verb}`,
    body: JSON.stringify({ key: btoa(name), ...fields }),
  };
}

export function request(server: Server, asked: HttpRequest): Promise<HttpResponse> {
  const { method, path, body, signal } = inApiOf(server, asked);
  return new Promise((resolve, reject) => {
    const sent = httpRequest(
      {
        agent,
        host: server.host,
        port: server.port,
        path,
        method: method ?? 'GET',
        ...(signal === undefined ? {} : { signal }),
      },
      (response) => {
        let text = '';
        response.setEncoding('utf8');
        response.on('data', (part: string) => (text += part));
        response.once('error', reject);
        response.once('end', () => {
          const index = String(response.headers['x-consul-index'] ?? '0');
          resolve({ status: response.statusCode ?? 0, body: text, index });
        });
      },
    );
    sent.once('error', reject);
    sent.end(method === 'PUT' || method === 'POST' ? (body ?? '') : undefined);
  });
}
