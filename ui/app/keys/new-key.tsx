import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Problem } from '../live.ts';
import { Loaded, Trouble } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { send } from '../parts/write-dialog.tsx';
import { go } from '../place.ts';
import { useStateOfToken } from '../token.ts';
import { type Format, formatOf, isRewritten, keyPath } from '../value.ts';
import { useEditor, ValueField } from './value-field.tsx';
import { useUnsaved } from '../unsaved.ts';

/** Stores name and value in one write, which leaves an existing key as it is. */
export function NewKey({ prefix, onClose }: { readonly prefix: string; readonly onClose: () => void }) {
  const editor = useEditor();
  const field = useRef<HTMLInputElement>(null);
  const [name, setName] = useState('');
  const [text, setText] = useState('');
  const [format, setFormat] = useState<Format>();
  const [problem, setProblem] = useStateOfToken<Problem>();
  useLayoutEffect(() => field.current?.focus(), []);
  useUnsaved(text !== '');
  const key = prefix + name;
  const isFolder = name.endsWith('/');
  const create = async (): Promise<void> => {
    if (!field.current?.reportValidity()) return;
    const failure = isRewritten(name)
      ? { status: 0, text: 'No part of a name can be empty, “.” or “..”. Choose another name.' }
      : await send({
          method: 'PUT',
          path: `${keyPath(key)}?cas=0`,
          body: isFolder ? '' : text,
          ifRefused: `${key} exists already, and was not changed. Choose another name.`,
        });
    setProblem(failure);
    if (failure === undefined) go({ page: 'keys', name: key });
  };
  // This is no form: Enter after the name would store the key before it has its value.
  return (
    <section class="card item" aria-label="New key">
      <label class="grow">
        Name of the new key in {prefix === '' ? 'the root' : visible(prefix)}
        <input
          ref={field}
          type="text"
          required
          value={name}
          autocomplete="off"
          spellcheck={false}
          onInput={(event) => setName(event.currentTarget.value)}
        />
        <span class="hint">End it with / for a folder.</span>
      </label>
      {!isFolder && (
        <Loaded of={editor}>
          {(loaded) => (
            <ValueField
              editor={loaded}
              text={text}
              format={format ?? formatOf(key, text)}
              isReadOnly={false}
              onChange={setText}
              onFormat={setFormat}
            />
          )}
        </Loaded>
      )}
      {problem !== undefined && <Trouble problem={problem} />}
      <p class="row">
        <button
          type="button"
          class="main"
          disabled={editor.value === undefined}
          onClick={() => void create()}
        >
          Create
        </button>
        <button type="button" onClick={onClose}>
          Cancel
        </button>
      </p>
    </section>
  );
}
