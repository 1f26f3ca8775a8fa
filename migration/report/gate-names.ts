/** What turns a red gate green: time, a command that `migrate run` gives, or only an operator. */
export type Remedy = 'wait' | 'rehearse' | 'verify' | 'operator';

/** The gates that a report can have. In a step each is named `report-NAME`, which is also what `-skip` takes. */
export const reportGateRules = [
  { name: 'access', remedy: 'operator' },
  { name: 'age', remedy: 'operator' },
  { name: 'bypass-writes', remedy: 'operator' },
  { name: 'complete', remedy: 'operator' },
  { name: 'copy-trouble', remedy: 'operator' },
  { name: 'dropped', remedy: 'operator' },
  { name: 'held-locks', remedy: 'operator' },
  { name: 'noise', remedy: 'operator' },
  { name: 'non-transient', remedy: 'operator' },
  { name: 'persistent', remedy: 'operator' },
  { name: 'rehearsed', remedy: 'rehearse' },
  { name: 'repair-oldest', remedy: 'wait' },
  { name: 'repair-queue', remedy: 'wait' },
  { name: 'same-term', remedy: 'operator' },
  { name: 'sessions', remedy: 'operator' },
  { name: 'staleness', remedy: 'operator' },
  { name: 'sweep', remedy: 'verify' },
  { name: 'tail-lag', remedy: 'wait' },
  { name: 'unsupported-calls', remedy: 'operator' },
  { name: 'window', remedy: 'wait' },
] as const satisfies readonly { readonly name: string; readonly remedy: Remedy }[];

export type ReportGateName = (typeof reportGateRules)[number]['name'];

export const reportGateNames: readonly ReportGateName[] = reportGateRules.map(({ name }) => name);
