import { ttlMs } from './clients/locks.ts';
import type { Drill, Outcome } from './drill.ts';

const pauseGoalsMs = { server: 2000, host: 5000 } as const;

const columns = [
  'drill',
  'system',
  'pause at servers',
  'on hosts',
  'at the balancer',
  'failed',
  'wrong',
  'locks lost',
  'doubled',
  'shown critical',
  'dead but passing',
  'a person acts',
];

const line = (cells: readonly (string | number)[]): string => `| ${cells.join(' | ')} |`;
const seconds = (ms: number | undefined): string => (ms === undefined ? '-' : `${(ms / 1000).toFixed(1)} s`);

/** The table is Markdown, as in docs/development/drills.md. */
export const head = `${line(columns)}\n${line(columns.map(() => '---'))}`;

export function row({ name }: Drill, system: string, outcome: Outcome): string {
  const { pauseMs, failures, wrong, lostLocks, doubledLocks, wronglyCritical, deadPassingMs, needsPerson } =
    outcome;
  return line([
    name,
    system,
    ...[pauseMs.server, pauseMs.host, pauseMs.balancer].map(seconds),
    Object.values(failures).reduce((sum, count) => sum + count, 0),
    ...[wrong, lostLocks, doubledLocks, wronglyCritical].map(({ length }) => length),
    seconds(deadPassingMs),
    needsPerson ? 'yes' : 'no',
  ]);
}

/** The promises that Grapevine broke in a drill. Of the pauses, only one that outlasts a session's TTL counts. */
export function brokenPromises({ isOfOneMachine, mayLoseLocks }: Drill, outcome: Outcome): readonly string[] {
  const { wrong, doubledLocks, needsPerson, lostLocks, wronglyCritical, pauseMs } = outcome;
  const longPauses = Object.entries(pauseMs).filter(([, ms = 0]) => ms > ttlMs && mayLoseLocks === undefined);
  return [
    ...longPauses.map(
      ([kind, ms]) => `writes paused for ${seconds(ms)} at a ${kind}, which is longer than a TTL`,
    ),
    ...wrong.slice(0, 3),
    ...doubledLocks.map(
      (lock) => `two holders of ${lock}; the longest overlap was ${seconds(outcome.overlapMs)}`,
    ),
    ...(needsPerson ? ['the fleet did not recover by itself'] : []),
    ...lostLocks
      .filter((lock) => mayLoseLocks?.keys.test(lock) !== true)
      .map((lock) => `a lock was lost: ${lock}`),
    ...(isOfOneMachine ? wronglyCritical.map((host) => `${host} was shown as critical`) : []),
  ];
}

export function missedGoals({ isOfOneMachine }: Drill, { pauseMs }: Outcome): readonly string[] {
  return (['server', 'host'] as const)
    .filter((kind) => isOfOneMachine && (pauseMs[kind] ?? 0) > pauseGoalsMs[kind])
    .map(
      (kind) =>
        `writes paused for ${seconds(pauseMs[kind])} at a ${kind}; the goal is ${seconds(pauseGoalsMs[kind])}`,
    );
}
