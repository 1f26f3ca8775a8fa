import type { ComponentChildren } from 'preact';
import { Dialog } from '../parts/dialog.tsx';
import { visible } from '../parts/text.ts';
import { WriteFailure } from '../parts/write-dialog.tsx';
import { failureText, useWrite, type Write } from '../write.ts';
import { commandWrite } from './commands.ts';

/** What every dialog is given. */
export interface DialogProps {
  readonly onClose: () => void;
  /** Called with what came of a request, for the log of the page. */
  readonly tell: (said: string) => void;
}

interface Question extends DialogProps {
  readonly title: string;
  /** Of the button that sends the order. */
  readonly label: string;
  readonly isDanger?: boolean;
  /** The command changes no data, so the dialog may be closed while it runs. */
  readonly onlyReads?: boolean;
  readonly isReady?: boolean;
  /** The order, by its path below that of the migration. */
  readonly what: string;
  readonly body: object;
  readonly check?: Write['check'];
  /** What the answer says. */
  readonly result: (body: unknown) => { readonly said: string; readonly more?: ComponentChildren };
  readonly children: ComponentChildren;
}

/** Asks before a request is sent, sends it, and shows what came of it. */
export function Confirm(question: Question) {
  const { title, label, isDanger = false, isReady = true, onClose, tell, children } = question;
  const writer = useWrite();
  const send = (): void =>
    writer.send(
      { ...commandWrite(question.what, question.body), ...(question.check && { check: question.check }) },
      (outcome) =>
        tell(
          outcome.kind === 'done' ? question.result(outcome.body).said : `${title}: ${failureText(outcome)}`,
        ),
    );
  if (writer.outcome?.kind === 'done') {
    const { said, more } = question.result(writer.outcome.body);
    return (
      <Dialog title={title} onClose={onClose} closeLabel="Close">
        <p class="said">{visible(said)}</p>
        {more}
      </Dialog>
    );
  }
  const busy = writer.isSending;
  return (
    <Dialog
      title={title}
      onClose={onClose}
      busy={busy}
      writer={question.onlyReads ? undefined : writer}
      buttons={
        <button type="button" class={isDanger ? 'danger' : 'main'} disabled={busy || !isReady} onClick={send}>
          {busy ? 'Under way…' : label}
        </button>
      }
    >
      {children}
      <WriteFailure of={writer} />
    </Dialog>
  );
}

/** A line of text that a request needs. */
export function Field(props: {
  readonly label: string;
  readonly value: string;
  readonly onChange: (text: string) => void;
  readonly id?: string;
}) {
  const { label, value, onChange, id } = props;
  return (
    <label>
      {label}
      <input
        id={id}
        type="text"
        value={value}
        autocomplete="off"
        spellcheck={false}
        onInput={(event) => onChange(event.currentTarget.value)}
      />
    </label>
  );
}
