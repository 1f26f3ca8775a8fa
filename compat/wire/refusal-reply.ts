import type { Refusal } from '../../src/state/refusal.ts';
import { failure, type Reply } from './http.ts';
import { noSpaceText } from '../../src/state/space.ts';

/**
 * The answer to a refused command. If this gateway may not write the key now, the answer is a 500 that starts with
 * `No cluster leader`. Clients retry after that; a 503 would make Go's lock client give up its lock at once.
 */
export function refusalReply(refusal: Refusal): Reply {
  if (refusal.kind === 'refused')
    return failure(refusal.message.startsWith(noSpaceText) ? 507 : refusal.status, refusal.message);
  return failure(500, notOwnedText(refusal));
}

/** Consul's text for a body above a limit. `setting`: the key of Consul's configuration for that limit. */
export function bodyTooLarge(bytes: number, bytesMax: number, setting?: string): Reply {
  const text = `Request body(${bytes} bytes) too large, max size: ${bytesMax} bytes.`;
  const see = ` See https://developer.hashicorp.com/docs/agent/config/config-files#${setting}.`;
  return failure(413, setting === undefined ? text : text + see);
}

export function notOwnedText(refusal: Extract<Refusal, { kind: 'not-owned' }>): string {
  const owner = refusal.owner === '' ? 'nobody' : refusal.owner;
  return `No cluster leader: zone ${JSON.stringify(refusal.zone)} is owned by ${owner} (${refusal.reason})`;
}
