import type { HistorySettings } from '../../src/io/history/history-file.ts';
import { parseSize } from './resolve-quotas.ts';
import type { Settings } from './settings.ts';

const bytesMin = 1_000_000;

/** Undefined: the history of keys is off. `isLight`: this is a light agent. */
export function resolveHistory(settings: Settings, isLight: boolean): HistorySettings | undefined {
  const key = 'grapevine.history';
  const given = settings.set.grapevine?.history;
  if (!(given?.enabled ?? (given !== undefined || settings.devMode))) return undefined;
  if (isLight) settings.warn(`${key} has no effect at a light agent: set it at the gateways`);
  // With -dev the history is in memory.
  const {
    max_age: age,
    max_bytes: size = settings.devMode ? '16MiB' : '256MiB',
    exclude = ['vault/'],
  } = given ?? {};
  const [ageMsMax, bytesMax] = [
    Math.floor(settings.durationMs(`${key}.max_age`, age, 7 * 86_400_000)),
    parseSize(size),
  ];
  if (ageMsMax < 1000)
    settings.reject(
      `${key}.max_age`,
      `${key}.max_age is ${JSON.stringify(age)}`,
      '"1s" or more, such as "168h"',
    );
  if (!(bytesMax >= bytesMin))
    settings.reject(
      `${key}.max_bytes`,
      `${key}.max_bytes is ${JSON.stringify(size)}`,
      '"1MB" or more, such as "256MiB"',
    );
  for (const prefix of exclude.filter((each) => each === '' || each.startsWith('/') || each.endsWith('*')))
    settings.reject(
      `${key}.exclude`,
      `${key}.exclude has ${JSON.stringify(prefix)}`,
      'prefixes without a leading slash or a wildcard, such as "vault/"',
    );
  return { ageMsMax, bytesMax, excluded: exclude };
}
