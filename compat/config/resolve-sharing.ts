import { defaultBudgets, type Budget, type BudgetSettings } from '../../src/sharing/budgets.ts';
import type { Settings } from './settings.ts';

/** The budgets for copies of other datacenters. */
export function resolveSharing(settings: Settings): BudgetSettings {
  const budget = (name: keyof BudgetSettings): Budget => {
    const set = settings.set.sharing?.[name] ?? {};
    const limit = (key: keyof typeof set, field: keyof Budget): number =>
      settings.within(`sharing.${name}.${key}`, set[key], {
        min: 1,
        max: 2 ** 40,
        byDefault: defaultBudgets[name][field],
      });
    return {
      rows: limit('max_rows', 'rows'),
      bytes: limit('max_bytes', 'bytes'),
      rowsPerSecond: limit('rows_per_second', 'rowsPerSecond'),
      bytesPerSecond: limit('bytes_per_second', 'bytesPerSecond'),
    };
  };
  return { per_home: budget('per_home'), all_homes: budget('all_homes'), acl: budget('acl') };
}
