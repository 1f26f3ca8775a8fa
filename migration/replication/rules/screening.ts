import { nameCharsMax } from '../../../src/state/write-limits.ts';
import { keyOddities, type KeyOddity } from '../../consul/rules/key-rules.ts';

/** The flags that Consul's Go client puts on the keys of its Lock and Semaphore recipes. */
export const lockFlag = 0x2ddc_cbc0_58a5_0c18n;
export const semaphoreFlag = 0xe0f6_9a2b_aa41_4de0n;

export type KvFacts = {
  readonly key: string;
  readonly value: Uint8Array;
  readonly flags: bigint;
  /** The session that holds the key; empty when none does. */
  readonly session: string;
};

/** What the summary says of a key. */
export type KvRemark =
  | KeyOddity
  | 'held-lock'
  | 'semaphore-with-holders'
  | 'free-lock'
  | 'free-semaphore'
  | 'name-too-long'
  | 'value-too-large';

export type Screening = {
  /** False: the key is not copied, for a reason in `remarks`. */
  readonly copy: boolean;
  readonly remarks: readonly KvRemark[];
};

const mustStay: ReadonlySet<KvRemark> = new Set([
  'held-lock',
  'semaphore-with-holders',
  'name-too-long',
  'value-too-large',
  'not-utf8',
]);

/**
 * Decides whether a key can be copied. A held lock cannot: its session lives in the cluster that made it, and nobody could
 * release the copied lock.
 */
export function screenKv(entry: KvFacts, valueBytesMax: number): Screening {
  const remarks: KvRemark[] = [...keyOddities(entry.key)];
  if (entry.session !== '') remarks.push('held-lock');
  else if (entry.flags === lockFlag) remarks.push('free-lock');
  else if (entry.flags === semaphoreFlag) {
    remarks.push(namesHolders(entry.value) ? 'semaphore-with-holders' : 'free-semaphore');
  }
  if (entry.key.length > nameCharsMax) remarks.push('name-too-long');
  if (entry.value.length > valueBytesMax) remarks.push('value-too-large');
  return { copy: !remarks.some((remark) => mustStay.has(remark)), remarks };
}

/** A semaphore's `.lock` key has JSON: `{"Limit":n,"Holders":{session:true,…}}`. Older clients write an array. */
function namesHolders(value: Uint8Array): boolean {
  try {
    const parsed: unknown = JSON.parse(new TextDecoder().decode(value));
    if (typeof parsed !== 'object' || parsed === null || !('Holders' in parsed)) return false;
    const holders = parsed.Holders;
    return typeof holders === 'object' && holders !== null && Object.keys(holders).length > 0;
  } catch {
    return false;
  }
}
