import type { ComponentChildren } from 'preact';
import { failureText, useWrite, type Write, type Writer } from '../write.ts';
import { Dialog } from './dialog.tsx';
import { Trouble } from './loaded.tsx';

/** Says that the last write was refused, or that its outcome is unknown. */
export function WriteFailure({ of: { outcome } }: { readonly of: Writer }) {
  if (outcome === undefined || outcome.kind === 'done') return null;
  return <Trouble problem={{ ...outcome.problem, text: failureText(outcome) }} />;
}

/** Asks before a write. Without `write` it cannot be confirmed, as long as its consequences are unknown. */
export function WriteDialog(props: {
  readonly title: string;
  readonly label: string;
  readonly isDanger: boolean;
  readonly write: Write | undefined;
  readonly onDone: () => void;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}) {
  const { title, label, isDanger, write, onDone, onClose, children } = props;
  const writer = useWrite();
  return (
    <Dialog
      title={title}
      onClose={onClose}
      writer={writer}
      scrolls
      buttons={
        <button
          type="button"
          class={isDanger ? 'danger' : 'main'}
          disabled={write === undefined}
          aria-disabled={writer.isSending}
          onClick={() => write && writer.send(write, ({ kind }) => kind === 'done' && onDone())}
        >
          {label}
        </button>
      }
    >
      <WriteFailure of={writer} />
      {children}
    </Dialog>
  );
}
