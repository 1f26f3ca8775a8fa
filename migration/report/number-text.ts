import { count, percent } from '../../compat/text/format.ts';

// Numbers as reports show them, in text and in HTML.

/** A share in percent, or in parts per million where it is small. */
export function rateText(value: number): string {
  if (value === 0) return '0';
  if (value >= 1e-4) return percent(value);
  const perMillion = value * 1e6;
  return `${perMillion >= 10 ? Math.round(perMillion) : Number(perMillion.toPrecision(2))} ppm`;
}

/** `0 of 1,200,000 (below 2.5 ppm)`, `12 of 40,000 (0.03 %, 95 %: 0.016 % to 0.052 %)`. */
export function hitsText(hits: number, of: number, low: number, high: number): string {
  if (of === 0) return 'nothing to judge by';
  if (hits === 0) return `0 of ${count(of)} (below ${rateText(high)})`;
  return `${count(hits)} of ${count(of)} (${rateText(hits / of)}; ${rateText(low)} to ${rateText(high)})`;
}

/** Milliseconds: `0.4 ms`, `850 ms`, `12.3 s`, `4 min 10 s`, `2 h 5 min`, `3 d 4 h`. */
export function msText(value: number): string {
  if (value === 0) return '0 ms';
  if (value < 10) return `${Number(value.toPrecision(2))} ms`;
  if (value < 999.5) return `${Math.round(value)} ms`;
  if (value < 59_950) return `${Number((value / 1000).toPrecision(3))} s`;
  const minutes = Math.round(value / 60_000);
  if (minutes < 60) {
    const [whole, seconds] = [Math.floor(value / 60_000), Math.round((value % 60_000) / 1000)];
    return seconds === 0 || seconds === 60 ? `${minutes} min` : `${whole} min ${seconds} s`;
  }
  const hours = Math.floor(minutes / 60);
  if (hours < 48) return minutes % 60 === 0 ? `${hours} h` : `${hours} h ${minutes % 60} min`;
  return hours % 24 === 0 ? `${hours / 24} d` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

/** A time as a report stores it. */
export function iso(ms: number): string {
  return new Date(ms).toISOString();
}

/** `2026-03-02 14:02:11`, of a time in a report. */
export function timeText(at: string): string {
  return at.slice(0, 19).replace('T', ' ');
}

/** `14:02:11 UTC`, with its date if that is not the day of `now`. */
export function clockText(at: string, now: string): string {
  return `${timeText(at).slice(at.startsWith(now.slice(0, 10)) ? 11 : 0)} UTC`;
}

/** 1,234 up to ten thousand, then `12.3 k`, `4.56 M`. */
export function shortCount(value: number): string {
  if (value < 10_000) return count(value);
  if (value < 999_500) return `${Number((value / 1000).toPrecision(3))} k`;
  if (value < 999_500_000) return `${Number((value / 1e6).toPrecision(3))} M`;
  return `${Number((value / 1e9).toPrecision(3))} G`;
}

/** A duration as a flag takes it: `30m`. */
export function durationWord(ms: number): string {
  if (ms % 3_600_000 === 0) return `${ms / 3_600_000}h`;
  return ms % 60_000 === 0 ? `${ms / 60_000}m` : `${ms / 1000}s`;
}
