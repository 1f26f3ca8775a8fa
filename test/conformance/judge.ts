import { type Difference, compareAnswers } from './compare.ts';
import { Correspondence } from './correspondence.ts';
import { isAllowedEverywhere, type Matches } from './everywhere.ts';
import { type Run, type StepResult, unmetExpectations } from './run-scenario.ts';
import { type DeclaredDifference, declaredDifferences } from './scenario.ts';

/** What a real Consul was expected to answer, and did not. Without this, two equally wrong answers would pass. */
export function surprisesIn({ results }: Run): string[] {
  return results.flatMap((result) =>
    unmetExpectations(result, result.step.expect ?? {}).map(
      (text) => `${result.where}: a real Consul was expected to answer ${text}`,
    ),
  );
}

/** All differences between the runs of one scenario at two Consuls. */
export function differencesOfConsuls(one: Run, other: Run): string[] {
  return compareRuns(one, other, (differences, { where }) =>
    differences.map((each) => describe(each, where)),
  );
}

/**
 * The differences between Consul's and a gateway's run that are not declared, and the declarations that do not hold.
 * `isExcused` allows further differences.
 */
export function problemsOfGateway(consul: Run, gateway: Run, isExcused: Matches = () => false): string[] {
  return compareRuns(consul, gateway, (differences, theirs, ours) => {
    const { where } = ours;
    const declared = declaredDifferences(ours.step);
    const undeclared = differences
      .filter((each) => !declared.some((entry) => covers(entry, each)))
      .filter((each) => !isAllowedEverywhere(each, theirs, ours) && !isExcused(each, theirs, ours))
      .map((each) => describe(each, where));
    const gone = declared
      .filter((entry) => !differences.some((each) => covers(entry, each)))
      .map((entry) => `${where}: the known difference "${entry.id}" no longer occurs`);
    const otherwise = declared.flatMap((entry) =>
      unmetExpectations(ours, entry.gateway ?? {}).map((text) => `${where}: "${entry.id}" promises ${text}`),
    );
    return [...undeclared, ...gone, ...otherwise];
  });
}

function compareRuns(
  one: Run,
  other: Run,
  judge: (differences: readonly Difference[], a: StepResult, b: StepResult) => string[],
): string[] {
  const known = new Correspondence(one.ports, other.ports, { a: one.before, b: other.before });
  return one.results.flatMap((a, i) => {
    const b = other.results[i];
    if (b === undefined) return [`${a.where}: no such step on the other side`];
    const found = compareAnswers(a.answer, b.answer, known, a.step, a.where);
    for (const name of Object.keys(a.step.capture ?? {})) known.forgetQueriesOf(name);
    if (a.outcome !== b.outcome)
      found.unshift({ at: 'outcome', detail: `${a.outcome} against ${b.outcome}` });
    return judge(found, a, b);
  });
}

function covers(entry: DeclaredDifference, { at }: Difference): boolean {
  return entry.at.some((prefix) => at.startsWith(prefix));
}

function describe({ at, detail }: Difference, where: string): string {
  return `${where}: ${at}: ${detail}`;
}
