import { rehearsalPrefix } from '../../src/state/migration/phases.ts';
import { responsesGate } from './gates.ts';
import type { Report } from './model.ts';
import { measuresArrivals } from './staleness.ts';

/**
 * Brings a saved report of any release into today's form. A measure that its release did not take stays missing. The model marks
 * those fields as optional, and a diff does not compare them.
 */
export function upgradeReport(report: Report): Report {
  const { coverage, gate, notes } = report;
  return {
    ...report,
    // The first releases listed the keys of rehearsals as if they were a client's.
    coverage: { ...coverage, ...withoutRehearsal(coverage) },
    // Releases 0.5 and 0.6 counted the responses, and had no gate for them.
    ...(gate?.every(({ name }) => name !== 'responses') && {
      gate: [...gate, { name: 'responses', ...responsesGate(report) }],
    }),
    notes: [...new Set([...notes, ...mixedFleetNotes(report)])],
  };
}

function withoutRehearsal({ kv, prefixes }: Report['coverage']): Pick<Report['coverage'], 'kv' | 'prefixes'> {
  const others = prefixes.filter((prefix) => prefix !== rehearsalPrefix);
  return { kv: kv && (others.length > 0 || prefixes.length === 0), prefixes: others };
}

/** What a report lacks because some gateways of its fleet ran an older release than the one that made it. */
function mixedFleetNotes(report: Report): readonly string[] {
  const { gateways = [], responses, subjects } = report;
  const lacking = (field: 'startedAt' | 'arrivals'): readonly string[] =>
    gateways.filter((each) => each[field] === undefined).map(({ name }) => name);
  const gaps = {
    'the responses of': responses === undefined ? [] : lacking('startedAt'),
    'who was served by': subjects?.uncounted ?? [],
    'the changes from and to': measuresArrivals(report) ? lacking('arrivals') : [],
  };
  return Object.entries(gaps).flatMap(([what, names]) =>
    names.length === 0 ? [] : `Not seen: ${what} ${names.join(', ')}, whose release did not measure that.`,
  );
}
