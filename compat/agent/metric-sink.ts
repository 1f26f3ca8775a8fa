import type { MetricLabels } from './metric-series.ts';

/** A series of values for a collector, which does the statistics itself. */
export interface PushedSeries {
  readonly kind: 'gauge' | 'counter' | 'sample';
  /** With its prefix, and without this machine's name. */
  readonly name: string;
  /** The same, for gauges with this machine's name where Consul adds it. */
  readonly hostName: string;
  readonly labels: MetricLabels;
}

/** Takes what a counter has risen by, the value of a gauge, or the milliseconds of a sample. */
export type SendValue = (value: number) => void;

/** Returns how to pass the values of a series on to the collectors of `telemetry` in the configuration. */
export type MetricSink = (series: PushedSeries) => SendValue;
