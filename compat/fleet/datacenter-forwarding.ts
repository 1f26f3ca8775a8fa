import { z } from 'zod';
import { nodeHeader, textType, type ApiRequest, type Reply } from '../wire/http.ts';
import { encodePath } from '../wire/key-path.ts';

// Requests with `?dc=` of another datacenter are sent unchanged to one of its gateways, whose response goes to the
// client. So, as in Consul, the indexes in the response are those of that datacenter.

export const responseBytesMax = 64 * 1024 * 1024;

const replyForm = z.object({
  status: z.number().int().min(100).max(599),
  headers: z.record(z.string().max(128), z.string().max(64 * 1024)),
  body: z.string(),
  /** Set if the body has this length, and is to be fetched in parts. */
  bytes: z.int().min(0).max(responseBytesMax).optional(),
});

/** Request headers that are forwarded. */
const forwardedHeaders = ['cache-control', 'content-type', 'accept'] as const;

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

/** `ownNode`: the name of this gateway. */
export function packRequest(request: ApiRequest, ownNode: string, id?: string): Uint8Array {
  const headers: Record<string, string> = {};
  for (const name of forwardedHeaders) {
    const value = request.header(name);
    if (value !== undefined) headers[name] = value;
  }
  // The token that the request has at this gateway also counts in the other datacenter: none, this gateway's default one, or that of the
  // client.
  headers['x-consul-token'] = request.token || anonymousSecret;
  // Otherwise `_agent` would be the other gateway, and all clients would prefer the instances near that one. A light
  // agent's name is not sent, because another host may have it in that datacenter.
  if (request.method === 'GET') headers[nodeHeader] = encodeURIComponent(ownNode);
  const { raw } = request.query;
  const url = encodePath(request.path) + (raw === '' ? '' : `?${raw}`);
  const body = Buffer.from(request.body).toString('base64');
  return Buffer.from(JSON.stringify({ id, method: request.method, url, headers, body }));
}

/** @throws when it is malformed */
export function unpackReply(raw: Uint8Array): Reply & { readonly bytes?: number } {
  const { status, headers, body, bytes } = replyForm.parse(JSON.parse(Buffer.from(raw).toString('utf8')));
  const contentType = headers['content-type'];
  const passed = Object.entries(headers).filter(([name]) => !ownHeaders.has(name));
  return {
    kind: 'reply',
    status,
    ...(bytes !== undefined && { bytes }),
    body: Buffer.from(body, 'base64'),
    contentType: contentType ?? (body === '' ? undefined : textType),
    headers: Object.fromEntries(passed.map(([name, value]) => [canonicalName(name), value])),
  };
}

/** Writes a header name with capitals, as Go does, because some clients compare names with case. */
function canonicalName(name: string): string {
  return name.replace(/(^|-)([a-z])/g, (_, dash: string, letter: string) => dash + letter.toUpperCase());
}
