import { hash } from 'node:crypto';
import { z } from 'zod';
import { parseJson } from '../../../compat/wire/go-json.ts';
import { gatewayKey } from './gateway-keys.ts';

/**
 * Says which of Consul's writes the gateways had received at a cutover. The copier stores it at Consul during the write pause, where
 * every later owner of the keys finds it. No pause stops a client that writes directly, so a write can be older than the cutover and
 * still unseen:
 *
 *     index 100   the pass begins      everything up to here is copied: `through`
 *     index 110   PUT a, by a gateway  copied, and listed in `later`
 *     index 120   PUT b, directly      unseen: reverse replication must not overwrite it
 *     index 130   the term key rises
 */
export interface CopiedMark {
  /** The step of the rule before its cutover. */
  readonly step: number;
  readonly through: number;
  /** `versionTag` of each copied key with a higher index. */
  readonly later: ReadonlySet<string>;
}

const tagLength = 8;
/** With more, the mark would exceed Consul's default `kv_max_value_size`. */
export const laterMax = 60_000;

const shape = z.object({ step: z.int(), through: z.int(), later: z.string() });

export function copiedMarkKey(prefix: string): string {
  // Not every prefix can be part of a URL.
  return gatewayKey.copied(hash('sha256', prefix).slice(0, 16));
}

export function versionTag(key: string, index: number): string {
  return hash('sha256', `${index} ${key}`, 'base64').slice(0, tagLength);
}

export function wasCopied({ through, later }: CopiedMark, key: string, index: number): boolean {
  return index <= through || later.has(versionTag(key, index));
}

export function encodeCopiedMark({ step, through, later }: CopiedMark): string {
  return JSON.stringify({ step, through, later: [...later].join('') });
}

/** Undefined: there is no mark, as in a migration that release 0.4 has cut over. */
export function decodeCopiedMark(text: string): CopiedMark | undefined {
  const json = parseJson(text);
  const mark = json.ok ? shape.safeParse(json.value).data : undefined;
  return mark && { ...mark, later: new Set(mark.later.match(new RegExp(`.{${tagLength}}`, 'g'))) };
}
