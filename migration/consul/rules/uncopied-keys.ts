import { nameCharsMax } from '../../../src/state/write-limits.ts';
import { hasTrueName } from './key-rules.ts';

/** The largest value that a live migration copies. Consul's default `kv_max_value_size` is 32 times smaller. */
export const copiedValueBytesMax = 16 * 1024 * 1024;

export const uncopiedReasons = ['value-too-large', 'not-utf8', 'unnameable', 'name-too-long'] as const;

/** A key that Consul has and that cannot be copied. It stays at Consul, and reverse replication never touches it. */
export interface UncopiedKey {
  readonly key: string;
  readonly why: (typeof uncopiedReasons)[number];
}

/** How many keys cannot be copied, and the first few. */
export interface UncopiedKeys {
  readonly count: number;
  readonly some: readonly UncopiedKey[];
}

const shownMax = 5;

/** Undefined: the key can be copied. */
export function uncopiedKey(key: string, valueBytes: number): UncopiedKey | undefined {
  if (!hasTrueName(key)) return { key, why: 'not-utf8' };
  if (key.length > nameCharsMax) return { key, why: 'name-too-long' };
  return valueBytes > copiedValueBytesMax ? { key, why: 'value-too-large' } : undefined;
}

/** Counts each name once. */
export function countUncopied(keys: readonly UncopiedKey[]): UncopiedKeys {
  const distinct = [...new Map(keys.map((each) => [each.key, each])).values()];
  return { count: distinct.length, some: distinct.slice(0, shownMax) };
}

/** Adds up what several gateways found, each among its own keys. */
export function sumUncopied(parts: readonly UncopiedKeys[]): UncopiedKeys {
  return {
    count: parts.reduce((sum, { count }) => sum + count, 0),
    some: parts.flatMap(({ some }) => some).slice(0, shownMax),
  };
}

const reasonTexts: Readonly<Record<UncopiedKey['why'], string>> = {
  'value-too-large': `its value is larger than ${copiedValueBytesMax / 1024 / 1024} MiB`,
  'not-utf8': 'its name is not UTF-8, or contains U+FFFD',
  'name-too-long': `its name has more than ${nameCharsMax} characters`,
  unnameable: 'Consul refuses requests for this name',
};

/** Shortens a name that is too long to be copied. */
export function shownName(name: string): string {
  return name.length > nameCharsMax ? `${name.slice(0, 100)}…` : name;
}

/** `2 keys at Consul cannot be copied: "a" (its value is …), "b" (…)` */
export function uncopiedText({ count, some }: UncopiedKeys): string {
  const named = some.map(({ key, why }) => `${JSON.stringify(shownName(key))} (${reasonTexts[why]})`);
  const more = count > some.length && some.length > 0 ? ` and ${count - some.length} more` : '';
  const head = `${count} ${count === 1 ? 'key' : 'keys'} at Consul cannot be copied`;
  return named.length === 0 ? head : `${head}: ${named.join(', ')}${more}`;
}
