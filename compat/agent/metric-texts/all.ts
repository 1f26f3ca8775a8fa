import { consulTexts, differingTexts } from './consul.ts';
import { fleetTexts, gossipTexts } from './fleet.ts';
import { gatewayTexts } from './gateway.ts';
import { migrationTexts } from './migration.ts';
import type { MetricText, MetricTexts } from './text.ts';

const all: MetricTexts = {
  ...consulTexts,
  ...differingTexts,
  ...gatewayTexts,
  ...fleetTexts,
  ...gossipTexts,
  ...migrationTexts,
};

export function metricText(name: string): MetricText | undefined {
  return Object.hasOwn(all, name) ? all[name] : undefined;
}

export function metricNames(): readonly string[] {
  return Object.keys(all);
}
