import type { HistorySettings } from '../../src/io/history/history-file.ts';
import { readKeys } from './own-key.ts';
import { combinedKeys, historyKeys } from './own-keys.ts';
import type { Settings } from './settings.ts';

/** Undefined: the history of keys is off. `isLight`: this is a light agent. */
export function resolveHistory(settings: Settings, isLight: boolean): HistorySettings | undefined {
  const key = 'grapevine.history';
  const hasBlock = settings.set.grapevine?.history !== undefined;
  if (!(combinedKeys.hasHistory.read(settings) ?? (hasBlock || settings.devMode))) return undefined;
  if (isLight) settings.warn(`${key} has no effect at a light agent: set it at the gateways`);
  const history = readKeys(historyKeys, settings);
  for (const prefix of history.excluded.filter(
    (each) => each === '' || each.startsWith('/') || each.endsWith('*'),
  ))
    settings.reject(
      `${key}.exclude`,
      `${key}.exclude has ${JSON.stringify(prefix)}`,
      'prefixes without a leading slash or a wildcard, such as "vault/"',
    );
  return { ...history, ageMsMax: Math.floor(history.ageMsMax) };
}
