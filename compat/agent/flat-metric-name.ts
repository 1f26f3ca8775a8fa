import type { MetricLabels } from './metric-series.ts';

/** A metric's name for formats without labels: the values of its labels follow, each after a dot. */
export function flatMetricName(name: string, labels: MetricLabels): string {
  let flat = name;
  for (const value of Object.values(labels)) flat += `.${value}`;
  return /[ :]/.test(flat) ? flat.replaceAll(/[ :]/g, '_') : flat;
}
