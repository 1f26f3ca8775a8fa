import type { ReadView } from '../../src/state/store.ts';
import type { Metrics } from '../agent/metrics.ts';
import { copyRows, type CopyRow, type SharingPort } from '../routes/grapevine/sharing-port.ts';

export function addSharingMetrics(metrics: Metrics, view: ReadView, sharing: SharingPort): void {
  const add = (name: string, read: (copy: CopyRow) => number | null): void =>
    metrics.gauges(name, () =>
      copyRows(view, sharing).flatMap((copy) => {
        const value = read(copy);
        return value === null ? [] : { value, labels: { home: copy.Home, of: copy.Of, prefix: copy.Prefix } };
      }),
    );
  add('grapevine.copy.age_ms', ({ AgeMs }) => AgeMs);
  add('grapevine.copy.failing', ({ Problem }) => Number(Problem !== ''));
  add('grapevine.copy.rows', ({ Rows }) => Rows);
  add('grapevine.copy.bytes', ({ Bytes }) => Bytes);
  add('grapevine.copy.skipped', ({ Skipped }) => Skipped);
  add('grapevine.copy.budget_use', ({ BudgetUse }) => BudgetUse);
}
