import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { ask, type Problem } from '../live.ts';
import { token } from '../token.ts';
import { Dialog } from './dialog.tsx';
import { Trouble } from './loaded.tsx';

export interface Write {
  readonly method: 'PUT' | 'DELETE';
  readonly path: string;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  /** What it means when the gateway responds with `false`. */
  readonly ifRefused?: string;
  /** For a write that has no `cas`: a last look at what it destroys. A problem stops the write. */
  readonly check?: () => Promise<Problem | undefined>;
}

/** Sends a write to which the gateway responds with `true` or `false`. Returns undefined if it was applied. */
export async function send({
  path,
  ifRefused = 'Nothing was changed.',
  check,
  ...request
}: Write): Promise<Problem | undefined> {
  const objection = await check?.();
  if (objection !== undefined) return objection;
  const answer = await ask(path, { secret: token.get(), ...request });
  if (!answer.ok) return answer.problem;
  return answer.body === true ? undefined : { status: 0, text: ifRefused };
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
  const [busy, setBusy] = useState(false);
  const [problem, setProblem] = useState<Problem>();
  const confirm = async (): Promise<void> => {
    if (write === undefined || busy) return;
    setBusy(true);
    const failure = await send(write);
    setBusy(false);
    setProblem(failure);
    if (failure === undefined) onDone();
  };
  return (
    <Dialog
      title={title}
      onClose={onClose}
      busy={busy}
      scrolls
      buttons={
        <button
          type="button"
          class={isDanger ? 'danger' : 'main'}
          disabled={write === undefined}
          onClick={() => void confirm()}
        >
          {label}
        </button>
      }
    >
      {problem !== undefined && <Trouble problem={problem} />}
      {children}
    </Dialog>
  );
}
