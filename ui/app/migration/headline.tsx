import type { TopBody } from '../../../compat/incident/bodies.ts';
import { useLive } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { visible } from '../parts/text.ts';
import { ruleName } from './format.ts';
import { stoppingOf } from './gates.tsx';
import type { RuleChecks } from './rule-checks.ts';
import { ruleKey } from './rule-card.tsx';
import { phases, type Rule, type View } from './status.ts';
import { plural } from '../../../compat/text/format.ts';

interface Props {
  readonly view: View;
  readonly checks: ReadonlyMap<string, RuleChecks>;
  readonly troubles: number;
}

const clientsEveryMs = 5000;

/** Where the migration stands, whether something is wrong, and what comes next. */
export function Headline({ view, checks, troubles }: Props) {
  const rules = view.rules.filter(({ ofRehearsal }) => !ofRehearsal);
  // Gates do not count what ACLs refuse, since Consul may refuse it too.
  const refused = useLive<TopBody>('/v1/grapevine/top', clientsEveryMs).value?.MostRefused.find(
    ({ Type, Refused, Requests }) => Type !== 'prefix' && Refused > Requests / 2,
  );
  return (
    <p class="headline">
      {rules.length === 0 ? 'Nothing is migrated yet.' : `Now: ${phasesText(rules)}.`}{' '}
      {troubles === 0
        ? quietText(rules, checks, refused === undefined)
        : `${troubles === 1 ? 'One problem needs' : `${troubles} problems need`} attention, see below.`}{' '}
      {refused !== undefined && (
        <>
          Most requests of the {refused.Type} {visible(refused.Description || refused.Name)} are refused with{' '}
          {refused.RefusedWith}: see <Link to={{ page: 'top', name: '' }}>the clients</Link>.{' '}
        </>
      )}
      {troubles === 0 && next(rules, checks)}
    </p>
  );
}

/** The gates tell of differences, so without them nothing is known of these. */
function quietText(
  rules: readonly Rule[],
  checks: ReadonlyMap<string, RuleChecks>,
  areClientsServed: boolean,
): string {
  const compared = rules.filter(({ phase }) => phases[phase] === 'shadow' || phases[phase] === 'local-reads');
  if (!compared.every((rule) => checks.has(ruleKey(rule))))
    return 'The comparison of reads is not known yet.';
  const reads = rules.flatMap((rule) => checks.get(ruleKey(rule))?.reads ?? []);
  const open = reads.reduce((sum, each) => sum + each.open, 0);
  const cleared = reads.reduce((sum, each) => sum + (each.transient ?? 0), 0);
  const begun = rules.filter(({ phase }) => phase > 0 && phase < phases.length - 1);
  const red = begun.filter((rule) =>
    checks
      .get(ruleKey(rule))
      ?.ways.some(({ gates }) => gates.some(({ state, isWaiting }) => state === 'red' && !isWaiting)),
  );
  const found = [
    !begun.every((rule) => checks.has(ruleKey(rule))) && 'The gates are not checked yet.',
    red.length > 0 && `${plural(red.length, 'rule has', 'rules have')} a red gate.`,
    open > 0 && `${plural(open, 'mismatch is', 'mismatches are')} being checked again.`,
    cleared > 0 && `${plural(cleared, 'read')} differed for a short time.`,
  ].filter(Boolean);
  return found.length === 0 && areClientsServed ? 'Nothing is wrong.' : found.join(' ');
}

/** How many keys are in which phase, the furthest first. Keys that are not copied were not counted. */
export function phasesText(rules: readonly Rule[]): string {
  const hasOthers = rules.some(({ kind, prefix }) => kind !== 'catalog' && prefix !== '');
  const parts = phases.flatMap((phase, i) => {
    const here = rules.filter((rule) => rule.phase === i);
    if (here.length === 0) return [];
    const named = (name: string, of: readonly Rule[]): string => {
      const keys = of.reduce((sum, { kind, tail }) => sum + (kind === 'catalog' ? 0 : (tail?.items ?? 0)), 0);
      return keys > 0 ? `${name} (${plural(keys, 'key')})` : name;
    };
    const names =
      here.length > 3
        ? named(`${here.length} rules`, here)
        : here.map((rule) => named(ruleName(rule, hasOthers), [rule])).join(' and ');
    return [`${names} in ${phase}`];
  });
  return parts.toReversed().join('; ');
}

function next(rules: readonly Rule[], checks: ReadonlyMap<string, RuleChecks>): string {
  // As in `migrate run`, the rule that is furthest behind comes first, and keys come before the catalog.
  const [rule] = rules
    .filter(({ phase }) => phase > 0 && phase < phases.length - 1)
    .toSorted(
      (a, b) =>
        a.phase - b.phase ||
        Number(a.kind === 'catalog') - Number(b.kind === 'catalog') ||
        b.sinceMs - a.sinceMs,
    );
  if (rule === undefined) {
    return rules.every(({ phase }) => phase === 0) ? 'Next: take a prefix to mirror.' : '';
  }
  const to = phases[rule.phase + 1] ?? '';
  if (to === 'final') return 'Stay in cutover as long as you may need a rollback.';
  const gates = checks.get(ruleKey(rule))?.ways.find((way) => way.to === to)?.gates;
  if (gates === undefined) return `Next: ${ruleName(rule)} to ${to}.`;
  const open = stoppingOf(gates);
  const stopping = open.filter(({ isWaiting }) => !isWaiting).length;
  if (open.length === 0) return `Next: ${ruleName(rule)} to ${to}; all its gates are green.`;
  if (stopping === 0)
    return `Next: ${ruleName(rule)} to ${to}; ${plural(open.length, 'gate is', 'gates are')} waiting for time or for migrate run.`;
  return `Next: ${ruleName(rule)} to ${to}, which ${stopping === 1 ? 'one gate stops' : `${stopping} gates stop`}.`;
}
