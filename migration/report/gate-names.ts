/** The gates that a report can have. In a step each is named `report-NAME`, which is also what `-skip` takes. */
export const reportGateNames = [
  'access',
  'age',
  'bypass-writes',
  'complete',
  'copy-trouble',
  'dropped',
  'held-locks',
  'noise',
  'non-transient',
  'persistent',
  'rehearsed',
  'repair-oldest',
  'repair-queue',
  'same-term',
  'sessions',
  'staleness',
  'sweep',
  'tail-lag',
  'unsupported-calls',
  'window',
] as const;

export type ReportGateName = (typeof reportGateNames)[number];
