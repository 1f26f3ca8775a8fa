import type { Quota } from '../../src/state/space.ts';
import type { Settings } from './settings.ts';
import { combinedKeys } from './own-keys.ts';
import { parseSize } from './own-key.ts';

/** Each write of a key is compared with all of them. */
const quotasMax = 256;

export function resolveQuotas(settings: Settings): readonly Quota[] {
  const key = 'grapevine.quotas';
  const given = combinedKeys.quotas.read(settings);
  if (given.length > quotasMax)
    settings.reject(key, `${key} holds ${given.length} quotas`, `up to ${quotasMax}`);
  return given.map(({ prefix, max_bytes: size = '' }, at) => {
    const bytesMax = parseSize(size);
    if (prefix === undefined || prefix.startsWith('/'))
      settings.reject(
        key,
        `${key}[${at}] needs a prefix without a leading slash`,
        '"app/", or "" for all keys',
      );
    else if (given.findIndex((each) => each.prefix === prefix) < at)
      settings.reject(key, `${key}[${at}]: the prefix ${JSON.stringify(prefix)} has a quota already`);
    if (!(bytesMax >= 1))
      settings.reject(
        key,
        `${key}[${at}].max_bytes is ${JSON.stringify(size)}`,
        'a size such as "500MiB" or "1GiB"',
      );
    return { prefix: prefix ?? '', bytesMax };
  });
}
