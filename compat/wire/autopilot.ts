import { formatGoDuration, parseGoDuration } from './go-duration.ts';

/** Consul's defaults, under the names of its API. */
export const autopilotDefaults = {
  CleanupDeadServers: true,
  LastContactThreshold: '200ms',
  MaxTrailingLogs: 250,
  MinQuorum: 0,
  ServerStabilizationTime: '10s',
  RedundancyZoneTag: '',
  DisableUpgradeMigration: false,
  UpgradeVersionTag: '',
};

export type Autopilot = Readonly<Record<keyof typeof autopilotDefaults, unknown>>;

const fields = Object.keys(autopilotDefaults) as readonly (keyof Autopilot)[];

/** `cleanup_dead_servers` for `CleanupDeadServers`. */
const keyOf = (field: string): string => field.replaceAll(/(?<=.)[A-Z]/g, '_$&').toLowerCase();

/** The settings of the block `autopilot` in a configuration, with the defaults. */
export function autopilotOf(block: Readonly<Record<string, unknown>> = {}): Autopilot {
  return Object.fromEntries(
    fields.map((field) => [field, usual(field, block[keyOf(field)] ?? autopilotDefaults[field])]),
  ) as Autopilot;
}

/** The lines of a configuration that would turn `present` into `wanted`. Go matches the names of fields in any case. */
export function autopilotDifferences(
  wanted: Readonly<Record<string, unknown>>,
  present: Autopilot,
): readonly string[] {
  const given = new Map(Object.entries(wanted).map(([name, value]) => [name.toLowerCase(), value]));
  return fields.flatMap((field) => {
    const value = usual(field, given.get(field.toLowerCase()) ?? present[field]);
    return value === present[field] ? [] : `${keyOf(field)} = ${JSON.stringify(value)}`;
  });
}

/** `1s` for `1000ms`, and for this many nanoseconds. */
function usual(field: keyof Autopilot, value: unknown): unknown {
  if (typeof value === 'bigint') return Number(value);
  if (field !== 'LastContactThreshold' && field !== 'ServerStabilizationTime') return value;
  if (typeof value === 'number') return formatGoDuration(value);
  const parsed = typeof value === 'string' ? parseGoDuration(value) : undefined;
  return parsed?.ok === true ? formatGoDuration(parsed.value) : value;
}
