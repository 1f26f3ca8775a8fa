import { scaleLinear, scaleLog } from 'd3-scale';
import { curveStepAfter, line } from 'd3-shape';
import { count, plural } from '../../../compat/text/format.ts';
import type { ReportHistogram } from '../model.ts';
import { greatestValue, middleOf } from '../evidence/histogram.ts';
import { msText, shortCount } from '../number-text.ts';
import { html, type Markup } from './markup.ts';

// Plots as static SVG. Sizes are in units of the view box, in which text is 12 high.

/** The size of a plot and its margins. */
export interface Frame {
  readonly width: number;
  readonly height: number;
  readonly left: number;
  readonly right: number;
  readonly top: number;
  readonly bottom: number;
}

export const half: Frame = { width: 470, height: 290, left: 88, right: 12, top: 12, bottom: 44 };

export function svg(frame: Frame, title: string, described: string, body: readonly Markup[]): Markup {
  return html`<svg class="plot" viewBox="0 0 ${frame.width} ${frame.height}" role="img" aria-label="${title}">
    <title>${title}</title>
    <desc>${described}</desc>
    ${body}
  </svg>`;
}

export function legend(series: readonly { readonly name: string; readonly look: number }[]): Markup {
  return html`<ul class="legend">
    ${series.map(
      (each) =>
        html`<li>
          <svg viewBox="0 0 28 10" aria-hidden="true"><path class="line look-${each.look}" d="M1,5H27" /></svg
          >${each.name}
        </li>`,
    )}
  </ul>`;
}

export function fixed(value: number): string {
  return String(Math.round(value * 10) / 10);
}

/** A tick without a text gets a fainter line. */
export function axisX(
  frame: Frame,
  ticks: readonly (readonly [at: number, text: string])[],
  label = '',
): Markup {
  const [middle, bottom] = [(frame.left + frame.width - frame.right) / 2, frame.height - frame.bottom];
  const lines = ticks.map(([at, text]) => [
    html`<path class="grid${text === '' && ' minor'}" d="M${fixed(at)},${frame.top}V${bottom}" />`,
    html`<text x="${fixed(at)}" y="${bottom + 16}" text-anchor="middle">${text}</text>`,
  ]);
  const name = html`<text class="label" x="${middle}" y="${frame.height - 6}" text-anchor="middle"
    >${label}</text
  >`;
  return html`<g class="axis">${lines}${name}</g>`;
}

export function axisY(
  frame: Frame,
  ticks: readonly (readonly [at: number, text: string])[],
  label: string,
): Markup {
  const middle = (frame.top + frame.height - frame.bottom) / 2;
  return html`<g class="axis"
    >${ticks.map(
      ([at, text]) =>
        html`<path class="grid" d="M${frame.left},${fixed(at)}H${frame.width - frame.right}" /><text
            x="${frame.left - 7}"
            y="${fixed(at + 4)}"
            text-anchor="end"
            >${text}</text
          >`,
    )}<text class="label" transform="translate(13,${fixed(middle)}) rotate(-90)" text-anchor="middle"
      >${label}</text
    ></g
  >`;
}

/** The share of values up to each time. Values of zero are drawn at `least`. */
function cumulative(histogram: ReportHistogram, least: number): readonly (readonly [number, number])[] {
  if (histogram.count === 0) return [];
  let upTo = histogram.zero;
  const points: [number, number][] = [[least, upTo / histogram.count]];
  for (const [bucket, many] of histogram.buckets) {
    upTo += many;
    points.push([Math.max(least, middleOf(bucket)), upTo / histogram.count]);
  }
  return points;
}

const nineTicks = [
  [0, '0 %'],
  [0.5, '50 %'],
  [0.9, '90 %'],
  [0.99, '99 %'],
  [0.999, '99.9 %'],
  [0.9999, '99.99 %'],
  [0.99999, '99.999 %'],
] as const;

/** A cumulative distribution. Its scale has equal steps for 90 %, 99 % and 99.9 %, so that the tail can be read. */
export function cdfPlot(
  title: string,
  xLabel: string,
  all: readonly { readonly name: string; readonly look: number; readonly histogram: ReportHistogram }[],
): Markup {
  const filled = all.filter((each) => each.histogram.count > 0);
  if (filled.length === 0) return html`<p class="nothing">Nothing was measured.</p>`;
  if (filled.every(({ histogram }) => histogram.zero === histogram.count)) {
    return html`<p class="nothing">
      All ${count(filled.reduce((sum, each) => sum + each.histogram.count, 0))} were 0 ms.
    </p>`;
  }
  const frame = half;
  const values = filled
    .flatMap(({ histogram }) => histogram.buckets.map(([bucket]) => middleOf(bucket)))
    .filter((ms) => ms < greatestValue / 2);
  const low = 10 ** Math.floor(Math.log10(Math.max(0.1, Math.min(1, ...values))));
  const high = Math.max(low * 10, ...values);
  const nines = Math.min(6, Math.max(2, ...filled.map(({ histogram }) => Math.log10(histogram.count))));
  const x = scaleLog([low, high], [frame.left, frame.width - frame.right]).clamp(true);
  const y = scaleLinear([0, nines], [frame.height - frame.bottom, frame.top]).clamp(true);
  const yOf = (p: number): number => y(p >= 1 ? nines : Math.min(nines, -Math.log10(1 - p)));
  const draw = line<readonly [number, number]>(
    (point) => x(point[0]),
    (point) => yOf(point[1]),
  )
    .curve(curveStepAfter)
    .digits(1);
  const times = x.ticks(20).filter((ms) => /^[125]e/.test(ms.toExponential(0)));
  // A range of one or two powers of ten has room for all labels.
  const isNamed = (ms: number): boolean => times.length <= 6 || ms.toExponential(0).startsWith('1e');
  const ticks = nineTicks.filter(([p]) => p === 0 || -Math.log10(1 - p) <= nines);
  return html`${svg(
    frame,
    title,
    filled.map(({ name, histogram }) => `${name}: ${plural(histogram.count, 'value')}`).join('; '),
    [
      axisX(
        frame,
        times.map((ms) => [x(ms), isNamed(ms) ? msText(ms) : '']),
        xLabel,
      ),
      axisY(
        frame,
        ticks.map(([p, text]) => [yOf(p), text] as const),
        'share that is at most so long',
      ),
      ...filled.map(
        ({ histogram, look }) =>
          html`<path class="line look-${look}" d="${draw(cumulative(histogram, low)) ?? ''}" />`,
      ),
    ],
  )}${legend(filled.map(({ name, look, histogram }) => ({ name: `${name} (n ${shortCount(histogram.count)})`, look })))}`;
}
