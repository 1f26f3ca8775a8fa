import { z } from 'zod';
import { groupBy } from '../counts.ts';
import type { SavedPeriod } from '../evidence/periods.ts';
import {
  partSchema,
  periodsSchema,
  type EvidencePart,
  type EvidenceSample,
  type LastingDifference,
} from '../evidence/snapshot.ts';

const savedForm = z.object({
  part: partSchema.partial({ differences: true, probes: true }),
  periods: periodsSchema.optional(),
});

/**
 * Reads the `evidence.json` of any release into today's form. A counter that its release lacked has a default of zero in the
 * schema, which also drops the counters that are gone. @throws if the file has no evidence
 */
export function upgradeEvidence(saved: unknown): {
  readonly part: EvidencePart;
  readonly periods: readonly SavedPeriod[];
} {
  const { part, periods } = savedForm.parse(saved);
  const { sinceMs, untilMs, cells, scopes, samples, differences = [], probes = [] } = part;
  // The first releases saved no periods, so all that they counted becomes one. They kept only samples of lasting differences.
  const all = periods ?? [{ fromMs: sinceMs, toMs: untilMs + 1, cells, scopes }];
  return {
    part: { ...part, probes, differences: differences.length > 0 ? differences : differencesIn(samples) },
    periods: all,
  };
}

function differencesIn(samples: readonly EvidenceSample[]): LastingDifference[] {
  const lasting = samples.filter(({ outcome }) => outcome === 'persistent');
  return groupBy(lasting, ({ of, kind, key }) => `${of} ${kind} ${key.hmac}`).map((same) => {
    const { of, prefix, key, kind, isAccess, atMs, openMs } = same.reduce((a, b) =>
      b.atMs > a.atMs ? b : a,
    );
    return {
      of,
      prefix,
      key,
      name: key.key ?? `${key.prefix}…${key.hmac.slice(0, 12)}`,
      kind: isAccess === true ? 'access' : kind,
      foundBy: 'read',
      beganMs: Math.max(0, atMs - openMs),
      seenMs: atMs,
      state: 'unknown',
      stateMs: atMs,
      reads: same.length,
      clients: [],
    };
  });
}
