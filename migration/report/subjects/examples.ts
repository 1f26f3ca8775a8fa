import { unescape } from 'node:querystring';
import type { Asker } from '../../../compat/wire/response-counts.ts';
import { firstSegment } from '../rules/redactor.ts';
import type { Example } from './subject-model.ts';

// One request that stands for a subject's outcome. A URL can hold tokens and session IDs, so only its endpoint is kept, and the
// key or service that it names.

export const nameLengthMax = 128;

/** The segment after `query` is a name. */
const endpoint =
  /^\/v1\/(?:(?:acl|agent(?:\/service|\/check)?|catalog|health|session|status|operator|event|coordinate)\/)?[a-z-]{1,20}(?=[/?]|$)/;
const agentService = /^\/v1\/agent\/service\/(?!register|deregister|maintenance)/;

export function exampleOf({ method, url, key, service, failedWrite }: Asker): Example | undefined {
  const name = failedWrite?.key ?? unescape(key ?? service ?? '');
  if (url === undefined && name === '') return undefined;
  const path =
    url === undefined || !agentService.test(url) ? endpoint.exec(url ?? '')?.[0] : '/v1/agent/service';
  const request = url === undefined ? 'DNS' : copyOf(`${method} ${path ?? '/v1/…'}`.slice(0, nameLengthMax));
  if (name === '') return { request };
  return {
    request,
    of: (failedWrite ?? key) === undefined ? 'service' : 'key',
    name: copyOf(name.slice(0, nameLengthMax)),
  };
}

/** `GET /v1/kv, key app/…`. A key's first segment is in clear in every report. */
export function exampleText(
  { request, of, name = '' }: Example,
  mayName: (of: 'key' | 'service', name: string) => boolean,
): string {
  if (of === undefined) return request;
  // Other permissions may apply to the whole of a name that was cut.
  if (name.length < nameLengthMax && mayName(of, name)) return `${request}, ${of} ${name}`;
  return `${request}, ${of} ${of === 'key' ? firstSegment(name) : ''}…`;
}

/** A part of a string keeps the whole string in memory, which here is the head of a request. */
export function copyOf(text: string): string {
  return Buffer.from(text).toString();
}
