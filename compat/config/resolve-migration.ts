import type { MigrationConfig } from './agent-config.ts';
import { showValue } from './problems.ts';
import type { Settings } from './settings.ts';
import { readKeys } from './own-key.ts';
import { combinedKeys, migrationKeys, sourceKeys } from './own-keys.ts';

const sourcesMax = 16;

/** Settings for the migration from Consul. */
export function resolveMigration(settings: Settings): MigrationConfig {
  const set = settings.set.migration ?? {};
  const sources = resolveSources(settings, combinedKeys.source.read(settings));
  if (sources.length === 0 && Object.keys(set).some((key) => key !== 'source')) {
    settings.warn('migration has settings, and no source: nothing is migrated');
  }
  if (set.token !== undefined && set.token_file !== undefined) {
    settings.reject('migration.token_file', 'migration.token and migration.token_file: name one of them');
  }
  if ((set.cert_file === undefined) !== (set.key_file === undefined)) {
    settings.reject('migration.cert_file', 'migration.cert_file and migration.key_file come together');
  }
  return { sources, ...readKeys(sourceKeys, settings), ...readKeys(migrationKeys, settings) };
}

function resolveSources(
  settings: Settings,
  given: string | readonly string[] | undefined,
): readonly string[] {
  const key = 'migration.source';
  const found = (typeof given === 'string' ? [given] : (given ?? []))
    .flatMap((each) => each.split(/[\s,]+/))
    .filter((each) => each !== '');
  if (found.length > sourcesMax) {
    settings.reject(key, `${key} names ${found.length} addresses`, `up to ${sourcesMax}`);
    return [];
  }
  for (const each of found) {
    if (isAddress(each)) continue;
    settings.reject(
      key,
      `${key}: ${showValue(each)} is no address`,
      'host:port, http://…, https://… or unix://…, without credentials',
    );
  }
  return [...new Set(found)];
}

function isAddress(text: string): boolean {
  if (text.startsWith('unix://')) return text.length > 'unix://'.length;
  const whole = /^[a-z][a-z0-9+.-]*:\/\//i.test(text) ? text : `http://${text}`;
  if (!URL.canParse(whole)) return false;
  const { protocol, username, password, hostname } = new URL(whole);
  return /^https?:$/.test(protocol) && username === '' && password === '' && hostname !== '';
}
