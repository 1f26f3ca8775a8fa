import type { Step } from './day.ts';
import { fault } from './fault-steps.ts';
import { cutOver, finish, migrate, rollBack, undo, upgrade } from './migration-steps.ts';
import { addRegion, cut, loseUs } from './region-steps.ts';
import { compare, killHost } from './report-steps.ts';
import { replaceServer, restore } from './server-steps.ts';

const all: readonly Step[] = [
  migrate,
  cutOver,
  compare,
  killHost,
  rollBack,
  undo,
  upgrade,
  fault('fault-in-cutover'),
  finish,
  addRegion,
  fault('fault-without-consul'),
  cut,
  replaceServer,
  restore,
  loseUs,
];

export const stepNames = all.map(({ name }) => name);

/** The whole day, or one step with the earlier ones that it builds on. */
export function stepsUpTo(only: string | undefined): readonly Step[] {
  if (only === undefined) return all;
  return all
    .slice(0, stepNames.indexOf(only) + 1)
    .filter(({ name, isNeeded }) => isNeeded === true || name === only);
}
