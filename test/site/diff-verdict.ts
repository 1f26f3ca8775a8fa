import { availableParallelism, loadavg } from 'node:os';

/** All machines of a site share this machine's cores, so the swap of a host delays the servers. No test asserts the speed of the cores. */
const delay = / took [\d.]+ m?s or longer, /;

/** One slow client may be a fault of the product, unless all processes wait for a core. */
const slowClient = / got their response after [\d.]+ m?s or more\. /;

/** The judge uses each token once more after it has revoked it. A newly swapped host has no earlier refusals to compare those with. */
export const refusalOfRevokedToken =
  /: [\d,]+ of [\d,]+ reads of keys got 403\. Before: no such request\..*, key revoked\/secret\b/;

/** Whether more than two processes have competed for each of this machine's cores in the last minute. */
export function isOverloaded(): boolean {
  return (loadavg()[0] ?? 0) > 2 * availableParallelism();
}

/** Whether a diff is worse only by what the day itself causes, and the diff rightly names. */
export function isCausedByTheDay(printed: string, overloaded: boolean): boolean {
  const worse = printed.match(/^ +WORSE .*/gm) ?? [];
  const causes = [delay, refusalOfRevokedToken, ...(overloaded ? [slowClient] : [])];
  return worse.length > 0 && worse.every((line) => causes.some((cause) => cause.test(line)));
}

/** Whether `grapevine status` has made a script ask, for another reason than the full cores of an overloaded machine. */
export function hasNamedProblem(printed: string, overloaded: boolean): boolean {
  const problems = printed.match(/^ {2}! .*/gm) ?? [];
  const areFullCores =
    problems.length > 0 && problems.every((line) => /! the core of \S+ is full/.test(line));
  return printed.includes('has named a problem for a minute') && !(overloaded && areFullCores);
}
