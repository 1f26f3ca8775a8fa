import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { Writer } from '../write.ts';

/** A dialog that is open as long as it is shown. Its buttons stay in sight, however long the text is. */
export function Dialog(props: {
  readonly title: string;
  readonly onClose: () => void;
  readonly closeLabel?: string;
  readonly busy?: boolean;
  /** A write that was sent cannot be cancelled, so the dialog stays until it has the outcome. */
  readonly writer?: Writer | undefined;
  /** The text may be long and has no controls, so the keyboard must be able to scroll it. */
  readonly scrolls?: boolean;
  readonly buttons?: ComponentChildren;
  readonly children: ComponentChildren;
}) {
  const { title, onClose, writer, busy = false, scrolls = false, buttons, children } = props;
  const isSending = writer?.isSending === true;
  const closeLabel = props.closeLabel ?? (writer?.outcome?.kind === 'unknown' ? 'Close' : 'Cancel');
  const element = useRef<HTMLDialogElement>(null);
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    const opener = document.activeElement;
    element.current?.showModal();
    (element.current?.querySelector<HTMLElement>('input, textarea') ?? heading.current)?.focus();
    return () => {
      if (opener instanceof HTMLElement && opener.isConnected) opener.focus();
    };
  }, []);
  useEffect(() => {
    // Where the element with the focus is gone, the focus stays in the dialog.
    if (element.current?.contains(document.activeElement) === false) heading.current?.focus();
  });
  return (
    <dialog
      ref={element}
      aria-labelledby="dialog-title"
      aria-busy={busy || isSending}
      onCancel={(event) => isSending && event.preventDefault()}
      // Browsers let a second Escape close a dialog in any case.
      onClose={() => (isSending ? element.current?.showModal() : onClose())}
    >
      <form onSubmit={(event) => event.preventDefault()} onClickCapture={ignoreSecondClick}>
        <h2 id="dialog-title" ref={heading} tabIndex={-1}>
          {title}
        </h2>
        <div class="dialog-body" aria-live="polite" {...(scrolls && { tabIndex: 0 })}>
          {children}
        </div>
        <div class="row end">
          {isSending ? (
            <span class="hint">Sending…</span>
          ) : (
            <button type="button" onClick={() => element.current?.close()}>
              {closeLabel}
            </button>
          )}
          {buttons}
        </div>
      </form>
    </dialog>
  );
}

/** The second half of a double click can land on a button that has just appeared, before anybody has read the question. */
function ignoreSecondClick(event: MouseEvent): void {
  if (event.detail > 1 && event.target instanceof HTMLButtonElement) event.stopPropagation();
}
