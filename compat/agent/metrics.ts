import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import type { JsonObject, JsonValue } from '../wire/go-json.ts';
import { flatMetricName } from './flat-metric-name.ts';
import { Counter, Timings, type MetricLabels } from './metric-series.ts';
import type { MetricsPort } from './agent-port.ts';
import type { MetricSink, SendValue } from './metric-sink.ts';
import { metricText } from './metric-texts/all.ts';
import { prometheusText } from './prometheus-text.ts';

/**
 * Selects the metrics that are shown (`telemetry.prefix_filter`, `telemetry.filter_default`). The longest matching
 * prefix decides.
 */
export interface MetricFilter {
  readonly allowedPrefixes: readonly string[];
  readonly blockedPrefixes: readonly string[];
  readonly filterDefault: boolean;
}

export interface MetricsOptions {
  /** `telemetry.metrics_prefix`. */
  readonly prefix: string;
  /**
   * Host name that is added to the names of gauges in the JSON format, as in Consul. Left out with
   * `telemetry.disable_hostname`.
   */
  readonly hostname?: string | undefined;
  /** `telemetry.prometheus_retention_time`; 0 disables the Prometheus format. */
  readonly prometheusRetentionMs: number;
  readonly wallMs: () => number;
  /** Returns the current filter, which a reload may have changed. Default: all metrics are shown. */
  readonly filter?: () => MetricFilter;
  /** Metrics of the process from Node (`process_…`, `nodejs_…`), in Prometheus' text format. */
  readonly processMetrics?: () => Promise<string>;
  /** Gets every value that the filter selects: samples at once, the others when `push` is called. */
  readonly sink?: MetricSink | undefined;
}

/** Length of an interval of Consul's in-memory metrics. */
export const intervalMs = 10_000;

/** Prefix of Grapevine's own metrics. It is not replaced by `telemetry.metrics_prefix`. */
const ownPrefix = 'grapevine.';

export interface GaugeValue {
  readonly labels: MetricLabels;
  readonly value: number;
}

/** The number and the total time of requests that have ended. */
export interface Durations {
  readonly labels: MetricLabels;
  count: number;
  sumMs: number;
}

/** A counter whose value is read from elsewhere once per interval. */
interface Followed {
  readonly counter: Counter;
  readonly read: () => number;
}

/**
 * The metrics of this gateway, in Consul's two formats: JSON for the last complete interval, and Prometheus. Names
 * are given with dots and without the prefix (`kvs.apply`). Each part gets its counters once and adds to them;
 * everything else happens in `tick`, every ten seconds, and when metrics are read.
 */
export class Metrics implements MetricsPort {
  readonly #options: MetricsOptions;
  readonly #counters = new Map<string, Counter[]>();
  readonly #timings = new Map<string, Timings[]>();
  readonly #durations = new Map<string, Durations[]>();
  readonly #gauges = new Map<string, (() => readonly GaugeValue[])[]>();
  readonly #followed: Followed[] = [];
  #startMs: number;
  #lastStartMs: number | undefined;

  constructor(options: MetricsOptions) {
    this.#options = options;
    this.#startMs = intervalStart(options.wallMs());
  }

  /** Whether collectors get the values. */
  get isPushed(): boolean {
    return this.#options.sink !== undefined;
  }

  /** Whether Prometheus can read the values. */
  get isScraped(): boolean {
    return this.#options.prometheusRetentionMs > 0;
  }

  /** Creates a counter. Counters of the same name need different labels. */
  counter(name: string, labels: MetricLabels = {}): Counter {
    const counter = new Counter(labels);
    into(this.#counters, name, counter);
    return counter;
  }

  timings(name: string, labels: MetricLabels = {}): Timings {
    const timings = new Timings(labels, this.sender('sample', name, labels));
    into(this.#timings, name, timings);
    return timings;
  }

  /**
   * Gives Prometheus the `_count` and `_sum` of what is a summary in Consul and a counter in Grapevine. Quantiles would have the
   * counter's name.
   */
  durations(name: string, labels: MetricLabels = {}): Durations {
    const durations = { labels, count: 0, sumMs: 0 };
    into(this.#durations, name, durations);
    return durations;
  }

  /** Adds a counter that is kept elsewhere. `read` returns its total since the start of the process. */
  follow(name: string, read: () => number, labels: MetricLabels = {}): void {
    this.#followed.push({ counter: this.counter(name, labels), read });
  }

  /** Adds a value that is read on demand. */
  gauge(name: string, read: () => number, labels: MetricLabels = {}): void {
    this.gauges(name, () => [{ labels, value: read() }]);
  }

  /** Adds a changing set of values with one name and different labels. */
  gauges(name: string, read: () => readonly GaugeValue[]): void {
    into(this.#gauges, name, read);
  }

  /**
   * Returns how to send values to the collectors alone; undefined where there is none. A hot path keeps the result, so that the name
   * is formatted once, and filtered once for each configuration.
   */
  sender(kind: 'counter' | 'sample', name: string, labels: MetricLabels = {}): SendValue | undefined {
    const fullName = this.#fullName(name);
    const send = this.#options.sink?.({ kind, name: fullName, hostName: fullName, labels });
    if (send === undefined) return undefined;
    let [judgedBy, isSelected]: [MetricFilter | undefined, boolean] = [undefined, true];
    return (value) => {
      const filter = this.#options.filter?.();
      if (filter !== judgedBy) [judgedBy, isSelected] = [filter, this.#isShown(fullName)];
      if (isSelected) send(value);
    };
  }

  /** Sends the collectors all gauges, and what was counted since the last call. */
  push(): void {
    const { sink } = this.#options;
    if (sink === undefined) return;
    this.#follow();
    for (const [name, gauges] of this.#shown(this.#gauges)) {
      const hostName = this.#withHostname(name);
      for (const { value, labels } of gauges.flatMap((read) => read())) {
        sink({ kind: 'gauge', name, hostName, labels })(value);
      }
    }
    for (const [name, counters] of this.#shown(this.#counters)) {
      for (const counter of counters) {
        const value = counter.take();
        if (value > 0 && !counter.isSampled) {
          sink({ kind: 'counter', name, hostName: name, labels: counter.labels })(value);
        }
      }
    }
  }

  #follow(): void {
    for (const { counter, read } of this.#followed) counter.total = read();
  }

  /** Call this every ten seconds. Ends the interval when its time is over. */
  tick(): void {
    this.#follow();
    const start = intervalStart(this.#options.wallMs());
    if (start === this.#startMs) return;
    const series = [...this.#counters.values(), ...this.#timings.values()].flat();
    for (const one of series) one.roll();
    // After a gap without ticks, the last complete interval was empty.
    if (start > this.#startMs + intervalMs) for (const one of series) one.roll();
    this.#lastStartMs = start - intervalMs;
    this.#startMs = start;
  }

  snapshot(): JsonValue {
    return this.#interval();
  }

  /** The same values as `snapshot`, a line each, as Consul prints them at SIGUSR1. */
  text(): string {
    const { Timestamp, Gauges, Counters, Samples } = this.#interval();
    const line = (kind: string, row: JsonObject, value: string): string =>
      `[${Timestamp}][${kind}] '${flatMetricName(row['Name'] as string, row['Labels'] as MetricLabels)}': ${value}\n`;
    return [
      ...Gauges.map((row) => line('G', row, decimal(row['Value']))),
      ...Counters.map((row) => line('C', row, aggregateText(row))),
      ...Samples.map((row) => line('S', row, aggregateText(row))),
    ].join('');
  }

  #interval() {
    this.tick();
    // As in Consul: the last complete interval, or the current one before the first is complete.
    const running = this.#lastStartMs === undefined;
    return {
      Timestamp: goTimestamp(this.#lastStartMs ?? this.#startMs),
      Gauges: this.#gaugeRows(),
      Points: [],
      Counters: this.#rows(this.#counters, running),
      Samples: this.#rows(this.#timings, running),
    };
  }

  prometheus(): Promise<{ readonly contentType: string; readonly body: string }> | undefined {
    return this.isScraped ? this.#renderPrometheus() : undefined;
  }

  async #renderPrometheus(): Promise<{ readonly contentType: string; readonly body: string }> {
    this.tick();
    const running = this.#lastStartMs === undefined;
    const texts = [
      ...this.#shown(this.#gauges).map(([name, gauges, help]) =>
        prometheusText(
          { name, help, type: 'gauge' },
          gauges.flatMap((read) => read()),
        ),
      ),
      ...this.#shown(this.#counters).map(([name, counters, help]) =>
        prometheusText(
          { name, help, type: 'counter' },
          // Grapevine's own counters are shown from 0, so that their first increase is visible.
          counters
            .filter(({ total }) => total > 0 || name.startsWith(ownPrefix))
            .map(({ labels, total }) => ({ labels, value: total })),
        ),
      ),
      ...this.#shown(this.#durations).flatMap(([name, all]) => [
        prometheusText(
          { name: `${name}_count`, help: 'Requests that have ended.', type: 'counter' },
          all.map(({ labels, count }) => ({ labels, value: count })),
        ),
        prometheusText(
          { name: `${name}_sum`, help: 'How long those requests took, in milliseconds.', type: 'counter' },
          all.map(({ labels, sumMs }) => ({ labels, value: sumMs })),
        ),
      ]),
      ...this.#shown(this.#timings).map(([name, timings, help]) =>
        prometheusText(
          { name, help, type: 'summary' },
          timings.flatMap((one) => summaryValues(one, running)),
        ),
      ),
    ];
    const process = (await this.#options.processMetrics?.()) ?? '';
    return { contentType: 'text/plain; version=0.0.4; charset=utf-8', body: texts.join('') + process };
  }

  #gaugeRows(): readonly JsonObject[] {
    return this.#shown(this.#gauges).flatMap(([name, series]) =>
      series
        .flatMap((read) => read())
        .map(({ labels, value }) => ({
          Name: this.#withHostname(name),
          Value: value,
          Labels: labels,
        })),
    );
  }

  #rows<T extends Counter | Timings>(
    series: ReadonlyMap<string, readonly T[]>,
    running: boolean,
  ): readonly JsonObject[] {
    return this.#shown(series).flatMap(([name, ones]) =>
      ones.map((one) => one.render(name, running, intervalMs)).filter((row) => row !== undefined),
    );
  }

  /** The metrics that the filter selects, with full names and what they say, sorted by names. */
  #shown<T>(
    series: ReadonlyMap<string, readonly T[]>,
  ): readonly (readonly [name: string, series: readonly T[], help: string])[] {
    return [...series]
      .map(([name, ones]) => [this.#fullName(name), ones, metricText(name)?.help ?? name] as const)
      .filter(([name]) => this.#isShown(name))
      .toSorted(([a], [b]) => compareUtf8(a, b));
  }

  #isShown(fullName: string): boolean {
    const filter = this.#options.filter?.();
    return filter === undefined || isShown(fullName, filter);
  }

  /** As Consul names a gauge: this machine follows the prefix, which may have dots itself. */
  #withHostname(fullName: string): string {
    const { hostname, prefix } = this.#options;
    if (hostname === undefined) return fullName;
    const start = fullName.startsWith(ownPrefix) ? ownPrefix : `${prefix}.`;
    return `${start}${hostname}.${fullName.slice(start.length)}`;
  }

  #fullName(name: string): string {
    return name.startsWith(ownPrefix) ? name : `${this.#options.prefix}.${name}`;
  }
}

function into<T>(series: Map<string, T[]>, name: string, one: T): void {
  const ones = series.get(name);
  if (ones === undefined) series.set(name, [one]);
  else ones.push(one);
}

function isShown(name: string, { allowedPrefixes, blockedPrefixes, filterDefault }: MetricFilter): boolean {
  const longest = (prefixes: readonly string[]): number =>
    Math.max(-1, ...prefixes.filter((prefix) => name.startsWith(prefix)).map((prefix) => prefix.length));
  const allowed = longest(allowedPrefixes);
  const blocked = longest(blockedPrefixes);
  return allowed === blocked ? filterDefault : allowed > blocked;
}

function summaryValues(timings: Timings, running: boolean) {
  const { labels, count, sumMs } = timings;
  if (count === 0) return [];
  return [
    ...[0.5, 0.9, 0.99].map((share) => ({
      labels: { ...labels, quantile: String(share) },
      value: timings.quantile(share, running),
    })),
    { labels, value: sumMs, suffix: '_sum' },
    { labels, value: count, suffix: '_count' },
  ];
}

function aggregateText(row: JsonObject): string {
  const names = row['Stddev'] === 0 ? ['Sum'] : ['Min', 'Mean', 'Max', 'Stddev', 'Sum'];
  return [`Count: ${row['Count'] as number}`, ...names.map((name) => `${name}: ${decimal(row[name])}`)].join(
    ' ',
  );
}

function decimal(value: JsonValue | undefined): string {
  return Number(value).toFixed(3);
}

function intervalStart(ms: number): number {
  return ms - (ms % intervalMs);
}

/** As Go prints a time: `2026-11-22 16:21:20 +0000 UTC`. */
function goTimestamp(ms: number): string {
  const iso = new Date(ms).toISOString();
  return `${iso.slice(0, 10)} ${iso.slice(11, 19)} +0000 UTC`;
}
