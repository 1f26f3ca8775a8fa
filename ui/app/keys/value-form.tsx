import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import type { KeyEntry } from '../consul.ts';
import { visible } from '../parts/text.ts';
import { WriteDialog } from '../parts/write-dialog.tsx';
import { type Format, formatOf, withPlainEndings } from '../value.ts';
import { Difference } from './difference.tsx';
import type { Editor } from '../editor/editor.ts';
import { ValueField } from './value-field.tsx';
import { keyWrite } from './writes.ts';

/** What was typed, and the stored value with which it began. */
export interface Draft {
  readonly base: string;
  readonly typed: string;
  /** The version from the history that was put into the editor. Its line endings and flags are saved with it. */
  readonly earlier?: { readonly text: string; readonly flags: string };
}

/** The write that the question shows. It replaces only the version that it was compared with. */
interface Review {
  readonly before: string;
  readonly after: string;
  readonly version: number;
  readonly flags: string;
  readonly overwrites: boolean;
  readonly warning: string | undefined;
}

export function ValueForm(props: {
  readonly editor: Editor;
  readonly entry: KeyEntry;
  readonly text: string;
  /** The key is gone, and `entry` is its last version. */
  readonly isDeleted: boolean;
  readonly isReadOnly: boolean;
  readonly draft: Draft | undefined;
  readonly onDraft: (draft: Draft | undefined) => void;
  /** Further buttons. */
  readonly children: ComponentChildren;
}) {
  const { editor, entry, isDeleted, isReadOnly, draft, onDraft } = props;
  const [chosen, setChosen] = useState<Format>();
  const [review, setReview] = useState<Review>();
  const [saved, setSaved] = useState<Review>();
  const version = isDeleted ? 0 : entry.ModifyIndex;
  // A saved value is shown before the gateway reports it.
  const stored = saved?.version === version ? saved.after : props.text;
  const base = draft?.base ?? stored;
  const typed = draft?.typed ?? withPlainEndings(stored);
  const format = chosen ?? formatOf(entry.Key, base || typed);
  const isOvertaken = base !== stored;
  const startReview = (): void =>
    setReview({
      before: isDeleted ? '' : stored,
      after: editor.withLineEndingsOf(draft?.earlier?.text ?? base, typed),
      version,
      flags: draft?.earlier?.flags ?? entry.Flags,
      warning: editor.syntaxProblem(typed, format),
      overwrites: isOvertaken && !isDeleted,
    });
  return (
    <>
      <ValueField
        editor={editor}
        text={typed}
        format={format}
        isReadOnly={isReadOnly}
        onFormat={setChosen}
        onChange={(text) =>
          onDraft(text === withPlainEndings(base) ? undefined : { ...draft, base, typed: text })
        }
      />
      {(isDeleted || isOvertaken) && (
        <div class="notice" role="alert">
          Somebody else has {isDeleted ? 'deleted' : 'written'} this key since you began.
          {!isDeleted && <Difference editor={editor} before={base} after={stored} />}
        </div>
      )}
      <div class="row">
        {!isReadOnly && (
          <>
            <button type="button" class="main" disabled={draft === undefined} onClick={startReview}>
              Save…
            </button>
            <button type="button" disabled={draft === undefined} onClick={() => onDraft(undefined)}>
              Discard
            </button>
          </>
        )}
        {props.children}
      </div>
      {review !== undefined && (
        <WriteDialog
          title={`Save ${visible(entry.Key)}?`}
          label={review.overwrites ? 'Overwrite their change' : 'Save'}
          isDanger={review.overwrites}
          write={keyWrite(
            entry.Key,
            { value: review.after, flags: review.flags, cas: review.version },
            'Somebody else has written this key meanwhile, so nothing was changed. Cancel to see their change.',
          )}
          onDone={() => {
            setSaved(review);
            setReview(undefined);
            onDraft(undefined);
          }}
          onClose={() => setReview(undefined)}
        >
          {review.overwrites && (
            <p class="notice">
              Somebody else has written this key since you began. This is the difference from their value.
            </p>
          )}
          {review.warning !== undefined && <p class="notice">{visible(review.warning)}</p>}
          {review.flags !== entry.Flags && (
            <p>
              The flags change from {entry.Flags} to {review.flags}.
            </p>
          )}
          <Difference editor={editor} before={review.before} after={review.after} />
        </WriteDialog>
      )}
    </>
  );
}
