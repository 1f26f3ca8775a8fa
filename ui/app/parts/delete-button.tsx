import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { visible } from './text.ts';
import type { Write } from '../write.ts';
import { WriteDialog } from './write-dialog.tsx';

/** Asks, and then sends the deletion as it was when the question appeared. */
export function DeleteButton(props: {
  /** "the key app/colour". */
  readonly what: string;
  readonly write: Write;
  readonly onDone: () => void;
  /** The consequences. */
  readonly children: ComponentChildren;
}) {
  const [asked, setAsked] = useState<Write>();
  return (
    <>
      <button type="button" class="danger quiet" onClick={() => setAsked(props.write)}>
        Delete
      </button>
      {asked && (
        <WriteDialog
          title={`Delete ${visible(props.what)}?`}
          label="Delete permanently"
          isDanger
          write={asked}
          onDone={props.onDone}
          onClose={() => setAsked(undefined)}
        >
          {props.children}
        </WriteDialog>
      )}
    </>
  );
}
