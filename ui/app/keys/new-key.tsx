import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Loaded } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { WriteFailure } from '../parts/write-dialog.tsx';
import { go } from '../place.ts';
import { type Format, formatOf, isRewritten } from '../value.ts';
import { useEditor, ValueField } from './value-field.tsx';
import { mayDropUnsaved, useUnsaved } from '../unsaved.ts';
import { conflict, useWrite } from '../write.ts';
import { keyWrite } from './writes.ts';

/** Stores name and value in one write, which leaves an existing key as it is. */
export function NewKey({
  prefix,
  firstName,
  onClose,
}: {
  readonly prefix: string;
  readonly firstName: string;
  readonly onClose: () => void;
}) {
  const editor = useEditor();
  const field = useRef<HTMLInputElement>(null);
  const [name, setName] = useState(firstName);
  const [text, setText] = useState('');
  const [format, setFormat] = useState<Format>();
  const writer = useWrite();
  useLayoutEffect(() => field.current?.focus(), []);
  useUnsaved(name !== '' || text !== '');
  const key = prefix + name;
  const isFolder = name.endsWith('/');
  const create = (): void => {
    if (!field.current?.reportValidity()) return;
    const write = keyWrite(
      key,
      { value: isFolder ? '' : text, flags: '0', cas: 0 },
      `${key} exists already, and was not changed. Choose another name.`,
    );
    const check = () =>
      Promise.resolve(conflict('No part of a name can be empty, “.” or “..”. Choose another name.'));
    writer.send(
      isRewritten(name) ? { method: 'PUT', path: write.path, check } : write,
      ({ kind }) => kind === 'done' && go({ page: 'keys', name: key }),
    );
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
      <WriteFailure of={writer} />
      <p class="row">
        <button
          type="button"
          class="main"
          disabled={editor.value === undefined}
          aria-disabled={writer.isSending}
          onClick={create}
        >
          Create
        </button>
        <button type="button" disabled={writer.isSending} onClick={() => mayDropUnsaved() && onClose()}>
          Cancel
        </button>
      </p>
    </section>
  );
}
