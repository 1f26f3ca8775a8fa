import { pointsMax, type Series } from './history.ts';

const width = 160;
const height = 32;

/** A line of the last minutes, with the newest value at the right, and gaps where a value was not known. */
export function Sparkline({ series, label }: { readonly series: Series; readonly label: string }) {
  const line = pathOf(series);
  return (
    <svg
      class="spark"
      viewBox={`0 0 ${width} ${height}`}
      preserveAspectRatio="none"
      role="img"
      aria-label={label}
    >
      <path class="spark-base" d={`M0 ${height - 1.5}H${width}`} />
      {line !== '' && <path class="spark-line" d={line} />}
    </svg>
  );
}

function pathOf(series: Series): string {
  const top = Math.max(1, ...series.map((value) => value ?? 0));
  const place = (value: number, i: number): string => {
    const x = width - ((series.length - 1 - i) * width) / (pointsMax - 1);
    return `${x.toFixed(1)} ${(height - 2 - (value / top) * (height - 4)).toFixed(1)}`;
  };
  let path = '';
  series.forEach((value, i) => {
    if (value === null) return;
    const before = i > 0 ? (series[i - 1] ?? null) : null;
    path += `${before === null ? 'M' : 'L'}${place(value, i)}`;
    if (before === null && (series[i + 1] ?? null) === null) path += 'h0.1';
  });
  return path;
}
