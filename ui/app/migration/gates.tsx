import { Chip, type Tone } from '../parts/chip.tsx';
import { Prose } from '../parts/prose.tsx';
import { visible } from '../parts/text.ts';
import { ruleName } from './format.ts';
import { runningEvidence, type Gate, type RuleChecks } from './rule-checks.ts';
import { phases, type Rule } from './status.ts';
import { plural } from '../../../compat/text/format.ts';

const words = { green: '✓ green', red: '✕ red', unknown: '? unknown' } as const;
const tones: Readonly<Record<Gate['state'], Tone>> = { green: 'good', red: 'bad', unknown: 'unknown' };

function GateList({ gates, label }: { readonly gates: readonly Gate[]; readonly label: string }) {
  return (
    <ul class="gates" aria-label={label}>
      {gates.map(({ name, state, detail, warns, isWaiting, question, remedy }, at) => (
        <li key={name} data-state={state}>
          {question !== null && question !== gates[at - 1]?.question && (
            <em class="question">{visible(question)}</em>
          )}
          <span>
            {warns ? (
              <Chip tone="unknown">! warning</Chip>
            ) : isWaiting ? (
              <Chip tone="off">… waiting</Chip>
            ) : (
              <Chip tone={tones[state]}>{words[state]}</Chip>
            )}
          </span>
          <strong>{visible(name)}</strong>
          <span class="hint">
            <Prose text={detail} />
            {remedy !== null && (
              <span class="remedy">
                <Prose text={`Remedy: ${remedy}`} />
              </span>
            )}
          </span>
        </li>
      ))}
    </ul>
  );
}

/** Gates of one step: those that stop it first, the green ones folded. */
export function Gates({ gates, of }: { readonly gates: readonly Gate[]; readonly of: string }) {
  const stopping = stoppingOf(gates);
  const warning = gates.filter(({ warns }) => warns);
  const green = gates.filter(({ state, warns }) => state === 'green' && !warns);
  return (
    <>
      {stopping.length > 0 && <GateList gates={stopping} label={`Gates that stop ${of}`} />}
      {warning.length > 0 && <GateList gates={warning} label={`Warnings about ${of}`} />}
      {green.length > 0 && (
        <details>
          <summary>{plural(green.length, 'green gate')}</summary>
          <GateList gates={green} label={`Green gates of ${of}`} />
        </details>
      )}
    </>
  );
}

/** The gates that are not green, by their questions. Questions with a red gate come first. */
export function stoppingOf(gates: readonly Gate[]): readonly Gate[] {
  const open = gates.filter(({ state }) => state !== 'green').toSorted((a, b) => rankOf(a) - rankOf(b));
  const questions = new Set(open.map(({ question }) => question));
  return [...questions].flatMap((asked) => open.filter(({ question }) => question === asked));
}

function rankOf({ state, isWaiting }: Gate): number {
  return isWaiting ? 2 : state === 'red' ? 0 : 1;
}

/** The next steps that a rule may take, with their gates. */
export function NextSteps({
  rule,
  rules,
  checks,
}: {
  readonly rule: Rule;
  readonly rules: readonly Rule[];
  readonly checks: RuleChecks | undefined;
}) {
  if (rule.phase === 6) return null;
  if (checks === undefined || checks.step !== rule.step) {
    return <p class="hint">Gates of the next step: not checked yet</p>;
  }
  const name = ruleName(rule);
  return (
    <div class="ways">
      {checks.ways.map(({ to, gates }) => (
        <section key={to} class="way" aria-label={`Gates of ${name} to ${to}`}>
          <h4>
            To {visible(to)} <GateCount gates={gates} />
          </h4>
          <Gates gates={gates} of={`${name} before ${to}`} />
          <p class="hint">
            In a terminal: <code>{visible(stepCommand(rule, rules, to, runningEvidence(checks)))}</code>
          </p>
        </section>
      ))}
    </div>
  );
}

/** The manual teaches `migrate run`. But it also moves the rules below the prefix, so it would roll back one that is ahead. */
function stepCommand(
  { kind, prefix }: Rule,
  rules: readonly Rule[],
  to: string,
  evidence: string | undefined,
): string {
  const quoted = /^[\w/.][\w/.-]*$/.test(prefix) ? prefix : `'${prefix.replaceAll("'", "'\\''")}'`;
  const isAnyAhead = rules.some(
    (each) =>
      each.kind === kind &&
      !each.ofRehearsal &&
      each.prefix.startsWith(prefix) &&
      each.phase > phases.indexOf(to),
  );
  const step = isAnyAhead
    ? `phase ${quoted} ${to}`
    : `run ${prefix === '' ? `-kind ${kind}` : quoted} -to ${to}`;
  return `grapevine migrate ${step}${evidence === undefined ? '' : ` -evidence ${evidence}`}`;
}

export function GateCount({ gates }: { readonly gates: readonly Gate[] }) {
  const stopping = stoppingOf(gates);
  if (stopping.length === 0) {
    return (
      <Chip tone="good">
        {gates.length === 1 ? 'the gate is green' : `all ${gates.length} gates are green`}
      </Chip>
    );
  }
  const [red = 0, unknown = 0, waiting = 0] = [0, 1, 2].map(
    (rank) => stopping.filter((gate) => rankOf(gate) === rank).length,
  );
  const parts = [
    red > 0 && `${red} red`,
    unknown > 0 && `${unknown} unknown`,
    waiting > 0 && `${waiting} waiting`,
  ];
  return (
    <Chip tone={red > 0 ? 'bad' : unknown > 0 ? 'unknown' : 'off'}>
      {parts.filter(Boolean).join(', ')} of {plural(gates.length, 'gate')}
    </Chip>
  );
}
