import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { useLive } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { WriteFailure } from '../parts/write-dialog.tsx';
import { failureText, useWrite } from '../write.ts';
import { ruleName } from './format.ts';
import { useMayWrite, useGatewayFacts } from '../permissions.ts';
import type { DialogProps } from './confirm.tsx';
import { ContestedDialog } from './contested-dialog.tsx';
import { AllowDeletesDialog, PanicDialog, PauseDialog, RehearseDialog } from './copying-dialogs.tsx';
import { Datacenters } from './datacenters.tsx';
import { Gateways } from './gateways.tsx';
import { Hosts } from './hosts.tsx';
import { Headline } from './headline.tsx';
import { NoticeList, noticesOf } from './notices.tsx';
import { commandWrite } from './commands.ts';
import { Overview, type OverviewCommand } from './overview.tsx';
import { useHistory, usePageLog } from './page-log.ts';
import { PlanDialog } from './plan-dialog.tsx';
import { RestartDialog } from './restart-dialog.tsx';
import { readRuleChecks, runningEvidence } from './rule-checks.ts';
import { IdleRule, RuleCard, ruleKey, type RuleCommand, type RuleProps } from './rule-card.tsx';
import { phases, readStatus, type Rule, type View } from './status.ts';
import { StepDialog, type StepTarget } from './step-dialog.tsx';
import { VerifyDialog } from './verify-dialog.tsx';

const statusEveryMs = 1000;
/** All gateways have to answer for the gates. */
const gatesEveryMs = 4000;

/** The migration from Consul: where it stands, what is wrong, and the commands that operators give. */
export function MigrationPage() {
  const status = useLive<unknown>('/v1/grapevine/migration/status', statusEveryMs);
  const gates = useLive<unknown>('/v1/grapevine/migration/gates', gatesEveryMs);
  const view = useMemo(
    () => (status.value === undefined ? undefined : readStatus(status.value)),
    [status.value],
  );
  // Old gates must not pass for the present ones.
  const checks = useMemo(
    () =>
      gates.value === undefined || gates.problem !== undefined ? new Map() : readRuleChecks(gates.value),
    [gates.value, gates.problem],
  );
  const history = useHistory(view, statusEveryMs);
  const { entries, log } = usePageLog(view);
  const { write } = useGatewayFacts();
  const mayCommand = useMayWrite('operator');
  const [dialog, setDialog] = useState<(props: DialogProps) => ComponentChildren>();
  const open = (make: (props: DialogProps) => ComponentChildren): void => setDialog(() => make);
  const close = (): void => setDialog(undefined);

  const writer = useWrite();
  const sendNow = (what: string, body: object, said: string): void =>
    writer.send(commandWrite(what, body), (outcome) =>
      log(outcome.kind === 'done' ? said : failureText(outcome)),
    );
  const openStep = (target: StepTarget, phase: string): void => {
    const gateways = view?.gateways.map(({ name }) => name) ?? [];
    const evidence = phase === 'cutover' ? runningEvidence(checks.get(ruleKey(target))) : undefined;
    open((props) => (
      <StepDialog {...props} target={target} phase={phase} gateways={gateways} evidence={evidence} />
    ));
  };
  const commandOf = (rule: Rule, what: RuleCommand): void => {
    if (what.kind === 'step') openStep(rule, what.phase);
    else if (what.kind === 'verify') open((props) => <VerifyDialog {...props} rule={rule} />);
    else if (what.kind === 'restart') open((props) => <RestartDialog {...props} rule={rule} />);
    else open((props) => <ContestedDialog {...props} rule={rule} mayCommand={mayCommand} />);
  };
  const sendReplicationCommand = (what: OverviewCommand): void => {
    if (what === 'plan') open((props) => <PlanDialog {...props} />);
    else if (what === 'pause') open((props) => <PauseDialog {...props} />);
    else if (what === 'rehearse') open((props) => <RehearseDialog {...props} />);
    else sendNow('resume', {}, 'Replication is resumed');
  };

  if (view === undefined)
    return (
      <>
        <h2>Migration</h2>
        <Loaded of={status}>{() => null}</Loaded>
      </>
    );
  if (view.isFinished) return <Finished />;
  return (
    <div class={status.problem === undefined ? '' : 'stale'}>
      <div class="page-head">
        <h2>Migration</h2>
        <p class="connection" data-state={status.problem === undefined ? 'live' : 'waiting'}>
          {status.problem === undefined ? 'live' : 'not updating'}
        </p>
        <button
          id="panic"
          type="button"
          class="danger"
          disabled={!mayCommand}
          onClick={() => open((props) => <PanicDialog {...props} />)}
        >
          Panic
        </button>
      </div>
      {write && !mayCommand && <p class="hint">Commands need a token with operator:write.</p>}
      <WriteFailure of={writer} />
      <Loaded of={{ value: view, problem: status.problem }}>
        {(now) => {
          const notices = noticesOf(now, checks);
          const rules = now.rules.map((rule) => ({
            rule,
            checks: checks.get(ruleKey(rule)),
            rules: now.rules,
            history,
            mayCommand,
            onCommand: (what: RuleCommand) => commandOf(rule, what),
          }));
          return (
            <>
              <Headline view={now} checks={checks} troubles={notices.length} />
              <NoticeList
                notices={notices}
                mayCommand={mayCommand}
                onAllow={(rule) => open((props) => <AllowDeletesDialog {...props} rule={rule} />)}
                onKeep={(rule) => sendNow('breaker', { prefix: rule.prefix, allow: false }, 'They are kept')}
              />
              <Rules rules={rules} />
              <NewRule view={now} mayCommand={mayCommand} onBegin={openStep} />
              <Overview view={now} mayCommand={mayCommand} onCommand={sendReplicationCommand} />
              <h2>Gateways</h2>
              <Gateways view={now} />
              <Hosts view={now} />
              <Datacenters />
            </>
          );
        }}
      </Loaded>
      <h2>Changes since this page was opened</h2>
      <div role="log" aria-live="polite" aria-relevant="additions">
        <ol class="log" tabIndex={0} aria-label="Changes">
          {entries.map(({ id, time, text }) => (
            <li key={id}>
              <time>{time}</time> {visible(text)}
            </li>
          ))}
        </ol>
      </div>
      {dialog?.({ onClose: close, tell: log })}
    </div>
  );
}

function Finished() {
  return (
    <>
      <h2>Migration</h2>
      <p class="notice good">
        <strong>The migration is finished.</strong> The gateways own all keys, the catalog, sessions and ACLs,
        and no longer need Consul. There is no rollback.
      </p>
      <p class="hint">
        You can remove the block <code>migration</code> from the configuration. The{' '}
        <Link to={{ page: 'overview', name: '' }}>overview</Link> shows the fleet.
      </p>
      <Datacenters />
    </>
  );
}

/** Rules that have begun as cards, all others in a row each. */
function Rules({ rules }: { readonly rules: readonly RuleProps[] }) {
  const isIdle = ({ rule }: RuleProps): boolean => rule.phase === 0 && !rule.tail?.problem;
  const idle = rules.filter(isIdle);
  return (
    <section aria-label="Rules">
      {rules
        .filter((each) => !isIdle(each))
        .map((each) => (
          <RuleCard key={ruleKey(each.rule)} {...each} />
        ))}
      {idle.length > 0 && (
        <div class="card">
          {idle.map((each) => (
            <IdleRule key={ruleKey(each.rule)} {...each} />
          ))}
        </div>
      )}
      {rules.length === 0 && (
        <p class="card">The first gateway that has migration.source writes the first rules.</p>
      )}
    </section>
  );
}

/** Takes the first step of a prefix that has no rule of its own. */
function NewRule(props: {
  readonly view: View;
  readonly mayCommand: boolean;
  readonly onBegin: (target: StepTarget, phase: string) => void;
}) {
  const { view, mayCommand, onBegin } = props;
  const [prefix, setPrefix] = useState('');
  const [objection, setObjection] = useState('');
  if (view.rules.length === 0) return null;
  const begin = (event: Event): void => {
    event.preventDefault();
    const ofKeys = view.rules.filter(({ kind }) => kind === 'kv');
    // A new rule begins one phase after the rule that the prefix is in.
    const [around] = ofKeys
      .filter((rule) => prefix.startsWith(rule.prefix))
      .toSorted((a, b) => b.prefix.length - a.prefix.length);
    const at = around?.phase ?? 0;
    if (around !== undefined && (around.prefix === prefix || at >= phases.indexOf('cutover')))
      setObjection(
        `${visible(prefix)} has a rule already: the rule of ${ruleName(around)}, in ${phases[at]}. Use the buttons of that rule.`,
      );
    else onBegin({ kind: 'kv', prefix, step: 0 }, phases[at + 1] ?? 'mirror');
  };
  return (
    <form class="card row new-rule" onSubmit={begin}>
      <label class="grow">
        Migrate one prefix separately
        <input
          id="new-prefix"
          type="text"
          required
          disabled={!mayCommand}
          value={prefix}
          placeholder="app/"
          autocomplete="off"
          spellcheck={false}
          onInput={(event) => {
            setPrefix(event.currentTarget.value);
            setObjection('');
          }}
        />
      </label>
      <button type="submit" disabled={!mayCommand}>
        Check the first step…
      </button>
      {objection !== '' && (
        <p class="notice" role="alert">
          {objection}
        </p>
      )}
    </form>
  );
}
