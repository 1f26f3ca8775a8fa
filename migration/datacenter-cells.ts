import { duration } from '../compat/text/format.ts';
import type { DatacenterRow } from './status.ts';

// The table of a federation's datacenters, as `migrate status` and the UI show it.

export const datacenterTitles = [
  'Datacenter',
  'Phase',
  'Lag',
  'Hosts left',
  'ACLs imported',
  'Note',
] as const;

export function datacenterCells({ name, state, problem }: DatacenterRow): readonly string[] {
  if (state === null) return [name, '?', '?', '?', '?', problem];
  const { phase, lagMs, hostsLeft, acls, isFinished } = state;
  if (phase === null) return [name, '-', '-', '-', '-', 'migrates nothing'];
  return [
    name,
    phase,
    lagMs === null ? '-' : duration(lagMs),
    hostsLeft === null ? '-' : String(hostsLeft),
    { own: 'yes', consul: 'no', off: '-' }[acls],
    isFinished ? `finished${problem && `, but ${problem}`}` : '',
  ];
}
