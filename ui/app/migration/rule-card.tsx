import { Chip } from '../parts/chip.tsx';
import { visible } from '../parts/text.ts';
import { ago, bytes, count, duration, rate, ruleName } from './format.ts';
import { NextSteps } from './gates.tsx';
import type { History } from './history.ts';
import { Fact } from './plan-dialog.tsx';
import type { RuleChecks } from './rule-checks.ts';
import { Sparkline } from './sparkline.tsx';
import { meanings, phases, type Rule } from './status.ts';
import { plural } from '../../../compat/text/format.ts';

export function ruleKey({ kind, prefix }: { readonly kind: string; readonly prefix: string }): string {
  return `${kind} ${prefix}`;
}

/** What can be asked for with the buttons of a rule. */
export type RuleCommand =
  | { readonly kind: 'step'; readonly phase: string }
  | { readonly kind: 'verify' | 'contested' | 'restart' };

export interface RuleProps {
  readonly rule: Rule;
  readonly rules: readonly Rule[];
  readonly checks: RuleChecks | undefined;
  readonly history: History;
  readonly mayCommand: boolean;
  readonly onCommand: (command: RuleCommand) => void;
}

/** A rule that has left passthrough: its phase, how far copying is, and its next steps. */
export function RuleCard(props: RuleProps) {
  const { rule, checks } = props;
  const allAct = rule.acks.every(({ acts }) => acts);
  return (
    <article class="card rule" aria-label={`Rule of ${ruleName(rule)}`}>
      <div class="rule-head">
        <h3>
          {rule.kind === 'catalog' || rule.prefix === '' ? (
            ruleName(rule)
          ) : (
            <code>{visible(rule.prefix)}</code>
          )}
        </h3>
        <span class="hint">
          {rule.ofRehearsal && 'for a rehearsal only, '}
          {rule.sinceMs > 0 && `for ${duration(Math.max(0, Date.now() - rule.sinceMs))}`}
          {rule.reason !== null && `: “${visible(rule.reason)}”`}
          {allAct &&
            `; ${rule.acks.length === 1 ? 'the gateway has' : `all ${rule.acks.length} gateways have`} applied it`}
        </span>
        <Buttons {...props} />
      </div>
      <ol class="stepper" aria-label={`Phases of ${ruleName(rule)}`}>
        {phases.map((phase, i) => (
          <li
            key={phase}
            class={i < rule.phase ? 'done' : i === rule.phase ? 'now' : 'next'}
            title={meanings[i]}
            {...(i === rule.phase ? { 'aria-current': 'step' as const } : {})}
          >
            {phase}
          </li>
        ))}
      </ol>
      {rule.overridden.length > 0 && (
        <p class="hint warn">Skipped at the last step: {visible(rule.overridden.join(', '))}</p>
      )}
      <Progress rule={rule} />
      <Figures {...props} />
      <Slowed rule={rule} />
      <LateGateways rule={rule} />
      <NextSteps rule={rule} rules={props.rules} checks={checks} />
    </article>
  );
}

/** A rule that has not begun, in one row. */
export function IdleRule(props: RuleProps) {
  const { rule } = props;
  return (
    <article class="idle" aria-label={`Rule of ${ruleName(rule)}`}>
      <h3>{ruleName(rule)}</h3>
      <span class="hint">
        <span aria-current="step">{phases[rule.phase]}</span>: {meanings[rule.phase]}
      </span>
      <Buttons {...props} />
    </article>
  );
}

function Buttons({ rule, mayCommand, onCommand }: RuleProps) {
  const name = ruleName(rule);
  const on = phases[rule.phase + 1];
  const back = phases[rule.phase - 1];
  const contested = rule.reverse?.contested ?? 0;
  return (
    <div class="row buttons">
      {contested > 0 && (
        <button
          type="button"
          aria-label={`Contested keys of ${name}`}
          onClick={() => onCommand({ kind: 'contested' })}
        >
          {plural(contested, 'contested key')}…
        </button>
      )}
      {rule.phase > 0 && (
        <button
          type="button"
          disabled={!mayCommand}
          aria-label={`Verify ${name}`}
          onClick={() => onCommand({ kind: 'verify' })}
        >
          Verify…
        </button>
      )}
      {(phases[rule.phase] === 'shadow' || phases[rule.phase] === 'local-reads') && (
        <button
          type="button"
          disabled={!mayCommand}
          aria-label={`Restart the window of ${name}`}
          onClick={() => onCommand({ kind: 'restart' })}
        >
          Restart the window…
        </button>
      )}
      {back !== undefined && (
        <button
          type="button"
          disabled={!mayCommand || rule.phase === 6}
          aria-label={`Back to ${back}: ${name}`}
          onClick={() => onCommand({ kind: 'step', phase: back })}
        >
          ← {back}…
        </button>
      )}
      {on !== undefined && (
        <button
          type="button"
          class="on"
          disabled={!mayCommand}
          aria-label={`On to ${on}: ${name}`}
          onClick={() => onCommand({ kind: 'step', phase: on })}
        >
          {on}… →
        </button>
      )}
    </div>
  );
}

function Progress({ rule: { tail } }: { readonly rule: Rule }) {
  if (tail === null || tail.backfilled) return null;
  const total = tail.itemsTotal;
  return (
    <div class="progress">
      <progress
        aria-label="First copy"
        {...(total === null ? {} : { max: Math.max(1, total), value: tail.items })}
      />
      <span>
        {count(tail.items)}
        {total !== null && ` of ${count(total)}`} copied,{' '}
        {tail.etaMs === null ? 'time left not known' : `${duration(tail.etaMs)} left`}
      </span>
    </div>
  );
}

function Figures({ rule, checks, history }: RuleProps) {
  const { tail, repairs, reverse } = rule;
  const key = ruleKey(rule);
  const isCutOver = phases[rule.phase] === 'cutover';
  return (
    <dl class="figures">
      {tail?.backfilled === true && (
        <Fact name="Copied" value={count(tail.items)} more={tail.bytes > 0 ? bytes(tail.bytes) : null} />
      )}
      {tail !== null && (
        <Fact
          name="Behind Consul"
          value={duration(tail.lagMs)}
          more={<Sparkline series={history.of(`lag ${key}`)} label="Lag over the last minutes" />}
        />
      )}
      {tail !== null && (
        <Fact
          name="Rate"
          value={rate(tail.perSecond)}
          more={<Sparkline series={history.of(`rate ${key}`)} label="Rate over the last minutes" />}
        />
      )}
      {checks?.reads && <Mismatches reads={checks.reads} />}
      {checks?.sweep && <Sweep sweep={checks.sweep} />}
      {repairs.keys > 0 && (
        <Fact
          name="To be repaired"
          value={plural(repairs.keys, 'key')}
          more={`oldest ${duration(repairs.oldestMs)}`}
        />
      )}
      {reverse !== null && (isCutOver || reverse.pending > 0) && (
        <>
          <Fact
            name="Reverse replication backlog"
            value={plural(reverse.pending, 'key')}
            more={
              <Sparkline series={history.of(`back ${key}`)} label="Keys that wait, over the last minutes" />
            }
          />
          <Fact name="Consul is behind by" value={duration(reverse.lagMs)} />
        </>
      )}
    </dl>
  );
}

function Mismatches({ reads }: { readonly reads: NonNullable<RuleChecks['reads']> }) {
  const { compared, persistent, transient, open, kinds } = reads;
  const more = [
    ...kinds.map(([kind, many]) => `${visible(kind)} ${count(many)}`),
    `in ${plural(compared, 'compared read')}`,
    transient !== null && transient > 0 && `${count(transient)} cleared`,
    open > 0 && `${count(open)} being checked again`,
  ];
  return (
    <Fact
      name="Mismatches"
      value={persistent === 0 ? '0' : <Chip tone="bad">{count(persistent)}</Chip>}
      more={more.filter(Boolean).join(', ')}
    />
  );
}

function Sweep({ sweep }: { readonly sweep: NonNullable<RuleChecks['sweep']> }) {
  const { atMs, compared, persistent, failure } = sweep;
  const result = persistent === 0 ? 'all equal' : `${count(persistent)} differ`;
  return (
    <Fact
      name="Everything compared"
      value={ago(atMs)}
      more={failure === null ? `${plural(compared ?? 0, 'entry', 'entries')}, ${result}` : visible(failure)}
    />
  );
}

function Slowed({ rule: { tail } }: { readonly rule: Rule }) {
  if (tail === null || tail.throttledBy.length === 0) return null;
  return (
    <p class="hint">
      <Chip tone="unknown">slowed</Chip> {visible(tail.throttledBy.join('; '))}
    </p>
  );
}

function LateGateways({ rule: { acks } }: { readonly rule: Rule }) {
  // What is wrong with a gateway that is gone stands on top of the page.
  const late = acks.filter(({ acts, why }) => !acts && why !== 'not reachable');
  if (late.length === 0) return null;
  return (
    <div class="acks">
      <ul aria-label="Gateways that have not applied this step">
        {late.map(({ name, why }) => (
          <li key={name} class="ack bad">
            ✕ {visible(`${name}: ${why}`)}
          </li>
        ))}
      </ul>
    </div>
  );
}
