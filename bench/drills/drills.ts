import type { Drill } from './drill.ts';
import { holderDrills } from './holder-drills.ts';
import { patroniDrill } from './patroni-drill.ts';
import { hostDrills } from './host-drills.ts';
import { loadDrills } from './load-drills.ts';
import { migrationDrills } from './migration-drills.ts';
import { programDrill } from './program-drill.ts';
import { recoveryDrills } from './recovery-drills.ts';
import { serverDrills } from './server-drills.ts';
import { upgradeDrills } from './upgrade-drills.ts';
import { wanDrills } from './wan-drills.ts';

export const drills: readonly Drill[] = [
  ...serverDrills,
  programDrill,
  patroniDrill,
  ...holderDrills,
  ...hostDrills,
  ...loadDrills,
  ...wanDrills,
  ...migrationDrills,
  ...upgradeDrills,
  ...recoveryDrills,
];
