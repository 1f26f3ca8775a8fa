import type { RequestListener } from 'node:http';
import { inject } from 'light-my-request';
import { z } from 'zod';
import { textType, type ApiRequest, type Reply } from '../wire/http.ts';

// Requests with `?dc=` of another datacenter are sent unchanged to one of its gateways, whose answer goes to the
// client. So, as in Consul, the indexes in the answer are those of that datacenter.

/** A forwarded request: what routes may look at, without the connection. */
const requestForm = z.object({
  method: z.enum(['GET', 'PUT', 'POST', 'DELETE']),
  url: z
    .string()
    .max(64 * 1024)
    .startsWith('/v1/'),
  headers: z.record(z.string().max(128), z.string().max(64 * 1024)),
  /** Base64. */
  body: z.string(),
});

const replyForm = z.object({
  status: z.number().int().min(100).max(599),
  headers: z.record(z.string().max(128), z.string().max(64 * 1024)),
  body: z.string(),
});

/** Request headers that are forwarded. */
const passedOn = ['cache-control', 'content-type', 'accept'] as const;

/** The secret of the token that requests without one have: the other gateway must not give them its own default one. */
const anonymousSecret = 'anonymous';

/** Response headers that are not forwarded: they belong to one connection, or this gateway sets them itself. */
const ownHeaders: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'transfer-encoding',
  'content-length',
  'content-type',
  'content-encoding',
  'date',
  'vary',
  'x-consul-default-acl-policy',
]);

export function packRequest(request: ApiRequest): Uint8Array {
  const headers: Record<string, string> = {};
  for (const name of passedOn) {
    const value = request.header(name);
    if (value !== undefined) headers[name] = value;
  }
  // The token that the request has here counts there, too: none, this gateway's default one, or that of the client.
  headers['x-consul-token'] = request.token || anonymousSecret;
  const { raw } = request.query;
  const url = encodeURI(request.path).replace(/[?#]/g, encodeURIComponent) + (raw === '' ? '' : `?${raw}`);
  const body = Buffer.from(request.body).toString('base64');
  return Buffer.from(JSON.stringify({ method: request.method, url, headers, body }));
}

/** Answers a request that another datacenter forwarded, as if it had come over HTTP. */
export async function serveForwarded(raw: Uint8Array, listener: RequestListener): Promise<Uint8Array> {
  const { method, url, headers, body } = requestForm.parse(JSON.parse(Buffer.from(raw).toString('utf8')));
  const response = await inject(listener, {
    method,
    url,
    headers,
    ...(method === 'GET' ? {} : { payload: Buffer.from(body, 'base64') }),
  });
  const answered: Record<string, string> = {};
  for (const [name, value] of Object.entries(response.headers)) {
    if (value !== undefined) answered[name] = Array.isArray(value) ? value.join(', ') : String(value);
  }
  const { statusCode: status, rawPayload } = response;
  return Buffer.from(JSON.stringify({ status, headers: answered, body: rawPayload.toString('base64') }));
}

/** @throws when it is malformed */
export function unpackReply(raw: Uint8Array): Reply {
  const { status, headers, body } = replyForm.parse(JSON.parse(Buffer.from(raw).toString('utf8')));
  const contentType = headers['content-type'];
  const passed = Object.entries(headers).filter(([name]) => !ownHeaders.has(name));
  return {
    kind: 'reply',
    status,
    body: Buffer.from(body, 'base64'),
    contentType: contentType ?? (body === '' ? undefined : textType),
    headers: Object.fromEntries(passed.map(([name, value]) => [canonicalName(name), value])),
  };
}

/** Writes a header name with capitals, as Go does, because some clients compare names with case. */
function canonicalName(name: string): string {
  return name.replace(/(^|-)([a-z])/g, (_, dash: string, letter: string) => dash + letter.toUpperCase());
}
