import { useMemo, useState } from 'preact/hooks';
import type { KeyVersion } from '../../../compat/incident/bodies.ts';
import type { KeyEntry } from '../consul.ts';
import { visible } from '../parts/text.ts';
import { WriteDialog } from '../parts/write-dialog.tsx';
import { mayDropUnsaved } from '../unsaved.ts';
import { bytesOf, readable, withPlainEndings } from '../value.ts';
import type { Draft } from './value-form.tsx';
import { keyWrite } from './writes.ts';
import { plural } from '../../../compat/text/format.ts';

/** Puts an earlier value into the editor. Where there is no editor, for a deleted key or a binary value, it asks and writes. */
export function PutBack(props: {
  readonly name: string;
  readonly earlier: Required<KeyVersion>;
  /** Undefined: the key does not exist. */
  readonly present: KeyEntry | undefined;
  readonly onDraft: (draft: Draft) => void;
}) {
  const { name, earlier, present, onDraft } = props;
  // The version that the question is about.
  const [cas, setCas] = useState<number>();
  const [from, to] = useMemo(
    () => [present && readable(present.Value), readable(earlier.Value)] as const,
    [present, earlier.Value],
  );
  if (from?.kind === 'text' && to.kind === 'text') {
    const edit = (): void => {
      if (!mayDropUnsaved()) return;
      onDraft({
        base: from.text,
        typed: withPlainEndings(to.text),
        earlier: { text: to.text, flags: earlier.Flags },
      });
      scrollTo(0, 0);
    };
    return (
      <button type="button" onClick={edit}>
        Put into the editor
      </button>
    );
  }
  const close = (): void => setCas(undefined);
  return (
    <>
      <button type="button" onClick={() => setCas(present?.ModifyIndex ?? 0)}>
        Put back…
      </button>
      {cas !== undefined && (
        <WriteDialog
          title={`Put back ${visible(name)}?`}
          label="Put back"
          isDanger={cas !== 0}
          write={keyWrite(
            name,
            { value: bytesOf(earlier.Value), flags: earlier.Flags, cas },
            'Somebody else has written this key meanwhile, so nothing was changed.',
          )}
          onDone={close}
          onClose={close}
        >
          <p>
            This {cas === 0 ? 'creates the key again' : 'replaces the present value'} with the earlier value
            of {plural(earlier.Bytes, 'byte')}.
          </p>
        </WriteDialog>
      )}
    </>
  );
}
