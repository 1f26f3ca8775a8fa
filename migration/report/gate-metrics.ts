import { reportGateNames, type ReportGateName } from './gate-names.ts';
import { gateLine } from './gates.ts';
import type { Metric } from './judge-metric.ts';
import type { Gate, Report } from './model.ts';

// The gates of two reports, as metrics of their diff.

interface Meaning {
  /**
   * The likely cause of the gate turning red. Left out: the gate is about the evidence, and not about what clients get. When
   * such a gate is no longer green, the second report proves less than the first, so the diff is unknown and not worse.
   */
  readonly cause?: string;
  /** Another metric judges the gate's figure. `rate`: also in a window that is too short for the gate. */
  readonly judgedAs?: 'rate' | 'figure';
}

const unknownOutcome = 'writes at Consul had an unknown outcome';

const meanings: Readonly<Record<ReportGateName, Meaning>> = {
  access: { cause: "Consul and the gateways give this client's token different permissions" },
  age: {},
  'bypass-writes': {
    cause: 'clients write to Consul directly (`grapevine migrate status` names the keys)',
    judgedAs: 'figure',
  },
  complete: {},
  'copy-trouble': { cause: 'replication has a problem', judgedAs: 'figure' },
  dropped: {
    cause: 'more reads are sampled than the request limit allows',
  },
  'held-locks': { cause: 'clients hold more locks' },
  noise: { cause: "Consul's servers disagree with each other" },
  'non-transient': { cause: 'a change did not reach the gateways', judgedAs: 'rate' },
  persistent: { cause: 'a change did not reach the gateways', judgedAs: 'rate' },
  rehearsed: {},
  'repair-oldest': { cause: unknownOutcome },
  'repair-queue': { cause: unknownOutcome },
  'same-term': { cause: 'a gateway has missed a step' },
  sessions: { cause: 'reads were served by a replica that was behind', judgedAs: 'rate' },
  staleness: { cause: 'changes reach the gateways late', judgedAs: 'rate' },
  sweep: {},
  'tail-lag': { cause: 'replication from Consul is late', judgedAs: 'figure' },
  'unsupported-calls': {
    cause: 'clients use endpoints that the gateways do not have (`grapevine migrate plan` names them)',
    judgedAs: 'figure',
  },
  window: {},
};

/** Judges every gate that is turned on in either report. */
export function gateMetricsOf(a: Report, b: Report): readonly Metric[] {
  const [before, after] = [gatesOf(a), gatesOf(b)];
  return [...new Set([...after.keys(), ...before.keys()])].map((name) =>
    judgeGate(name, before.get(name), after.get(name)),
  );
}

function gatesOf({ gate = [] }: Report): ReadonlyMap<string, Gate> {
  return new Map(gate.filter(({ state }) => state !== 'off').map((each) => [each.name, each]));
}

function meaningOf(name: string): Meaning {
  const known = reportGateNames.find((each) => each === name);
  return known === undefined ? { cause: 'a gate of a later release has turned red' } : meanings[known];
}

/** A gate is undefined in a report that has it turned off, or whose release lacks it. */
function judgeGate(name: string, before: Gate | undefined, after: Gate | undefined): Metric {
  const { cause, judgedAs } = meaningOf(name);
  const [was, is] = [before?.state ?? 'absent', after?.state ?? 'absent'];
  const change = `${was} before, ${is} after`;
  const judged = {
    name: `gate:${name}`,
    title: `gate report-${name}`,
    a: was,
    b: after === undefined ? is : `${is} (${after.observed})`,
    change,
    why: '',
    isAbsent: false,
    isMinor: false,
  };
  const same: Metric = { ...judged, verdict: 'same' };
  const why = `It was ${change}${after === undefined ? '' : ` (${gateLine(after)})`}.`;
  const unknown = (isMinor: boolean): Metric => ({ ...judged, verdict: 'unknown', why, isMinor });

  if (was === 'green' && is === 'green') return same;
  if (cause === undefined)
    return is === 'green' || (was === 'red' && is === 'red') ? same : unknown(was !== 'green');
  if (is === 'green') return was === 'red' ? { ...judged, verdict: 'better' } : unknown(true);
  if (is !== 'red') return unknown(was === 'unknown' || judgedAs === 'rate');
  // A gate that stays red may hide a figure that has grown.
  if (was === 'red') return judgedAs || before?.observed === after?.observed ? same : unknown(false);
  return was === 'absent' ? unknown(false) : { ...judged, verdict: 'worse', cause };
}
