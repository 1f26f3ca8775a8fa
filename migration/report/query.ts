import { z } from 'zod';
import { parseGoDuration } from '../../compat/wire/go-duration.ts';

// What an operator may ask of a report.

/** Milliseconds of a duration as Go writes it, or of whole days such as `7d`. NaN: it is neither. */
function durationMsOf(text: string): number {
  if (/^\d+d$/.test(text)) return Number.parseInt(text, 10) * 86_400_000;
  const parsed = parseGoDuration(text);
  return parsed.ok ? parsed.value / 1e6 : Number.NaN;
}

const duration = (leastMs: number, mostMs: number, message: string) =>
  z
    .string()
    .max(64)
    .transform(durationMsOf)
    .refine((ms) => ms >= leastMs && ms <= mostMs, message);

/** `2026-03-01`, `2026-03-01 14:00` or RFC 3339. A time without a zone is UTC, as all times in a report are. */
const time = z
  .string()
  .max(64)
  .transform((text) => {
    const [, day, clock = '00:00', zone = 'Z'] =
      /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|[+-]\d\d:\d\d)?)?$/.exec(text) ?? [];
    const isDay = day !== undefined && new Date(day).getUTCDate() === Number(day.slice(8));
    return isDay ? Date.parse(`${day}T${clock}${zone}`) : Number.NaN;
  })
  .refine(
    (ms) => ms >= 0,
    'it must be a time such as 2026-03-01, 2026-03-01T14:00 (UTC) or 2026-03-01T14:00:00+01:00',
  );

export const evidenceDuration = duration(
  1000,
  30 * 86_400_000,
  'it must be a duration from 1s to 30d, such as 30m',
);

/** The parameters of `GET …/report`. Durations and times become milliseconds. */
export const reportQuery = z
  .object({
    prefix: z.string().optional(),
    kind: z.enum(['kv', 'catalog', '']).optional(),
    since: duration(1, Infinity, 'it must be a duration such as 90m, 24h or 7d').optional(),
    from: time.optional(),
    to: time.optional(),
    evidence: evidenceDuration.optional(),
    settle: duration(0, 60_000, 'it must be a duration from 0s to 1m').optional(),
    reveal: z
      .enum(['', 'true', '1', 'false', '0'])
      .transform((text) => text !== 'false' && text !== '0')
      .optional(),
  })
  .refine(
    ({ since, from, to }) => since === undefined || (from ?? to) === undefined,
    'give either since, or from and to',
  )
  .refine(({ from = 0, to = Infinity }) => from < to, 'from must be before to');

export type ReportQuery = z.infer<typeof reportQuery>;
