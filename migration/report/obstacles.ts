import { count } from '../../compat/text/format.ts';
import { comparedRules, ruleName } from './gates.ts';
import type { Report } from './model.ts';
import type { DiffLimits } from './thresholds.ts';

/** Why two reports cannot be compared, with what each of them says. */
export type Obstacle = { readonly what: string; readonly a: string; readonly b: string };

/** What was different when the reports were made. Empty: they can be compared. */
export function obstaclesTo(a: Report, b: Report): readonly Obstacle[] {
  const obstacles: Obstacle[] = [];
  const same = (what: string, of: (report: Report) => string): void => {
    const [x, y] = [of(a), of(b)];
    if (x !== y) obstacles.push({ what, a: x, b: y });
  };
  same('kind of report', (report) => report.run.mode);
  same('ignore rules', ({ run }) => `version ${run.rules.version}, ${run.rules.sha256.slice(0, 12)}`);
  if (![a, b].some(isBaseline)) same('what was compared', whatOf);
  // Random samples estimate the same rates whatever their share. Another share of hashes means other keys.
  if (a.run.sampling.kind !== 'random' && b.run.sampling.kind !== 'random')
    same('sampling', ({ run: { sampling } }) =>
      sampling.percent === undefined ? sampling.kind : `${sampling.kind}, ${sampling.percent} %`,
    );
  same('re-checks', ({ run }) => run.recheck.delaysMs.map((ms) => `${ms} ms`).join(', ') || 'none');
  // A gateway that is down still belongs to the fleet. That it gave no evidence is a metric.
  same('gateways', ({ gateways, coverage: { absent = [] } }) =>
    gateways === undefined ? 'none' : count(gateways.length + absent.length),
  );
  return obstacles;
}

/** Whether two reports look at other things altogether. Other obstacles only make their rates hard to compare. */
export function isFundamental({ what }: Obstacle): boolean {
  return ['kind of report', 'ignore rules', 'what was compared'].includes(what);
}

/** Says where the request rates of two reports are further apart than the thresholds tolerate. */
export function loadNotes(a: Report, b: Report, { loadTolerance }: DiffLimits): readonly string[] {
  const shown = (value: number): number => Number(value.toPrecision(3));
  return (['reads', 'writes'] as const).flatMap((what) => {
    const [x, y] = [a, b].map(({ run }) => run.load?.[`${what}PerSecond`]);
    if (x === undefined || y === undefined || Math.abs(y - x) <= loadTolerance * Math.max(x, y, 0.1))
      return [];
    return [
      `Clients made ${shown(x)} ${what} a second before and ${shown(y)} after, which may affect times.`,
    ];
  });
}

/** A report from before `shadow` has only the responses, which cover all keys and the catalog whatever the rules are. */
export function isBaseline(report: Report): boolean {
  const { responses, totals, run } = report;
  const hasCompared = totals.compared > 0 || comparedRules(report).length > 0;
  return responses !== undefined && !hasCompared && run.scope === undefined;
}

function whatOf({ coverage, run }: Report): string {
  // A rule below another one adds no key.
  const prefixes = coverage.prefixes.toSorted().reduce<string[]>((outer, each) => {
    const last = outer.at(-1);
    if (last === undefined || !each.startsWith(last)) outer.push(each);
    return outer;
  }, []);
  const parts = [
    coverage.kv && `keys ${prefixes.map(nameOf).join(', ') || 'all'}`,
    coverage.catalog && 'catalog',
    run.scope !== undefined && `only ${ruleName(run.scope)}`,
  ];
  return parts.filter((part) => part !== false).join('; ') || 'nothing';
}

function nameOf(prefix: string): string {
  return prefix === '' ? '(all)' : prefix;
}

/** The phases of a report's rules. Two reports may be compared across a step: what it changes is what is asked. */
export function phasesOf({ run }: Report): string {
  return (
    (run.phases ?? [])
      .map((rule) => `${ruleName(rule)}: ${rule.phase}`)
      .toSorted()
      .join(', ') || 'none'
  );
}
