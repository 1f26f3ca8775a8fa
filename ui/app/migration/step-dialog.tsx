import { useEffect, useState } from 'preact/hooks';
import { Chip } from '../parts/chip.tsx';
import { Dialog } from '../parts/dialog.tsx';
import { Trouble } from '../parts/loaded.tsx';
import { Prose } from '../parts/prose.tsx';
import { visible } from '../parts/text.ts';
import { WriteFailure } from '../parts/write-dialog.tsx';
import { failureText, useWrite, type Outcome } from '../write.ts';
import { Field, type DialogProps } from './confirm.tsx';
import { duration, ruleName } from './format.ts';
import { Gates, stoppingOf } from './gates.tsx';
import { fields, list, number, text, texts } from './json-fields.ts';
import { commandWrite } from './commands.ts';
import { readGate } from './rule-checks.ts';

/** The rule whose phase is to change. One that does not exist yet is at step 0. */
export interface StepTarget {
  readonly kind: string;
  readonly prefix: string;
  readonly step: number;
}

interface Props extends DialogProps {
  readonly target: StepTarget;
  readonly phase: string;
  readonly gateways: readonly string[];
  /** As `-evidence`. */
  readonly evidence: string | undefined;
}

type State = 'looking' | 'asking' | 'making' | 'made';

/** Shows the dry run of a step, asks for a reason, and then makes the step. */
export function StepDialog({ target, phase, gateways, evidence: running, onClose, tell }: Props) {
  const [dry, real] = [useWrite(), useWrite()];
  const [report, setReport] = useState<Report>();
  const [evidence, setEvidence] = useState(running ?? '');
  const [reason, setReason] = useState('');
  /** The gates that the box named when the operator ticked it. A gate that turns red later is not among them. */
  const [accepted, setAccepted] = useState<readonly string[]>([]);
  const [without, setWithout] = useState<readonly string[]>([]);

  const stopping = stoppingOf(report?.gates ?? []);
  const skippable = stopping.filter(({ passedBy }) => passedBy !== 'nothing').map(({ name }) => name);
  const isAccepted = skippable.every((name) => accepted.includes(name));

  const isMade =
    real.outcome?.kind === 'done' && ['done', 'waiting'].includes(readReport(real.outcome.body).result);
  const isLooking = dry.isSending || dry.outcome === undefined;
  const state: State = isMade ? 'made' : real.isSending ? 'making' : isLooking ? 'looking' : 'asking';

  const send = (dryRun: boolean): void => {
    const step = commandWrite('step', {
      kind: target.kind,
      prefix: target.prefix,
      phase,
      dryRun,
      reason: reason.trim(),
      // Refused where another operator has made a step meanwhile.
      expectStep: target.step,
      skip: dryRun ? [] : skippable,
      without,
      evidence: evidence.trim() || undefined,
    });
    (dryRun ? dry : real).send(step, (outcome) => {
      // After a failure the dry run describes a state that may be over.
      setReport(outcome.kind === 'done' ? readReport(outcome.body) : undefined);
      if (!dryRun) tell(outcome.kind === 'done' ? readReport(outcome.body).message : failureText(outcome));
    });
  };
  useEffect(() => send(true), []);

  const isReady =
    state === 'asking' &&
    report !== undefined &&
    reason.trim() !== '' &&
    stopping.every(({ passedBy }) => passedBy !== 'nothing') &&
    isAccepted;
  return (
    <Dialog
      title={isMade ? `${ruleName(target)}: ${report?.to ?? phase}` : `${ruleName(target)}: to ${phase}`}
      onClose={onClose}
      {...(isMade && { closeLabel: 'Close' })}
      writer={real}
      busy={state === 'looking'}
      buttons={
        !isMade && (
          <>
            <button type="button" disabled={state !== 'asking'} onClick={() => send(true)}>
              Look again
            </button>
            <button
              type="button"
              class={stopping.length > 0 || phase === 'final' ? 'danger' : 'main'}
              disabled={!isReady}
              onClick={() => send(false)}
            >
              Step to {phase}
            </button>
          </>
        )
      }
    >
      <p class="hint">{sayState(state, report, real.outcome)}</p>
      {(report === undefined || real.outcome?.kind === 'unknown') && <WriteFailure of={real} />}
      {dry.outcome !== undefined && dry.outcome.kind !== 'done' && <Trouble problem={dry.outcome.problem} />}
      {!isMade && phase === 'final' && (
        <p class="notice bad">
          <strong>This step cannot be undone.</strong> Consul stops receiving changes of {ruleName(target)},
          so there is no rollback afterwards.
        </p>
      )}
      {!isMade && (
        <Field id="step-reason" label="Reason, kept with the rule" value={reason} onChange={setReason} />
      )}
      {!isMade && phase === 'cutover' && (
        <Field
          label="Evidence to accept, such as 30m (empty: the whole window). Then look again."
          value={evidence}
          onChange={setEvidence}
        />
      )}
      {report !== undefined && <StepReport report={report} />}
      {!isMade && skippable.length > 0 && (
        <label class="check">
          <input
            type="checkbox"
            checked={isAccepted}
            onChange={(event) => setAccepted(event.currentTarget.checked ? skippable : [])}
          />{' '}
          Skip {skippable.map((name) => visible(name)).join(', ')}: every later report says so
        </label>
      )}
      {!isMade && stopping.some(({ name }) => name === 'gateways-act-on-this-step') && (
        <fieldset>
          <legend>Do not wait for (it may serve by the old step until it is back)</legend>
          {gateways.map((name) => (
            <label key={name} class="check">
              <input
                type="checkbox"
                checked={without.includes(name)}
                onChange={({ currentTarget: { checked } }) =>
                  setWithout(checked ? [...without, name] : without.filter((each) => each !== name))
                }
              />{' '}
              {visible(name)}
            </label>
          ))}
        </fieldset>
      )}
    </Dialog>
  );
}

function sayState(state: State, report: Report | undefined, sent: Outcome | undefined): string {
  switch (state) {
    case 'looking':
      return 'Dry run: checking every gate…';
    case 'making':
      return 'Making the step; it is done when every gateway has applied it…';
    case 'made':
      return 'The step is made.';
    case 'asking':
      if (sent?.kind === 'unknown')
        return 'The step may be in force. Close this dialog to see the present phase.';
      if (report === undefined)
        return sent?.kind === 'refused' ? 'The gateway has refused the request.' : 'The dry run has failed.';
      return report.dryRun ? 'Dry run: nothing was changed yet.' : 'The step was not made.';
  }
}

function StepReport({ report }: { readonly report: Report }) {
  return (
    <>
      <p class="said">
        <Prose text={report.message} />
      </p>
      <Gates gates={report.gates} of="this step" />
      {report.dryRun && (
        <>
          <h3>What would be done</h3>
          <ol class="actions">
            {report.actions.map((action) => (
              <li key={action}>
                <Prose text={action} />
              </li>
            ))}
          </ol>
        </>
      )}
      <ul class="lines">
        {report.waitingFor.map(({ gateway, why }) => (
          <li key={gateway}>
            <Chip tone="unknown">waiting</Chip> {visible(`${gateway}: ${why}`)}
          </li>
        ))}
      </ul>
      {report.heldMs !== null && <p class="hint">Writes were paused for {duration(report.heldMs)}.</p>}
    </>
  );
}

type Report = ReturnType<typeof readReport>;

function readReport(body: unknown) {
  const report = fields(body);
  return {
    to: text(report['to']) ?? '',
    dryRun: report['dryRun'] === true,
    result: text(report['result']) ?? '',
    message: text(report['message']) ?? '',
    gates: list(report['gates']).map(readGate),
    actions: texts(report['actions']),
    waitingFor: list(report['waitingFor'])
      .map(fields)
      .map((each) => ({ gateway: text(each['gateway']) ?? '?', why: text(each['why']) ?? '' })),
    heldMs: number(report['heldMs']),
  };
}
